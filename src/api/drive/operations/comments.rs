//! `/files/comments/*`: comments on a file, for its owner and the members who see it (docs/files/sharing.md).

use std::collections::BTreeSet;

use axum::Json;
use axum::extract::State;
use onggi_cluster::id::{EntryId, UserId};
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::comments::Mention;
use onggi_formats::reason::Reason;
use onggi_services::Error;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::comments::{Comment, SavedComment};
use onggi_services::drive::name;
use onggi_services::drive::shares::{FoundMention, MentionPosition};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::annotations::{Authors, PlacedEntryJson, author_of};
use crate::entry_json::Done;
use crate::error::{DriveError, Result};
use crate::operations::activity::parse_numbers;
use crate::request::{Document, EntryReference, OwnDrive, OwnOrSharedDrive, Root};
use crate::router::DriveApi;
use crate::text_form;

const PAGE_COMMENTS: usize = 100;
const PAGE_COMMENTS_MAX: usize = 200;

#[derive(Serialize, ToSchema)]
struct CommentJson {
    /// Identifies the comment among the comments of its file.
    comment: String,
    /// `null` if the user was deleted.
    author: Option<String>,
    /// Plain text, never markup.
    text: String,
    #[schema(format = DateTime)]
    created: String,
    #[schema(format = DateTime)]
    edited: Option<String>,
    may_edit: bool,
    may_delete: bool,
}

#[derive(Deserialize, ToSchema)]
pub struct ListComments {
    #[serde(flatten)]
    file: EntryReference,
    #[schema(default = json!(PAGE_COMMENTS))]
    limit: Option<usize>,
    cursor: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct CommentList {
    comments: Vec<CommentJson>,
    /// `null` on the last page.
    cursor: Option<String>,
}

/// List the comments of a file, oldest first
#[utoipa::path(
    post, path = "/files/comments/list", tag = "comments", operation_id = "list_comments", params(Root),
    request_body = ListComments,
    responses((status = 200, description = "A page.", body = CommentList)),
)]
pub async fn list(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<ListComments>,
) -> Result<Json<CommentList>> {
    // The cursor needs no seal: any number leads only to comments of the file.
    let after = arguments.cursor.as_deref().unwrap_or("0").parse::<u64>().map_err(|_| Error::CursorReset)?;
    let limit = arguments.limit.unwrap_or(PAGE_COMMENTS).clamp(1, PAGE_COMMENTS_MAX);
    let page = api.services().comments().list(&actor, arguments.file.at()?, after, limit).await?;
    let comments = page.comments.into_iter().map(|comment| CommentJson::new(&actor, comment)).collect();
    Ok(Json(CommentList { comments, cursor: page.next.map(|last| last.to_string()) }))
}

#[derive(Deserialize, ToSchema)]
pub struct AddComment {
    #[serde(flatten)]
    file: EntryReference,
    /// `@NAME` mentions a user.
    #[schema(max_length = 2000)]
    text: String,
    /// Any unique text. Repeated with the same `request_id` and `text`, the request returns the first comment.
    request_id: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct WrittenComment {
    #[serde(flatten)]
    comment: CommentJson,
    /// Mentioned names that were not notified, usually because no such user sees the file. The others get a mail, if
    /// the server sends mail and they want it.
    not_notified: Vec<String>,
}

/// Comment on a file
///
/// Viewers can comment, too.
#[utoipa::path(
    post, path = "/files/comments/add", tag = "comments", operation_id = "add_comment", params(Root),
    request_body = AddComment,
    responses((status = 200, description = "The comment.", body = WrittenComment)),
)]
pub async fn add(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<AddComment>,
) -> Result<Json<WrittenComment>> {
    let at = arguments.file.at()?;
    let request = arguments.request_id.as_deref().filter(|id| !id.is_empty());
    let written = api.services().comments().post(&actor, at, &arguments.text, request).await?;
    Ok(Json(WrittenComment::new(&actor, written)))
}

#[derive(Deserialize, ToSchema)]
pub struct EditComment {
    #[serde(flatten)]
    file: EntryReference,
    comment: String,
    #[schema(max_length = 2000)]
    text: String,
}

/// Edit a comment of your own
///
/// Nobody is notified of the same comment again.
#[utoipa::path(
    post, path = "/files/comments/edit", tag = "comments", operation_id = "edit_comment", params(Root),
    request_body = EditComment,
    responses((status = 200, description = "The comment.", body = WrittenComment)),
)]
pub async fn edit(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<EditComment>,
) -> Result<Json<WrittenComment>> {
    let at = arguments.file.at()?;
    let number = number_of(&arguments.comment)?;
    let written = api.services().comments().edit(&actor, at, number, &arguments.text).await?;
    Ok(Json(WrittenComment::new(&actor, written)))
}

#[derive(Deserialize, ToSchema)]
pub struct DeleteComment {
    #[serde(flatten)]
    file: EntryReference,
    comment: String,
}

/// Delete a comment permanently
///
/// Only its author and the owner of the file can.
#[utoipa::path(
    post, path = "/files/comments/delete", tag = "comments", operation_id = "delete_comment", params(Root),
    request_body = DeleteComment,
    responses((status = 200, description = "The comment was deleted.", body = Done)),
)]
pub async fn delete(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<DeleteComment>,
) -> Result<Json<Done>> {
    let at = arguments.file.at()?;
    let number = number_of(&arguments.comment)?;
    api.services().comments().delete(&actor, at, number).await?;
    Ok(Json(Done {}))
}

#[derive(Deserialize, ToSchema)]
pub struct SuggestMentions {
    #[serde(flatten)]
    file: EntryReference,
    /// The beginning of a name.
    query: String,
}

#[derive(Serialize, ToSchema)]
pub struct SuggestedMentions {
    users: Vec<String>,
}

/// Find users to mention
///
/// It returns up to twenty users who see the file and whose names begin like this. None are named if the setting
/// `drive.suggest_users` is off.
#[utoipa::path(
    post, path = "/files/comments/suggest", tag = "comments", operation_id = "suggest_mentions", params(Root),
    request_body = SuggestMentions,
    responses((status = 200, description = "Names of other users.", body = SuggestedMentions)),
)]
pub async fn suggest(
    State(api): State<DriveApi>,
    OwnOrSharedDrive(actor): OwnOrSharedDrive,
    Document(arguments): Document<SuggestMentions>,
) -> Result<Json<SuggestedMentions>> {
    if arguments.query.is_empty() {
        return Err(DriveError::invalid(Reason::NamePrefixEmpty.message("`query` must have the beginning of a name")));
    }
    name::QUERY.check(&arguments.query).map_err(Error::DriveText)?;
    let at = arguments.file.at()?;
    if !api.suggests_users() {
        return Ok(Json(SuggestedMentions { users: Vec::new() }));
    }
    let users = api.services().comments().suggest(&actor, at, &arguments.query).await?;
    Ok(Json(SuggestedMentions { users }))
}

#[derive(Deserialize, ToSchema)]
pub struct ListMentions {
    #[schema(default = json!(PAGE_COMMENTS))]
    limit: Option<usize>,
    cursor: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct MentionList {
    mentions: Vec<MentionJson>,
    /// `null` on the last page. Earlier pages may be empty.
    cursor: Option<String>,
}

#[derive(Serialize, ToSchema)]
struct MentionJson {
    #[serde(flatten)]
    file: PlacedEntryJson,
    comment: String,
    /// The author of the comment. `null` if the user was deleted.
    author: Option<String>,
    text: String,
    /// When the comment was posted.
    #[schema(format = DateTime)]
    time: String,
}

/// List the comments that mention you, newest first
///
/// Only comments on files that you can still see are listed.
#[utoipa::path(
    post, path = "/files/comments/mentions", tag = "comments", operation_id = "list_mentions",
    request_body = ListMentions,
    responses((status = 200, description = "A page.", body = MentionList)),
)]
pub async fn mentions(
    State(api): State<DriveApi>,
    OwnDrive(actor): OwnDrive,
    Document(arguments): Document<ListMentions>,
) -> Result<Json<MentionList>> {
    // The cursor needs no seal: any numbers lead only to the caller's own mentions.
    let numbers = arguments.cursor.as_deref().map(parse_numbers::<4>).transpose()?;
    let after = numbers.map(|[time_ms, owner, file, number]| MentionPosition {
        owner: UserId(owner),
        mention: Mention { time_ms, file: EntryId(file), number },
    });
    let limit = arguments.limit.unwrap_or(PAGE_COMMENTS).clamp(1, PAGE_COMMENTS_MAX);
    let (found, next) = api.shares().mentions(&actor, after, limit).await?;
    let mut users = BTreeSet::new();
    for FoundMention { file, comment } in &found {
        users.insert(comment.author);
        users.extend(author_of(&file.entry.record));
    }
    let authors = Authors::read(&api, &actor, users).await?;
    let mention_json = |FoundMention { file, comment }| MentionJson {
        file: authors.placed_json(file),
        comment: comment.number.to_string(),
        author: authors.name(comment.author).map(str::to_owned),
        time: text_form::time(comment.created_ms),
        text: comment.text,
    };
    let cursor = next.map(|MentionPosition { owner, mention }| {
        format!("{}-{}-{}-{}", mention.time_ms, owner.0, mention.file.0, mention.number)
    });
    Ok(Json(MentionList { mentions: found.into_iter().map(mention_json).collect(), cursor }))
}

fn number_of(comment: &str) -> Result<u64> {
    comment.parse::<u64>().map_err(|_| DriveError::from(Error::Refused(Refusal::NoSuchComment)))
}

impl CommentJson {
    fn new(actor: &Actor, Comment { record, author }: Comment) -> Self {
        let is_own = record.author == actor.user();
        Self {
            comment: record.number.to_string(),
            author,
            created: text_form::time(record.created_ms),
            edited: record.edited_ms.map(text_form::time),
            text: record.text,
            may_edit: is_own,
            may_delete: is_own || actor.member.as_ref().is_none_or(|member| member.is_manager),
        }
    }
}

impl WrittenComment {
    fn new(actor: &Actor, SavedComment { comment, not_notified }: SavedComment) -> Self {
        Self { comment: CommentJson::new(actor, comment), not_notified }
    }
}
