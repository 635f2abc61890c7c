//! Writes mail, and sends it by SMTP.
