//! The client's side of SCRAM (RFC 5802), with which Kafka checks passwords.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, hmac, pbkdf2};

/// Fewer would make the password easy to guess for the server. More would occupy the processor.
const ITERATIONS: RangeInclusive<u32> = 4096..=100_000;

pub(crate) struct Scram {
    hmac: hmac::Algorithm,
    pbkdf2: pbkdf2::Algorithm,
    nonce: String,
    first_bare: String,
}

/// The client's last message, and the answer by which the server proves that it knows the password too.
pub(crate) struct Proof {
    pub message: String,
    pub expected_answer: String,
}

impl Scram {
    pub fn new(mechanism: &str, username: &str, nonce: String) -> Self {
        let (hmac, pbkdf2) = if mechanism == "scram-sha-512" {
            (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512)
        } else {
            (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256)
        };
        let first_bare = format!("n={},r={nonce}", username.replace('=', "=3D").replace(',', "=2C"));
        Self { hmac, pbkdf2, nonce, first_bare }
    }

    pub fn first_message(&self) -> String {
        format!("n,,{}", self.first_bare)
    }

    pub fn prove(&self, challenge: &str, password: &str) -> Result<Proof> {
        let field = |name: &str| {
            let value = challenge.split(',').find_map(|field| field.strip_prefix(name));
            value.context("the SCRAM challenge is not complete")
        };
        let nonce = field("r=")?;
        ensure!(nonce.starts_with(&self.nonce), "the SCRAM challenge is for another client");
        let iterations = NonZeroU32::new(field("i=")?.parse()?).filter(|count| ITERATIONS.contains(&count.get()));
        let iterations = iterations.context("the SCRAM challenge has too few or too many iterations")?;
        let hash = self.hmac.digest_algorithm();
        let mut salted = vec![0; hash.output_len()];
        pbkdf2::derive(self.pbkdf2, iterations, &STANDARD.decode(field("s=")?)?, password.as_bytes(), &mut salted);

        let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(self.hmac, key), text.as_bytes());
        let without_proof = format!("c=biws,r={nonce}");
        let signed = format!("{},{challenge},{without_proof}", self.first_bare);
        let client_key = sign(&salted, "Client Key");
        let signature = sign(digest::digest(hash, client_key.as_ref()).as_ref(), &signed);
        let proof: Vec<u8> = client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        let server_signature = sign(sign(&salted, "Server Key").as_ref(), &signed);
        Ok(Proof {
            message: format!("{without_proof},p={}", STANDARD.encode(proof)),
            expected_answer: format!("v={}", STANDARD.encode(server_signature)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_rfc_7677() {
        let scram = Scram::new("scram-sha-256", "user", "rOprNGfwEbeRWgbNEkqO".to_owned());
        assert_eq!(scram.first_message(), "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let challenge = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let proof = scram.prove(challenge, "pencil").unwrap();
        assert!(proof.message.ends_with("$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="), "{}", proof.message);
        assert_eq!(proof.expected_answer, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
        assert!(scram.prove(&challenge.replace("i=4096", "i=1"), "pencil").is_err());
        assert!(scram.prove(&challenge.replace("r=r", "r=x"), "pencil").is_err());
    }
}
