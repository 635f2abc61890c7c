//! Parses and verifies ID tokens, the signed claims of an identity provider (RFC 7515, RFC 7519, OpenID Connect Core
//! 1.0 §3.1.3.7). The module does no I/O. `jsonwebtoken` parses tokens and verifies signatures. The claims are checked
//! here, because its validation reads the system's clock instead of the cluster's, and does not check `iat`.
//!
//! Invariant: claims are returned only if a key of the issuer has signed them, with an algorithm that fits the key's
//! type. Nothing in a token can supply a key.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::dangerous::insecure_decode;
use jsonwebtoken::{Algorithm, DecodingKey, Header, TokenData, crypto};
use onggi_cluster::metadata::object::Pairs;
use onggi_formats::reason::Reason;
use serde_json::{Map, Value};

use crate::accounts::identity::SessionClaims;
use crate::accounts::single_sign_on::SignOnError;

/// The largest token, as in AWS.
const BYTES_MAX: usize = 20_000;

/// The most bytes of claims in a session token, which every request carries.
const SESSION_BYTES_MAX: usize = 1536;

/// The allowed difference between the clocks of the provider and this node.
const GRACE_MS: u64 = 5 * 60 * 1000;

/// A token whose signature has not been verified.
pub(super) struct Token<'a> {
    text: &'a str,
    header: Header,
    claims: Claims,
}

/// The claims of a token, as a JSON object.
#[derive(Clone, Debug)]
pub struct Claims(pub(super) Value);

/// The values that a token is validated against.
pub(super) struct TokenRequirements<'a> {
    pub issuer: &'a str,
    pub audiences: &'a [&'a str],
    pub now_ms: u64,
}

impl<'a> Token<'a> {
    pub fn parse(text: &'a str) -> Result<Self, SignOnError> {
        let malformed = || SignOnError::Invalid(Reason::TokenMalformed.message("it is not a signed JSON Web Token"));
        if text.len() > BYTES_MAX {
            return Err(malformed());
        }
        let TokenData { header, claims } = insecure_decode::<Map<String, Value>>(text).map_err(|_| malformed())?;
        Ok(Self { text, header, claims: Claims(Value::Object(claims)) })
    }

    /// Returns the issuer that the token claims, which is not verified yet.
    pub fn issuer(&self) -> &str {
        self.claims.text("iss").unwrap_or("")
    }

    /// Returns whether one of `keys`, the issuer's JSON Web Keys, has signed the token.
    pub fn is_signed_by(&self, keys: &[Value]) -> bool {
        // No critical extension is supported, so a token with `crit` is refused.
        if self.header.crit.is_some() {
            return false;
        }
        let Some((signed, signature)) = self.text.rsplit_once('.') else { return false };
        let algorithm = self.header.alg;
        keys.iter()
            .filter(|key| self.may_be_signed_by(key))
            .filter_map(|key| decoding_key(key, algorithm))
            .any(|key| crypto::verify(signature, signed.as_bytes(), &key, algorithm).unwrap_or(false))
    }

    /// Returns whether the id, the algorithm and the use of a key fit the token. Each of them is optional.
    fn may_be_signed_by(&self, key: &Value) -> bool {
        let id_fits = key["kid"].is_null() || self.header.kid.as_ref().is_none_or(|id| key["kid"] == *id);
        let algorithm = key["alg"].as_str().and_then(|name| name.parse::<Algorithm>().ok());
        let algorithm_fits = key["alg"].is_null() || algorithm == Some(self.header.alg);
        let use_fits = key["use"].is_null() || key["use"] == "sig";
        id_fits && algorithm_fits && use_fits
    }

    /// Verifies the token, and returns its claims and the accepted audience that they name.
    pub fn into_claims(
        self,
        keys: &[Value],
        expected: &TokenRequirements<'_>,
    ) -> Result<(Claims, String), SignOnError> {
        if !self.is_signed_by(keys) {
            return Err(SignOnError::Invalid(
                Reason::TokenSignatureInvalid.message("no RS or ES key of the provider has signed it"),
            ));
        }
        let claims = self.claims;
        if claims.text("iss") != Some(expected.issuer) || claims.subject().is_empty() {
            return Err(SignOnError::Invalid(
                Reason::TokenIssuerMismatch.message("it has another issuer, or no subject"),
            ));
        }
        let audience = claims.texts("aud").into_iter().find(|audience| expected.audiences.contains(&audience.as_str()));
        let audience = audience
            .ok_or_else(|| SignOnError::Invalid(Reason::TokenAudienceMismatch.message("it is for another audience")))?;
        let (Some(issued_ms), Some(expires_ms)) = (claims.time_ms("iat"), claims.time_ms("exp")) else {
            return Err(SignOnError::Invalid(
                Reason::TokenWithoutTimes.message("it does not say when it was issued and when it expires"),
            ));
        };
        if issued_ms.max(claims.time_ms("nbf").unwrap_or(0)) > expected.now_ms + GRACE_MS {
            return Err(SignOnError::Invalid(
                Reason::TokenNotYetValid.message("it is not valid yet: check the clocks"),
            ));
        }
        if expected.now_ms < expires_ms.saturating_add(GRACE_MS) {
            Ok((claims, audience))
        } else {
            Err(SignOnError::Expired)
        }
    }
}

/// Converts a JSON Web Key, if `algorithm` is an accepted one for the key's type. `DecodingKey::from_jwk` would also take
/// symmetric keys, and would fail on the padding and the leading zeros that some providers send.
fn decoding_key(key: &Value, algorithm: Algorithm) -> Option<DecodingKey> {
    let unpadded = |field: &str| key[field].as_str().map(|text| text.trim_end_matches('='));
    match (key["kty"].as_str()?, key["crv"].as_str(), algorithm) {
        ("RSA", _, Algorithm::RS256 | Algorithm::RS384 | Algorithm::RS512) => {
            let modulus = URL_SAFE_NO_PAD.decode(unpadded("n")?).ok()?;
            let modulus: Vec<u8> = modulus.into_iter().skip_while(|byte| *byte == 0).collect();
            let exponent = URL_SAFE_NO_PAD.decode(unpadded("e")?).ok()?;
            Some(DecodingKey::from_rsa_raw_components(&modulus, &exponent))
        }
        ("EC", Some("P-256"), Algorithm::ES256) | ("EC", Some("P-384"), Algorithm::ES384) => {
            DecodingKey::from_ec_components(unpadded("x")?, unpadded("y")?).ok()
        }
        _ => None,
    }
}

impl Claims {
    pub fn subject(&self) -> &str {
        self.text("sub").unwrap_or("")
    }

    /// Merges two sets of claims. Where both have a claim, the value in `other` wins.
    pub(super) fn merge(mut self, other: Self) -> Self {
        if let (Some(claims), Value::Object(other)) = (self.0.as_object_mut(), other.0) {
            claims.extend(other);
        }
        self
    }

    /// Returns a claim. A name with dots is first looked up as it is, and otherwise treated as a path into nested
    /// objects.
    pub(super) fn get(&self, name: &str) -> &Value {
        self.0.get(name).unwrap_or_else(|| name.split('.').fold(&self.0, |value, name| &value[name]))
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name).as_str()
    }

    /// Returns the values of a claim, which may be a single value or a list.
    pub(super) fn texts(&self, name: &str) -> Vec<String> {
        texts_of(self.get(name))
    }

    pub(super) fn time_ms(&self, name: &str) -> Option<u64> {
        self.get(name).as_f64().map(|seconds| (seconds * 1000.0) as u64)
    }

    /// Returns whether the provider marks the mail address as unverified, in which case it could be anybody's. Some
    /// providers send the flag as a string.
    pub(super) fn has_unverified_email(&self) -> bool {
        let verified = self.get("email_verified");
        !(verified.is_null()
            || *verified == true
            || verified.as_str().is_some_and(|text| text.eq_ignore_ascii_case("true")))
    }

    /// Returns whether the token was issued to one of these clients (OpenID Connect Core 1.0 §3.1.3.7, RFC 9068 §2.2).
    /// Keycloak lists in every access token all clients in which the person has a role.
    pub(super) fn is_issued_to(&self, clients: &[&str]) -> bool {
        match self.text("azp").or(self.text("client_id")) {
            Some(client) => clients.contains(&client),
            None => self.texts("aud").iter().all(|audience| clients.contains(&audience.as_str())),
        }
    }

    /// Returns the claims that policies can compare in a session, as far as they fit into its token: the usual ones first,
    /// then the short ones. A claim has all of its values, or is left out.
    pub fn for_session(&self) -> SessionClaims {
        const FIRST: [&str; 4] = ["sub", "iss", "preferred_username", "email"];
        let mut by_name: BTreeMap<String, Pairs> = BTreeMap::new();
        for pair in self.pairs().into_iter().filter(|(name, _)| name != "email" || !self.has_unverified_email()) {
            by_name.entry(pair.0.to_lowercase()).or_default().push(pair);
        }
        let bytes = |pairs: &Pairs| pairs.iter().map(|(name, value)| name.len() + value.len() + 8).sum::<usize>();
        let mut claims: Vec<_> = by_name.into_iter().collect();
        claims.sort_by_cached_key(|(name, pairs)| (!FIRST.contains(&name.as_str()), bytes(pairs)));
        let mut kept = SessionClaims::default();
        for (_, pairs) in claims {
            if bytes(&kept.pairs) + bytes(&pairs) <= SESSION_BYTES_MAX {
                kept.pairs.extend(pairs)
            } else {
                kept.is_partial = true;
            }
        }
        kept
    }

    /// Returns each value of each claim with the claim's name. The name of a nested claim is its dotted path.
    pub fn pairs(&self) -> Vec<(String, String)> {
        pairs_of("", &self.0)
    }
}

fn pairs_of(prefix: &str, object: &Value) -> Vec<(String, String)> {
    let claim_pairs = |(name, value): (&String, &Value)| match value {
        Value::Object(_) => pairs_of(&format!("{prefix}{name}."), value),
        _ => texts_of(value).into_iter().map(|text| (format!("{prefix}{name}"), text)).collect(),
    };
    object.as_object().into_iter().flatten().flat_map(claim_pairs).collect()
}

fn texts_of(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![text.clone()],
        Value::Bool(_) | Value::Number(_) => vec![value.to_string()],
        Value::Array(values) => values.iter().flat_map(texts_of).collect(),
        Value::Null | Value::Object(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::URL_SAFE;
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
    use serde_json::json;

    use super::*;

    const NOW_S: u64 = 1_800_000_000;

    struct Issuer(EcdsaKeyPair);

    fn with(mut object: Value, changes: &Value) -> Value {
        object.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        object
    }

    impl Issuer {
        fn new() -> Self {
            let document = EcdsaKeyPair::generate_pkcs8(&ES256, &SystemRandom::new()).unwrap();
            Self(EcdsaKeyPair::from_pkcs8(&ES256, document.as_ref(), &SystemRandom::new()).unwrap())
        }

        fn key(&self) -> Value {
            let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
            json!({"kty": "EC", "crv": "P-256", "kid": "1", "x": URL_SAFE_NO_PAD.encode(x), "y": URL_SAFE_NO_PAD.encode(y)})
        }

        fn token(&self, header: &Value, claims: &Value) -> String {
            let header = with(json!({"alg": "ES256", "kid": "1"}), header);
            let usual =
                json!({"iss": "https://id.example", "sub": "7", "aud": "onggi", "iat": NOW_S, "exp": NOW_S + 60});
            let signed = [header, with(usual, claims)].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
            let signature = self.0.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
            format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
        }
    }

    fn check(token: &str, key: Value) -> Result<Claims, SignOnError> {
        let expected = TokenRequirements { issuer: "https://id.example", audiences: &["onggi"], now_ms: NOW_S * 1000 };
        Ok(Token::parse(token)?.into_claims(&[key], &expected)?.0)
    }

    #[test]
    fn the_claims_must_have_our_audience_and_be_current() {
        let issuer = Issuer::new();
        let of = |claims: Value| check(&issuer.token(&json!({}), &claims), issuer.key());
        for good in [json!({}), json!({"aud": ["other", "onggi"]}), json!({"exp": NOW_S - 299, "nbf": NOW_S + 300})] {
            assert!(of(good.clone()).is_ok(), "{good}");
        }
        assert!(matches!(of(json!({"exp": NOW_S - 300})), Err(SignOnError::Expired)));
        for bad in [
            json!({"iss": "https://id.example/"}),
            json!({"aud": "other"}),
            json!({"aud": null}),
            json!({"sub": ""}),
            json!({"exp": null}),
            json!({"exp": "never"}),
            json!({"nbf": NOW_S + 301}),
            json!({"iat": NOW_S + 301}),
        ] {
            assert!(matches!(of(bad.clone()), Err(SignOnError::Invalid(_))), "{bad}");
        }
    }

    #[test]
    fn only_a_key_of_the_issuer_signs() {
        let issuer = Issuer::new();
        let other = Issuer::new();
        let usual = json!({});
        assert!(check(&other.token(&json!({"jwk": other.key()}), &usual), issuer.key()).is_err());
        for header in
            [json!({"alg": "none"}), json!({"alg": "HS256"}), json!({"alg": "ES384"}), json!({"crit": ["b64"]})]
        {
            assert!(check(&issuer.token(&header, &usual), issuer.key()).is_err(), "{header}");
        }
        let token = issuer.token(&usual, &usual);
        for key in [json!({"use": "enc"}), json!({"alg": "ES384"}), json!({"kid": "2"}), json!({"kty": "oct"})] {
            assert!(check(&token, with(issuer.key(), &key)).is_err(), "{key}");
        }
        for at in 0..token.len() {
            let mut changed = token.clone().into_bytes();
            changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
            assert!(check(&String::from_utf8(changed).unwrap(), issuer.key()).is_err(), "{at}");
            assert!(check(&token[..at], issuer.key()).is_err(), "{at}");
        }
    }

    /// OpenSSL has signed the tokens of the fixture.
    #[test]
    fn an_rsa_key_verifies_the_rs_algorithms_even_with_a_padded_modulus() {
        let fixture: Value = serde_json::from_str(include_str!("rsa_tokens.json")).unwrap();
        let token = |algorithm: &str| fixture["tokens"][algorithm].as_str().unwrap();
        let key = &fixture["key"];
        let modulus = URL_SAFE_NO_PAD.decode(key["n"].as_str().unwrap()).unwrap();
        let padded = with(key.clone(), &json!({"n": URL_SAFE.encode([vec![0], modulus].concat())}));
        for algorithm in ["RS256", "RS384", "RS512"] {
            assert!(check(token(algorithm), key.clone()).is_ok(), "{algorithm}");
            assert!(check(token(algorithm), padded.clone()).is_ok(), "{algorithm}");
        }
        assert!(check(token("PS256"), key.clone()).is_err());
    }

    #[test]
    fn a_symmetric_key_of_the_issuer_signs_nothing() {
        let claims = json!({"iss": "https://id.example", "sub": "7", "aud": "onggi", "iat": NOW_S, "exp": NOW_S + 60});
        let secret = jsonwebtoken::EncodingKey::from_secret(b"published").unwrap();
        let token = jsonwebtoken::encode(&Header::new(Algorithm::HS256), &claims, &secret).unwrap();
        assert!(check(&token, json!({"kty": "oct", "k": URL_SAFE_NO_PAD.encode("published")})).is_err());
    }

    #[test]
    fn unknown_fields_of_the_header_are_ignored() {
        let issuer = Issuer::new();
        let token = issuer.token(&json!({"ver": 2, "tenant": {"id": 1}}), &json!({}));
        assert!(check(&token, issuer.key()).is_ok());
    }

    #[test]
    fn a_token_of_another_client_is_refused() {
        for (claims, is_ours) in [
            (json!({"aud": "onggi"}), true),
            (json!({"aud": ["onggi", "account"], "azp": "onggi"}), true),
            (json!({"aud": ["onggi", "wiki"]}), false),
            (json!({"aud": "onggi", "azp": "wiki"}), false),
            (json!({"aud": "onggi", "client_id": "wiki"}), false),
        ] {
            assert_eq!(Claims(claims.clone()).is_issued_to(&["onggi"]), is_ours, "{claims}");
        }
    }

    #[test]
    fn a_session_keeps_whole_claims_and_no_doubtful_address() {
        let names = |claims: Value| {
            let kept = Claims(claims).for_session();
            (kept.pairs.into_iter().map(|(name, _)| name).collect::<Vec<_>>().join(" "), kept.is_partial)
        };
        assert_eq!(names(json!({"a": "1", "sub": "7", "groups": vec!["staff"; 500]})), ("sub a".to_owned(), true));
        assert_eq!(
            names(json!({"email": "a@b", "email_verified": "true"})),
            ("email email_verified".to_owned(), false)
        );
        assert_eq!(names(json!({"email": "a@b", "email_verified": "false"})), ("email_verified".to_owned(), false));
    }

    #[test]
    fn groups_are_found_where_providers_put_them() {
        let claims =
            Claims(json!({"hd": "a", "realm_access": {"roles": ["b", "c"]}, "https://x.example/groups": ["d"]}));
        let found =
            ["hd", "realm_access.roles", "https://x.example/groups", "hd.none"].map(|name| claims.texts(name).concat());
        assert_eq!(found, ["a", "bc", "d", ""]);
    }
}
