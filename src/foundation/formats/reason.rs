//! The reasons for which a request is refused or another server cannot be used. Each has a stable code and named
//! arguments, by which `language` and the web page find its translation. The English text stays where the error is made,
//! and may be reworded freely.
//!
//! Invariant: a released code and the names of its arguments never change, because clients of other releases read them.

use std::collections::BTreeMap;

use onggi_metadata::limits::{TEAM_NAME_CHARACTERS, USER_NAME_CHARACTERS};
use onggi_metadata::names::InvalidName;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

/// An English text for people, with the code and the arguments of its reason if it can be translated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, thiserror::Error)]
#[error("{text}")]
pub struct Message {
    /// The text in English.
    #[serde(rename = "message")]
    pub text: String,
    /// A stable code for what the message says. A newer server may send codes that a client does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Each argument is a string, a number, another message, or a list of messages.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub arguments: BTreeMap<String, Value>,
}

impl Message {
    pub fn new(text: String, reason: Option<Reason>) -> Self {
        match reason {
            Some(reason) => reason.message(text),
            None => text.into(),
        }
    }

    /// Reads the reason from the fields of an error response. Servers up to format level 3 send none.
    pub fn from_fields(text: &str, fields: &Value) -> Self {
        Self {
            text: text.to_owned(),
            reason: fields["reason"].as_str().map(str::to_owned),
            arguments: fields["arguments"].as_object().cloned().into_iter().flatten().collect(),
        }
    }

    /// Returns the fields `reason` and `arguments` for an error response, as far as the message has them.
    pub fn fields(&self) -> Map<String, Value> {
        let mut fields = Map::new();
        if let Some(reason) = &self.reason {
            fields.insert("reason".to_owned(), reason.as_str().into());
        }
        if !self.arguments.is_empty() {
            fields.insert("arguments".to_owned(), Value::Object(self.arguments.clone().into_iter().collect()));
        }
        fields
    }
}

impl From<String> for Message {
    fn from(text: String) -> Self {
        Self { text, reason: None, arguments: BTreeMap::new() }
    }
}

impl From<&str> for Message {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl From<InvalidName> for Message {
    fn from(error: InvalidName) -> Self {
        let reason = match error {
            InvalidName::User(_) => Reason::InvalidUserName { max: USER_NAME_CHARACTERS },
            InvalidName::Team(_) => Reason::InvalidTeamName { max: TEAM_NAME_CHARACTERS },
        };
        reason.message(error.to_string())
    }
}

impl From<Message> for Value {
    fn from(message: Message) -> Self {
        let mut fields = message.fields();
        fields.insert("message".to_owned(), message.text.into());
        fields.into()
    }
}

/// The one table of reasons. A test in `language` fails for a reason without a translation.
macro_rules! reasons {
    ($($code:literal => $name:ident $({ $($argument:ident: $type:ty),* })?,)*) => {
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Reason {
            $($name $({ $($argument: $type),* })?,)*
        }

        /// The code of each reason, with the names of its arguments.
        #[cfg(test)]
        pub(crate) const ALL: &[(&str, &[&str])] = &[$(($code, &[$($(stringify!($argument)),*)?]),)*];

        impl Reason {
            pub fn code(&self) -> &'static str {
                match self {
                    $(Self::$name { .. } => $code,)*
                }
            }

            fn into_arguments(self) -> Vec<(&'static str, Value)> {
                match self {
                    $(Self::$name $({ $($argument),* })? => {
                        vec![$($((stringify!($argument), Value::from($argument))),*)?]
                    })*
                }
            }
        }
    };
}

impl Reason {
    /// Returns the message for this reason, with its English `text`.
    pub fn message(self, text: impl Into<String>) -> Message {
        let reason = Some(self.code().to_owned());
        let arguments = self.into_arguments().into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        Message { text: text.into(), reason, arguments }
    }
}

reasons! {
    // The server as a whole.
    "server_unavailable" => ServerUnavailable,
    "rate_limited" => RateLimited,
    "internal_error" => InternalError,
    "quota_exceeded" => QuotaExceeded,

    // Users, teams and team spaces.
    "no_such_user" => NoSuchUser,
    "user_exists" => UserExists,
    "user_or_space_exists" => UserOrSpaceExists,
    "invalid_user_name" => InvalidUserName { max: usize },
    "root_user" => RootUser,
    "user_owns_buckets" => UserOwnsBuckets,
    "signed_in_as_user" => SignedInAsUser,
    "no_heir" => NoHeir,
    "bucket_in_the_way" => BucketInTheWay,
    "too_many_handovers" => TooManyHandovers,
    "inexact_user_name" => InexactUserName,
    "not_an_admin" => NotAnAdmin { name: String },
    "limited_key" => LimitedKey,
    "no_such_remote" => NoSuchRemote,
    "remote_exists" => RemoteExists,
    "remote_in_use" => RemoteInUse,
    "stale_remote" => StaleRemote,
    "remote_place_fixed" => RemotePlaceFixed,
    "too_many_remotes" => TooManyRemotes { max: u64 },
    "restore_over_remotes" => RestoreOverRemotes,
    "no_such_team" => NoSuchTeam,
    "no_such_team_in_policy" => NoSuchTeamInPolicy,
    "team_exists" => TeamExists,
    "invalid_team_name" => InvalidTeamName { max: usize },
    "too_many_teams" => TooManyTeams { max: u64 },
    "team_full" => TeamFull { max: u64 },
    "in_too_many_teams" => InTooManyTeams { max: u64 },
    "not_in_team" => NotInTeam,
    "no_such_space" => NoSuchSpace,
    "no_such_space_member" => NoSuchSpaceMember,
    "space_not_empty" => SpaceNotEmpty,
    "invalid_space_name" => InvalidSpaceName { max: usize },
    "space_name_not_folder_name" => SpaceNameNotFolderName,
    "last_manager" => LastManager,
    "ambiguous_mail_address" => AmbiguousMailAddress,
    "name_is_another_address" => NameIsAnotherAddress,

    // Buckets.
    "bucket_name_taken" => BucketNameTaken,
    "bucket_owned_by_you" => BucketOwnedByYou,
    "bucket_not_empty" => BucketNotEmpty,
    "mirror_behind" => MirrorBehind,

    // Signing in, passwords and second factors.
    "csrf_mismatch" => CsrfMismatch,
    "user_disabled" => UserDisabled,
    "wrong_credentials" => WrongCredentials,
    "wrong_second_factor" => WrongSecondFactor,
    "enrolment_required" => EnrolmentRequired,
    "too_many_attempts" => TooManyAttempts { seconds: u64 },
    "too_many_sign_ins" => TooManySignIns,
    "token_expired" => TokenExpired,
    "app_not_authorized" => AppNotAuthorized,
    "redirect_uri_not_allowed" => RedirectUriNotAllowed,
    "password_too_short" => PasswordTooShort { min: usize },
    "password_too_long" => PasswordTooLong { max: usize },
    "password_is_user_name" => PasswordIsUserName,
    "password_is_secret_key" => PasswordIsSecretKey,
    "code_mismatch" => CodeMismatch,
    "authenticator_secret_lost" => AuthenticatorSecretLost,
    "restore_in_progress" => RestoreInProgress,
    "last_second_factor" => LastSecondFactor,
    "key_has_no_second_factor" => KeyHasNoSecondFactor,
    "no_such_second_factor" => NoSuchSecondFactor,
    "passkey_exists" => PasskeyExists,
    "passkey_needs_name" => PasskeyNeedsName,
    "passkey_needs_host_name" => PasskeyNeedsHostName,
    "passkey_not_verified" => PasskeyNotVerified,
    "app_password_needs_name" => AppPasswordNeedsName,
    "app_password_cannot_manage" => AppPasswordCannotManage,
    "invalid_ssh_key" => InvalidSshKey,
    "ssh_key_exists" => SshKeyExists,
    "too_many_credentials" => TooManyCredentials { max: u64 },

    // Single sign-on.
    "no_single_sign_on" => NoSingleSignOn,
    "sign_in_ended" => SignInEnded,
    "provider_refused" => ProviderRefused { error: String },
    "no_allowed_group_in_claim" => NoAllowedGroupInClaim { claim: String },
    "no_name_in_claim" => NoNameInClaim { claim: String },
    "no_own_users" => NoOwnUsers,
    "provider_name_taken" => ProviderNameTaken { name: String },
    "invalid_provider_token" => InvalidProviderToken { cause: Message },
    "no_id_token" => NoIdToken,
    "user_info_mismatch" => UserInfoMismatch,
    "token_malformed" => TokenMalformed,
    "token_signature_invalid" => TokenSignatureInvalid,
    "token_issuer_mismatch" => TokenIssuerMismatch,
    "token_audience_mismatch" => TokenAudienceMismatch,
    "token_of_other_client" => TokenOfOtherClient,
    "token_without_times" => TokenWithoutTimes,
    "token_not_yet_valid" => TokenNotYetValid,
    "token_nonce_mismatch" => TokenNonceMismatch,
    "provider_unreachable" => ProviderUnreachable { cause: Message },
    "no_authorization_endpoint" => NoAuthorizationEndpoint,
    "no_token_endpoint" => NoTokenEndpoint,
    "token_endpoint_failed" => TokenEndpointFailed { response: String },
    "invalid_provider_metadata" => InvalidProviderMetadata { url: String, cause: String },
    "provider_issuer_mismatch" => ProviderIssuerMismatch { issuer: String },
    "unsafe_provider_url" => UnsafeProviderUrl { url: String, cause: String },

    // The LDAP directory.
    "no_allowed_group" => NoAllowedGroup,
    "directory_name_taken" => DirectoryNameTaken,
    "invalid_directory_name" => InvalidDirectoryName,
    "root_cannot_be_linked" => RootCannotBeLinked,
    "no_such_person" => NoSuchPerson,
    "person_has_user" => PersonHasUser,
    "password_in_directory" => PasswordInDirectory,
    "no_directory" => NoDirectory,
    "ldap_timeout" => LdapTimeout,
    "ldap_connection_closed" => LdapConnectionClosed,
    "ldap_invalid_response" => LdapInvalidResponse,
    "ldap_wrong_bind_password" => LdapWrongBindPassword,
    "ldap_bind_refused" => LdapBindRefused { cause: String },
    "ldap_search_failed" => LdapSearchFailed { base: String, cause: String },
    "ldap_malformed_entry" => LdapMalformedEntry,
    "ldap_finds_nobody" => LdapFindsNobody,
    "ldap_ambiguous_user" => LdapAmbiguousUser { one: String, other: String },
    "ldap_too_many_groups" => LdapTooManyGroups { dn: String, max: usize },
    "ldap_attribute_unreadable" => LdapAttributeUnreadable { setting: String, dn: String },
    "ldap_account_control_unreadable" => LdapAccountControlUnreadable { dn: String },

    // Mail.
    "invalid_mail_address" => InvalidMailAddress,
    "mail_address_managed" => MailAddressManaged,
    "mail_link_expired" => MailLinkExpired,
    "mail_disabled" => MailDisabled,
    "unknown_language" => UnknownLanguage,
    "mail_not_sent" => MailNotSent { cause: Message },
    "no_mail_server" => NoMailServer,
    "mail_undecryptable" => MailUndecryptable,
    "smtp_transient_error" => SmtpTransientError { response: String },
    "smtp_permanent_error" => SmtpPermanentError { response: String },
    "smtp_invalid_response" => SmtpInvalidResponse { cause: String },
    "smtp_no_start_tls" => SmtpNoStartTls,
    "smtp_no_authentication" => SmtpNoAuthentication,

    // Calls to other servers, and the files that hold their secrets.
    "failed_at" => FailedAt { address: String, cause: Message },
    "all_servers_failed" => AllServersFailed { causes: Vec<Message> },
    "no_response" => NoResponse { seconds: u64 },
    "cannot_connect" => CannotConnect { cause: String },
    "network_error" => NetworkError { cause: String },
    "tls_error" => TlsError { cause: String },
    "cannot_read_file" => CannotReadFile { path: String, cause: Message },
    "text_not_utf8" => TextNotUtf8 { line: usize },
    "text_broken_utf16" => TextBrokenUtf16,
    "text_is_binary" => TextIsBinary,
    "text_is_rtf" => TextIsRtf,

    // The names of files and folders.
    "name_empty" => NameEmpty,
    "name_is_dots" => NameIsDots,
    "name_too_long" => NameTooLong { max: usize },
    "name_has_control_character" => NameHasControlCharacter,
    "name_has_slash" => NameHasSlash,
    "name_invalid_on_windows" => NameInvalidOnWindows,
    "name_ends_badly" => NameEndsBadly,
    "name_is_device" => NameIsDevice,
    "name_reserved" => NameReserved,
    "path_too_long" => PathTooLong,
    "path_too_deep" => PathTooDeep,
    "path_not_absolute" => PathNotAbsolute,

    // Files, shares and links.
    "no_such_entry" => NoSuchEntry,
    "no_such_trash_item" => NoSuchTrashItem,
    "no_such_revision" => NoSuchRevision,
    "too_many_entries" => TooManyEntries { max: u64 },
    "digest_mismatch" => DigestMismatch,
    "invalid_rewind_time" => InvalidRewindTime { example: &'static str },
    "manager_of_folder" => ManagerOfFolder,
    "shared_with_team" => SharedWithTeam,
    "share_with_self" => ShareWithSelf,
    "share_whole_drive" => ShareWholeDrive,
    "not_a_member" => NotAMember,
    "role_forbids" => RoleForbids,
    "link_already_expired" => LinkAlreadyExpired,
    "link_without_downloads" => LinkWithoutDownloads,
    "link_password_empty" => LinkPasswordEmpty,
    "invalid_expiry" => InvalidExpiry { example: &'static str },
    "upload_link_to_file" => UploadLinkToFile,
    "link_forbids_uploads" => LinkForbidsUploads,

    // Key ranges of buckets.
    "range_busy" => RangeBusy,
    "invalid_range_move" => InvalidRangeMove,
    "too_many_ranges" => TooManyRanges { max: u64 },

    // Transfers of folders.
    "transfer_whole_drive" => TransferWholeDrive,
    "transfer_to_owner" => TransferToOwner,
    "transfer_exists" => TransferExists,
    "too_many_transfers" => TooManyTransfers,
    "folder_sealed" => FolderSealed,
    "incoming_transfer" => IncomingTransfer,
    "stale_transfer" => StaleTransfer,
    "no_such_transfer" => NoSuchTransfer,

    // Comments and search.
    "no_such_comment" => NoSuchComment,
    "not_your_comment" => NotYourComment,
    "comment_empty" => CommentEmpty,
    "comment_too_long" => CommentTooLong { max: usize },
    "comment_has_control_character" => CommentHasControlCharacter,
    "too_many_mentions" => TooManyMentions { max: usize },
    "query_too_long" => QueryTooLong,
    "query_empty" => QueryEmpty,
    "name_prefix_empty" => NamePrefixEmpty,
    "invalid_modified_time" => InvalidModifiedTime,
    "content_search_off" => ContentSearchOff,
    "too_many_searches" => TooManySearches,
    "search_index_busy" => SearchIndexBusy,
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{Message, Reason};

    #[test]
    fn a_message_has_the_same_json_as_a_field_and_as_an_argument() {
        let message = Reason::TeamFull { max: 500 }.message("full");
        let json = json!({"message": "full", "reason": "team_full", "arguments": {"max": 500}});
        assert_eq!(serde_json::to_value(&message).unwrap(), json);
        assert_eq!(Value::from(message.clone()), json);
        assert_eq!(Message::from_fields("full", &json), message);
        assert_eq!(serde_json::from_value::<Message>(json).unwrap(), message);
    }

    #[test]
    fn a_text_without_a_reason_adds_no_fields() {
        assert!(Message::from("text").fields().is_empty());
        assert_eq!(Message::from_fields("text", &Value::Null), Message::from("text"));
    }
}
