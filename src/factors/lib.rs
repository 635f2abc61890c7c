//! Second factors as their specifications define them: passkeys, and codes of an authenticator app.
//! Does not own: what is stored, and that a code or a challenge works only once (`services::accounts::factors`).

pub mod passkey;
pub mod totp;
