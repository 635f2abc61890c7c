//! Second factors: passkeys, and codes of an authenticator app.
