//! The protocols of second factors: passkeys, and the codes of authenticator apps. `services::accounts::factors`
//! decides what is stored, and ensures that a code or a challenge works only once.

pub mod passkey;
pub mod totp;
