//! Passkeys: the relying party of WebAuthn Level 3, §7.1 and §7.2. Options and responses are JSON, as browsers write
//! it.
//!
//! This module adds the checks that `passki` leaves out: the algorithm, the length of the id, `topOrigin`, that an
//! assertion belongs to the given passkey and user, and backup eligibility. The caller checks that a challenge is ours
//! and unused, and whether a passkey is already known.

use std::net::Ipv4Addr;

use passki::{
    AuthenticationChallenge, AuthenticationCredential, AuthenticationOptions, AuthenticationState, ClientData, Passki,
    RegistrationChallenge, RegistrationCredential, RegistrationOptions, RegistrationState, StoredPasskey,
    UserVerificationRequirement,
};

/// The result of a passkey operation. The text of an error may quote the browser's response.
pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The longest credential id (WebAuthn §7.1).
const ID_BYTES_MAX: usize = 1023;
const TIMEOUT_MS: u64 = 5 * 60 * 1000;
/// The password is the other factor, so nobody is asked for a PIN as well.
const VERIFICATION: UserVerificationRequirement = UserVerificationRequirement::Discouraged;
/// The offset of the flags in the authenticator data, after the hash of the host name (WebAuthn §6.1).
const FLAGS_OFFSET: usize = 32;
const BACKUP_ELIGIBLE: u8 = 0x08;

#[derive(Clone, Debug)]
pub struct Passkey {
    pub id: Vec<u8>,
    /// A COSE key.
    pub public_key: Vec<u8>,
    /// The COSE algorithm number, without its minus sign.
    pub algorithm: u16,
    pub counter: u32,
    pub is_backup_eligible: bool,
}

/// A browser's answer to a challenge, not verified yet.
pub struct Assertion {
    pub id: Vec<u8>,
    pub challenge: Vec<u8>,
    credential: AuthenticationCredential,
}

/// The relying party: the origin at which a browser has loaded the web page.
pub struct Site {
    origin: String,
    host: String,
}

impl Assertion {
    pub fn parse(response: &str) -> Result<Self> {
        let credential: AuthenticationCredential = serde_json::from_str(response)?;
        let challenge = Passki::base64_decode(&client_data(&credential.response.client_data_json)?.challenge)?;
        Ok(Self { id: Passki::base64_decode(&credential.raw_id)?, challenge, credential })
    }
}

impl Site {
    /// Parses an origin like `https://host:port`. Returns `None` for an IP address, for which browsers create no
    /// passkeys.
    pub fn from_origin(origin: &str) -> Option<Self> {
        let origin = origin.strip_suffix(":443").unwrap_or(origin).to_ascii_lowercase();
        let host = origin.strip_prefix("https://")?.split(':').next()?.to_owned();
        let is_name = !host.is_empty() && !host.starts_with('[') && host.parse::<Ipv4Addr>().is_err();
        is_name.then_some(Self { origin, host })
    }

    /// Returns the origin as a browser writes it.
    pub fn origin(&self) -> &str {
        &self.origin
    }

    /// Returns the options for `navigator.credentials.create`. `handle` identifies the user, in 16 to 64 bytes.
    pub fn creation_options(&self, handle: &[u8], name: &str, challenge: &[u8], known: &[Passkey]) -> Result<String> {
        Ok(serde_json::to_string(&self.registration(handle, name, challenge, known)?.0)?)
    }

    /// Verifies the answer to `creation_options`.
    pub fn register(&self, handle: &[u8], challenge: &[u8], response: &str) -> Result<Passkey> {
        let credential: RegistrationCredential = serde_json::from_str(response)?;
        client_data(&credential.response.client_data_json)?;
        let (options, state) = self.registration(handle, "", challenge, &[])?;
        let registered = self.relying_party().finish_passkey_registration(&credential, &state)?;
        if options.pub_key_cred_params.iter().all(|offered| offered.alg != registered.algorithm) {
            return Err("the algorithm was not offered".into());
        }
        if !(1..=ID_BYTES_MAX).contains(&registered.credential_id.len()) {
            return Err("the id is empty or too long".into());
        }
        Ok(Passkey {
            id: registered.credential_id,
            public_key: registered.public_key,
            algorithm: u16::try_from(registered.algorithm.unsigned_abs())?,
            counter: registered.counter,
            is_backup_eligible: registered.be,
        })
    }

    /// Returns the options for `navigator.credentials.get`.
    pub fn request_options(&self, challenge: &[u8], known: &[Passkey]) -> Result<String> {
        Ok(serde_json::to_string(&self.authentication(challenge, known)?.0)?)
    }

    /// Verifies that the passkey has signed the assertion's challenge at this site. Returns its new counter.
    pub fn verify(&self, handle: &[u8], passkey: &Passkey, assertion: &Assertion) -> Result<u32> {
        let (_, state) = self.authentication(&assertion.challenge, std::slice::from_ref(passkey))?;
        let verified = self.relying_party().finish_passkey_authentication(
            &assertion.credential,
            &state,
            &to_stored_passkey(passkey),
        )?;
        // Some browsers send an empty handle for none.
        if verified.user_handle.is_some_and(|user_handle| !user_handle.is_empty() && user_handle != handle) {
            return Err("the passkey is that of another user".into());
        }
        let data = Passki::base64_decode(&assertion.credential.response.authenticator_data)?;
        if data.get(FLAGS_OFFSET).map(|flags| flags & BACKUP_ELIGIBLE != 0) != Some(passkey.is_backup_eligible) {
            return Err("the backup eligibility has changed".into());
        }
        Ok(verified.counter)
    }

    fn relying_party(&self) -> Passki {
        Passki::new(&self.host, std::slice::from_ref(&self.origin), "Onggi")
    }

    fn registration(
        &self,
        handle: &[u8],
        name: &str,
        challenge: &[u8],
        known: &[Passkey],
    ) -> Result<(RegistrationChallenge, RegistrationState)> {
        let known: Vec<StoredPasskey> = known.iter().map(to_stored_passkey).collect();
        let mut settings = RegistrationOptions::default();
        (settings.timeout, settings.user_verification) = (TIMEOUT_MS, VERIFICATION);
        settings.exclude_credentials = Some(known.as_slice());
        let (mut options, mut state) = self.relying_party().start_passkey_registration(handle, name, name, settings)?;
        (options.challenge, state.challenge) = (Passki::base64_encode(challenge), challenge.to_vec());
        Ok((options, state))
    }

    fn authentication(
        &self,
        challenge: &[u8],
        known: &[Passkey],
    ) -> Result<(AuthenticationChallenge, AuthenticationState)> {
        let known: Vec<StoredPasskey> = known.iter().map(to_stored_passkey).collect();
        let mut settings = AuthenticationOptions::default();
        (settings.timeout, settings.user_verification) = (TIMEOUT_MS, VERIFICATION);
        let (mut options, mut state) = self.relying_party().start_passkey_authentication(&known, settings)?;
        (options.challenge, state.challenge) = (Passki::base64_encode(challenge), challenge.to_vec());
        Ok((options, state))
    }
}

/// Parses the client data, and refuses it if the page was in a frame, which our pages never are. `passki` checks
/// `topOrigin` only together with `crossOrigin`.
fn client_data(encoded: &str) -> Result<ClientData> {
    let data = ClientData::from_base64(encoded)?;
    if data.top_origin.is_some() { Err("the page is in a frame".into()) } else { Ok(data) }
}

fn to_stored_passkey(passkey: &Passkey) -> StoredPasskey {
    let mut stored = StoredPasskey::default();
    (stored.credential_id, stored.public_key) = (passkey.id.clone(), passkey.public_key.clone());
    (stored.algorithm, stored.counter) = (-i32::from(passkey.algorithm), passkey.counter);
    stored
}

#[cfg(test)]
mod tests {
    use ring::signature::{Ed25519KeyPair, KeyPair as _};
    use serde_json::{Value, json};
    use sha2::{Digest, Sha256};

    use super::*;

    const ORIGIN: &str = "https://drive.example";
    const HANDLE: [u8; 16] = [1; 16];
    const CHALLENGE: [u8; 32] = [2; 32];

    /// The data that an authenticator and its browser send.
    struct Said {
        host: &'static str,
        client: Value,
        id: Vec<u8>,
        handle: Vec<u8>,
        flags: u8,
        counter: u32,
        /// The key's algorithm, encoded in CBOR.
        algorithm: u8,
        seed: u8,
    }

    impl Said {
        fn new(kind: &str, counter: u32, change: fn(&mut Self)) -> Self {
            let client = json!({"type": kind, "origin": ORIGIN, "challenge": Passki::base64_encode(&CHALLENGE)});
            let id = vec![3; 16];
            let handle = HANDLE.to_vec();
            let mut said =
                Self { host: "drive.example", client, id, handle, flags: 1, counter, algorithm: 0x27, seed: 4 };
            change(&mut said);
            said
        }

        fn key(&self) -> Ed25519KeyPair {
            Ed25519KeyPair::from_seed_unchecked(&[self.seed; 32]).unwrap()
        }

        fn data(&self, more_flags: u8) -> Vec<u8> {
            let mut data = Sha256::digest(self.host).to_vec();
            data.push(self.flags | more_flags);
            data.extend(self.counter.to_be_bytes());
            data
        }

        fn answer(&self, mut response: Value) -> String {
            response["clientDataJSON"] = Passki::base64_encode(self.client.to_string().as_bytes()).into();
            json!({"rawId": Passki::base64_encode(&self.id), "response": response}).to_string()
        }
    }

    fn register(change: fn(&mut Said)) -> Result<Passkey> {
        let said = Said::new("webauthn.create", 5, change);
        let mut data = said.data(0x40);
        data.extend([0_u8; 16]);
        data.extend((said.id.len() as u16).to_be_bytes());
        data.extend(&said.id);
        data.extend([0xA4, 1, 1, 3, said.algorithm, 0x20, 6, 0x21, 0x58, 32]);
        data.extend_from_slice(said.key().public_key().as_ref());
        let mut object = b"\xA3\x63fmt\x64none\x67attStmt\xA0\x68authData\x59".to_vec();
        object.extend((data.len() as u16).to_be_bytes());
        object.extend(data);
        let response = said.answer(json!({"attestationObject": Passki::base64_encode(&object)}));
        Site::from_origin(ORIGIN).unwrap().register(&HANDLE, &CHALLENGE, &response)
    }

    fn verify(change: fn(&mut Said)) -> Result<u32> {
        let said = Said::new("webauthn.get", 6, change);
        let mut signed = said.data(0);
        signed.extend_from_slice(&Sha256::digest(said.client.to_string()));
        let response = said.answer(json!({
            "authenticatorData": Passki::base64_encode(&said.data(0)),
            "signature": Passki::base64_encode(said.key().sign(&signed).as_ref()),
            "userHandle": Passki::base64_encode(&said.handle),
        }));
        Site::from_origin(ORIGIN).unwrap().verify(&HANDLE, &register(|_| {}).unwrap(), &Assertion::parse(&response)?)
    }

    #[test]
    fn each_step_of_the_specification_can_refuse() {
        assert_eq!(verify(|_| {}).unwrap(), 6);
        let of_both: [fn(&mut Said); 6] = [
            |said| said.client["type"] = json!("payment.get"),
            |said| said.client["origin"] = json!("https://drive.example:9000"),
            |said| said.client["crossOrigin"] = json!(true),
            |said| said.client["topOrigin"] = json!("https://other.example"),
            |said| said.host = "example",
            |said| said.flags = 0,
        ];
        let of_registration: [fn(&mut Said); 3] = [
            |said| said.client["challenge"] = json!("AAAA"),
            |said| said.algorithm = 0x28,
            |said| said.id = vec![3; 1024],
        ];
        let of_assertion: [fn(&mut Said); 5] = [
            |said| said.id = vec![9; 16],
            |said| said.handle = vec![9; 16],
            |said| said.flags |= BACKUP_ELIGIBLE,
            |said| said.counter = 5,
            |said| said.seed = 9,
        ];
        for (at, change) in of_both.into_iter().chain(of_registration).enumerate() {
            assert!(register(change).is_err(), "registration {at}");
        }
        for (at, change) in of_both.into_iter().chain(of_assertion).enumerate() {
            assert!(verify(change).is_err(), "assertion {at}");
        }
    }

    #[test]
    fn a_site_has_a_host_name() {
        assert_eq!(Site::from_origin("https://Drive.example:443").unwrap().origin(), ORIGIN);
        for origin in ["", "https://", "https://127.0.0.1:9001", "https://[::1]:9001"] {
            assert!(Site::from_origin(origin).is_none(), "{origin}");
        }
    }
}
