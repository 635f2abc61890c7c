//! POST policies: the conditions of a signed browser form (Amazon S3 API Reference, "Creating a POST Policy").
//! Invariant: a condition covers every field that has a meaning, and all conditions are met.

use std::future::Future;
use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use onggi_admission::ticket;
use onggi_cluster::metadata::expiry::LatestTime;
use onggi_formats::http::timestamp::parse_date;
use onggi_services::BucketName;
use onggi_services::accounts::identity::SESSION_KEY_PREFIX;
use serde_json::Value;

use crate::auth::post_form::PostForm;
use crate::auth::signature::{check_algorithm, matches, mismatch};
use crate::auth::sigv4::{Credential, malformed};
use crate::auth::{Authenticator, SecretKey, sigv2, unknown_access_key};
use crate::error::{ErrorCode, Result, S3Error};

/// Fields that need no condition, because they authenticate the form or are ignored.
const EXEMPT_FIELDS: &[&str] = &["x-amz-signature", "awsaccesskeyid", "signature", "policy", "file"];

#[derive(Debug, PartialEq)]
pub struct AuthenticatedForm {
    pub access_key: String,
    /// Allowed size of the file.
    pub file_bytes: RangeInclusive<u64>,
}

impl Authenticator {
    pub async fn authenticate_form<L, F>(
        &self,
        form: &PostForm,
        bucket: &BucketName,
        now: LatestTime,
        lookup: L,
    ) -> Result<AuthenticatedForm>
    where
        L: FnOnce(String) -> F,
        F: Future<Output = Result<Option<SecretKey>>>,
    {
        let policy = form.get("policy").ok_or_else(|| missing_field("policy"))?;
        let form_signature = FormSignature::find(form, self.options.sigv2_presigned)?;
        if let FormSignature::V4 { credential, .. } = &form_signature {
            let date_time = form.get("x-amz-date").unwrap_or("");
            let code = ErrorCode::AuthorizationQueryParametersError;
            credential.check(date_time, &self.options, code)?;
        }
        let access_key = form_signature.access_key().to_owned();
        let secret = lookup(access_key.clone()).await?.ok_or_else(|| unknown_access_key(&access_key))?;
        let (computed, provided) = match &form_signature {
            FormSignature::V4 { credential, signature } => {
                (self.signing_keys.get(&secret, credential).sign(policy).as_str().to_owned(), signature)
            }
            FormSignature::V2 { signature, .. } => (sigv2::sign(&secret, policy), signature),
        };
        if !matches(&computed, provided) {
            return Err(mismatch(&access_key, policy, provided));
        }
        if form.get("x-amz-security-token").is_some() && !access_key.starts_with(SESSION_KEY_PREFIX) {
            return Err(ErrorCode::InvalidToken.into());
        }
        let file_bytes = PostPolicy::parse(policy)?.check(form, bucket, now.unix_seconds())?;
        ticket::admit_claimed().await?;
        Ok(AuthenticatedForm { access_key, file_bytes })
    }
}

enum FormSignature<'a> {
    V4 { credential: Credential<'a>, signature: &'a str },
    V2 { access_key: &'a str, signature: &'a str },
}

impl<'a> FormSignature<'a> {
    fn find(form: &'a PostForm, sigv2_allowed: bool) -> Result<Self> {
        if let Some(signature) = form.get("x-amz-signature") {
            check_algorithm(form.get("x-amz-algorithm").unwrap_or(""))?;
            let credential = Credential::parse(form.get("x-amz-credential").unwrap_or("")).ok_or_else(|| {
                malformed(ErrorCode::AuthorizationQueryParametersError, "the Credential is mal-formed.")
            })?;
            return Ok(Self::V4 { credential, signature });
        }
        match (form.get("awsaccesskeyid"), form.get("signature")) {
            (Some(access_key), Some(signature)) if sigv2_allowed => Ok(Self::V2 { access_key, signature }),
            (Some(_), Some(_)) => Err(sigv2::disabled_error("s3.sigv2")),
            (None, Some(_)) => Err(missing_field("AWSAccessKeyId")),
            (_, None) => Err(missing_field("X-Amz-Signature")),
        }
    }

    fn access_key(&self) -> &str {
        match self {
            FormSignature::V4 { credential, .. } => credential.access_key,
            FormSignature::V2 { access_key, .. } => access_key,
        }
    }
}

#[derive(Debug, PartialEq)]
struct PostPolicy {
    /// Unix seconds.
    expires: u64,
    conditions: Vec<Condition>,
    file_bytes: RangeInclusive<u64>,
}

#[derive(Debug, PartialEq)]
struct Condition {
    /// Lower case, without `$`.
    field: String,
    test: Test,
}

#[derive(Debug, PartialEq)]
enum Test {
    Equals(String),
    StartsWith(String),
}

impl PostPolicy {
    fn parse(encoded: &str) -> Result<Self> {
        let json = STANDARD.decode(encoded.trim()).ok();
        let policy = json.and_then(|json| serde_json::from_slice::<Value>(&json).ok());
        let policy = policy.ok_or_else(|| invalid("Invalid JSON."))?;
        // The parser accepts other separators, but AWS only accepts `T`.
        let has_separator = |text: &&str| text.as_bytes().get(10) == Some(&b'T');
        let expires = policy.get("expiration").and_then(Value::as_str).filter(has_separator);
        let expires = expires.and_then(parse_date);
        let list = policy.get("conditions").and_then(Value::as_array);
        let mut parsed = Self {
            expires: expires.ok_or_else(|| invalid("Invalid 'expiration' value"))?,
            conditions: Vec::new(),
            file_bytes: 0..=u64::MAX,
        };
        for condition in list.ok_or_else(|| invalid("Policy missing conditions."))? {
            parsed.add(condition)?;
        }
        Ok(parsed)
    }

    fn add(&mut self, condition: &Value) -> Result<()> {
        match condition {
            Value::Object(pairs) => {
                let pair = if pairs.len() == 1 { pairs.iter().next() } else { None };
                let (field, value) = pair.ok_or_else(|| {
                    invalid("Invalid Simple-Condition: Simple-Conditions must have exactly one property specified.")
                })?;
                let value = value.as_str().ok_or_else(|| invalid("Invalid Simple-Condition"))?;
                self.conditions.push(Condition { field: field_name(field), test: Test::Equals(value.to_owned()) });
                Ok(())
            }
            Value::Array(items) => {
                let [operator, left, right] = items.as_slice() else { return Err(invalid("Invalid condition")) };
                match (operator.as_str().map(str::to_ascii_lowercase).as_deref(), left.as_str(), right.as_str()) {
                    (Some("content-length-range"), _, _) => self.add_length_range(left, right),
                    (Some("eq"), Some(field), Some(value)) if field.starts_with('$') => {
                        self.conditions
                            .push(Condition { field: field_name(field), test: Test::Equals(value.to_owned()) });
                        Ok(())
                    }
                    (Some("starts-with"), Some(field), Some(value)) if field.starts_with('$') => {
                        self.conditions
                            .push(Condition { field: field_name(field), test: Test::StartsWith(value.to_owned()) });
                        Ok(())
                    }
                    _ => Err(invalid("Invalid condition")),
                }
            }
            _ => Err(invalid("Invalid condition")),
        }
    }

    /// Narrows the allowed size of the file. If a policy has several ranges, all of them apply.
    fn add_length_range(&mut self, min: &Value, max: &Value) -> Result<()> {
        let number = |value: &Value| value.as_u64().or_else(|| value.as_str()?.parse().ok());
        let (Some(min), Some(max)) = (number(min), number(max)) else {
            return Err(invalid("Invalid content-length-range"));
        };
        self.file_bytes = min.max(*self.file_bytes.start())..=max.min(*self.file_bytes.end());
        Ok(())
    }

    fn check(self, form: &PostForm, bucket: &BucketName, now: u64) -> Result<RangeInclusive<u64>> {
        if now > self.expires {
            return Err(S3Error::access_denied("Invalid according to Policy: Policy expired."));
        }
        // The bucket is in the URL. If the form contains it as well, both must be the same.
        let bucket_field = form.get("bucket").unwrap_or(bucket.as_str());
        if bucket_field != bucket.as_str() {
            return Err(S3Error::access_denied("Invalid according to Policy: the form names another bucket."));
        }
        let value_of = |field: &str| if field == "bucket" { Some(bucket.as_str()) } else { form.get(field) };
        if let Some(failed) = self.conditions.iter().find(|condition| !condition.holds(value_of(&condition.field))) {
            return Err(failed.error());
        }
        let field_names = form.iter().map(|(name, _)| name).chain(std::iter::once("bucket"));
        let must_be_covered =
            field_names.filter(|name| !EXEMPT_FIELDS.contains(name) && !name.starts_with("x-ignore-"));
        for name in must_be_covered {
            if !self.conditions.iter().any(|condition| condition.field == name) {
                let message = format!("Invalid according to Policy: Extra input fields: {name}");
                return Err(S3Error::access_denied(message));
            }
        }
        Ok(self.file_bytes)
    }
}

impl Condition {
    fn holds(&self, value: Option<&str>) -> bool {
        match (&self.test, value) {
            (_, None) => false,
            (Test::Equals(expected), Some(value)) => value == expected,
            // Each content type of a list must match.
            (Test::StartsWith(prefix), Some(value)) if self.field == "content-type" => {
                value.split(',').all(|part| part.trim().starts_with(prefix))
            }
            (Test::StartsWith(prefix), Some(value)) => value.starts_with(prefix),
        }
    }

    fn error(&self) -> S3Error {
        let (operator, value) = match &self.test {
            Test::Equals(value) => ("eq", value),
            Test::StartsWith(value) => ("starts-with", value),
        };
        let condition = format!("[\"{operator}\", \"${}\", \"{value}\"]", self.field);
        S3Error::access_denied(format!("Invalid according to Policy: Policy Condition failed: {condition}"))
    }
}

fn missing_field(name: &str) -> S3Error {
    let message = format!(
        "Bucket POST must contain a field named '{name}'.  If it is specified, please check the order of the fields."
    );
    S3Error::invalid_argument(message, name, "")
}

fn field_name(name: &str) -> String {
    name.trim_start_matches('$').to_ascii_lowercase()
}

fn invalid(reason: &str) -> S3Error {
    S3Error::with_message(ErrorCode::InvalidPolicyDocument, format!("Invalid Policy: {reason}"))
}

#[cfg(test)]
mod tests;
