//! The codes of authenticator apps (RFC 6238), with SHA-1, six digits and 30 seconds, the only parameters that every
//! app supports.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use totp_rs::{Builder, Secret};

/// The length of a secret. RFC 4226 §4 recommends 160 bits.
pub const SECRET_BYTES: usize = 20;
pub const DIGITS: usize = 6;
pub const STEP_MS: u64 = 30_000;

/// Returns the time step for which `code` is correct, if any. The steps just before and after the current one are
/// accepted too.
pub fn matching_step(secret: &[u8], code: &str, unix_ms: u64) -> Option<u64> {
    Builder::new().with_secret(secret).with_skew(1).build_noncompliant().check(code, unix_ms / 1000)
}

/// Returns the secret as people type it into an app.
pub fn base32(secret: &[u8]) -> String {
    Secret::from(secret).to_base32()
}

/// Returns the text of the QR code, in Google Authenticator's "Key Uri Format".
pub fn uri(secret: &[u8], account: &str) -> String {
    // A colon ends the issuer, even if it is encoded.
    let account = account.replace(':', "-");
    let account = utf8_percent_encode(&account, NON_ALPHANUMERIC);
    format!("otpauth://totp/Onggi:{account}?secret={}&issuer=Onggi", base32(secret))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The secret from RFC 4226, appendix D, where the code of step 3 is 969429.
    const SECRET: &[u8] = b"12345678901234567890";

    #[test]
    fn a_clock_may_be_one_step_off() {
        let found = [1, 2, 3, 4, 5].map(|step: u64| matching_step(SECRET, "969429", step * 30_000));
        assert_eq!(found, [None, Some(3), Some(3), Some(3), None]);
    }

    #[test]
    fn a_name_is_escaped_in_the_uri() {
        let expected = "otpauth://totp/Onggi:a%2Db%3Fc?secret=GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ&issuer=Onggi";
        assert_eq!(uri(SECRET, "a:b?c"), expected);
    }
}
