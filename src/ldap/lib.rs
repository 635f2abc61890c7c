//! A client of LDAP and Active Directory.
