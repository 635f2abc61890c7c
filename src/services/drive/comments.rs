//! The comment service manages comments on files, for their owner and the members who can see them
//! (docs/files/sharing.md). It validates the text and orders the steps. The cluster's `apply` decides who may change
//! which comment, and `mentions` decides who is notified.

pub(super) mod mention_text;
mod mentions;

use std::collections::{BTreeMap, BTreeSet};

use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::outcome::{Outcome, Refusal};
use onggi_cluster::metadata::tree::command::{At, TreeChange};
use onggi_cluster::metadata::tree::comments::{self, CommentChange, CommentRecord, MENTIONS_MAX};
use onggi_cluster::metadata::tree::query;
use onggi_formats::reason::Reason;
use sha2::{Digest, Sha256};

use crate::drive::actor::Actor;
use crate::drive::shares::{Result, ShareError, ShareService};
use crate::drive::{DriveService, name};
use crate::mail::MailService;
use crate::{Error, Services, fresh};

/// The service for comments on files. It is cheap to clone.
#[derive(Clone)]
pub struct CommentService {
    drive: DriveService,
    shares: ShareService,
    mail: MailService,
}

pub struct Comment {
    pub record: CommentRecord,
    /// `None` if the user was deleted.
    pub author: Option<String>,
}

pub struct CommentPage {
    pub comments: Vec<Comment>,
    /// The number of the last comment on this page, if there are more pages.
    pub next: Option<u64>,
}

pub struct SavedComment {
    pub comment: Comment,
    /// The mentioned names that were not notified, as they were typed. The list does not reveal whether such a user
    /// exists.
    pub not_notified: Vec<String>,
}

/// A file that the actor sees.
struct File {
    id: EntryId,
    name: String,
    /// The entries through which others may see it, from the root down to the file itself. Never shown to the actor.
    roots: Vec<EntryId>,
    /// The users and teams that are members of those entries.
    members: BTreeSet<UserId>,
}

impl Services {
    pub fn comments(&self) -> CommentService {
        CommentService { drive: self.drive.clone(), shares: self.shares.clone(), mail: self.mail.clone() }
    }
}

impl CommentService {
    /// Returns the comments with numbers above `after`, oldest first.
    pub async fn list(&self, actor: &Actor, at: At, after: u64, limit: usize) -> Result<CommentPage> {
        let file = self.file_id(actor, at).await?;
        let read = self.drive.read_within(actor, move |view, scope| {
            if scope.contains(view, file)? {
                comments::comments(view, scope.tree, file, after, limit + 1).map(Some)
            } else {
                Ok(None)
            }
        });
        let mut records = read.await?.ok_or(Error::Refused(Refusal::NoSuchEntry))?;
        let has_more = records.len() > limit;
        records.truncate(limit);
        let next = if has_more { records.last().map(|last| last.number) } else { None };
        let authors: BTreeSet<UserId> = records.iter().map(|record| record.author).collect();
        let names = self.shares.names(authors).await?;
        let named = |record: CommentRecord| Comment { author: names.get(&record.author).cloned(), record };
        Ok(CommentPage { comments: records.into_iter().map(named).collect(), next })
    }

    /// Returns the number of comments for those of the files that have any. The actor must have found the files.
    pub async fn counts(&self, actor: &Actor, files: BTreeSet<EntryId>) -> Result<BTreeMap<EntryId, u64>> {
        if files.is_empty() {
            return Ok(BTreeMap::new());
        }
        let read = self.drive.read_existing(actor, move |view, tree| comments::counts(view, tree, &files));
        Ok(read.await?.unwrap_or_default())
    }

    /// Posts a comment. A repeated call with the same `request` and text posts nothing, and only notifies the users who
    /// were not notified yet.
    pub async fn post(&self, actor: &Actor, at: At, text: &str, request: Option<&str>) -> Result<SavedComment> {
        let text = validate_text(text)?;
        let token = idempotency_token(request, &text);
        self.write(actor, at, CommentChange::PostComment { token, text }).await
    }

    pub async fn edit(&self, actor: &Actor, at: At, number: u64, text: &str) -> Result<SavedComment> {
        let text = validate_text(text)?;
        self.write(actor, at, CommentChange::EditComment { number, text }).await
    }

    pub async fn delete(&self, actor: &Actor, at: At, number: u64) -> Result<()> {
        let file = self.file_id(actor, at).await?;
        self.change(actor, file, CommentChange::DeleteComment { number }).await?;
        Ok(())
    }

    async fn write(&self, actor: &Actor, at: At, change: CommentChange) -> Result<SavedComment> {
        let file = self.file(actor, at).await?;
        let id = file.id;
        let number = self.change(actor, id, change).await?;
        let read = self.drive.read_within(actor, move |view, scope| comments::comment(view, scope.tree, id, number));
        let record = read.await?.ok_or(Error::Refused(Refusal::NoSuchComment))?;
        let not_notified = self.notify(actor, &file, &record).await?;
        let author = actor.name_of(record.author).map(str::to_owned);
        Ok(SavedComment { comment: Comment { record, author }, not_notified })
    }

    /// Commits a change to a comment, and returns the comment's number.
    async fn change(&self, actor: &Actor, file: EntryId, change: CommentChange) -> Result<u64> {
        match self.drive.change(actor, TreeChange::Comment { file, change }).await? {
            Outcome::Commented { number } => Ok(number),
            outcome => Err(Error::unexpected(outcome).into()),
        }
    }

    async fn file_id(&self, actor: &Actor, at: At) -> Result<EntryId> {
        let record = self.drive.entry(actor, at).await?.record;
        if record.is_folder() {
            return Err(Error::Refused(Refusal::NotAFile).into());
        }
        Ok(record.id)
    }

    async fn file(&self, actor: &Actor, at: At) -> Result<File> {
        let id = self.file_id(actor, at).await?;
        let read = self.drive.read_within(actor, move |view, scope| {
            let Some(found) = query::find(view, scope.tree, &At::Entry(id))? else { return Ok(None) };
            // Each root costs several reads for each person whose access is checked, and most folders have no members.
            let mut roots = Vec::new();
            let mut members = BTreeSet::new();
            for entry in found.route.folders().iter().map(|folder| folder.id).chain([id]) {
                let records = query::members(view, scope.tree, entry)?;
                if !records.is_empty() {
                    roots.push(entry);
                }
                members.extend(records.into_iter().map(|(member, _)| member));
            }
            Ok(Some(File { id, name: found.name.name, roots, members }))
        });
        Ok(read.await?.ok_or(Error::Refused(Refusal::NoSuchEntry))?)
    }
}

/// Validates and normalizes a comment's text, and returns it as it is stored.
fn validate_text(text: &str) -> Result<String> {
    let text = text.trim().replace("\r\n", "\n");
    name::COMMENT.check(&text).map_err(Error::DriveText)?;
    if text.is_empty() {
        return Err(ShareError::Invalid(Reason::CommentEmpty.message("a comment must not be empty")));
    }
    if text.contains(|c: char| c.is_control() && c != '\n' && c != '\t') {
        return Err(ShareError::Invalid(
            Reason::CommentHasControlCharacter.message("a comment must not contain control characters"),
        ));
    }
    if mention_text::mentions(&text, |_| false).len() > MENTIONS_MAX {
        return Err(ShareError::Invalid(
            Reason::TooManyMentions { max: MENTIONS_MAX }.message("a comment can mention at most 20 people"),
        ));
    }
    Ok(text)
}

/// Returns the idempotency token of a post. The token covers the text, so that a different text is not mistaken for a
/// retry and dropped.
fn idempotency_token(request: Option<&str>, text: &str) -> [u8; 16] {
    let mut token = [0_u8; 16];
    match request {
        // A text has no NUL, so the two parts cannot be confused.
        Some(request) => token.copy_from_slice(&Sha256::digest(format!("{text}\0{request}").as_bytes())[..16]),
        None => fresh::fill(&mut token),
    }
    token
}

#[cfg(test)]
mod tests {
    use super::{MENTIONS_MAX, validate_text};

    #[test]
    fn a_text_is_trimmed_and_bounded() {
        assert_eq!(validate_text(" <b>a</b>\r\n\tb \n").unwrap(), "<b>a</b>\n\tb");
        let mentioning = |count: usize| (0..count).map(|user| format!("@u{user}")).collect::<Vec<_>>().join(" ");
        assert!(validate_text(&"옹".repeat(2_000)).is_ok() && validate_text(&mentioning(MENTIONS_MAX)).is_ok());
        let why = |text: &str| validate_text(text).unwrap_err().to_string();
        assert_eq!(why(" \n"), "a comment must not be empty");
        assert_eq!(why("a\u{1b}[2J"), "a comment must not contain control characters");
        assert_eq!(why(&"옹".repeat(2_001)), "a comment has at most 2000 characters");
        assert_eq!(why(&mentioning(MENTIONS_MAX + 1)), format!("a comment can mention at most {MENTIONS_MAX} people"));
    }
}
