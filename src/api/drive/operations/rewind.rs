//! Rewind: restores a folder as it was at an earlier time.

use axum::Json;
use axum::extract::State;
use onggi_cluster::id::EntryId;
use onggi_cluster::metadata::tree::DeviceDeletes;
use onggi_cluster::metadata::tree::command::{At, RewindCursor, RewindStage};
use onggi_formats::reason::Reason;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::entry_json::Done;
use crate::error::{DriveError, Result};
use crate::request::{Document, EntryReference, ManagedDrive, ManagedDriveNoAppPassword, SpaceRoot};
use crate::router::DriveApi;
use crate::text_form;
use onggi_services::drive::rewind::RewindPosition;

/// Without `path` and `id`, the whole drive.
#[derive(Deserialize, ToSchema)]
pub struct Rewind {
    #[serde(flatten)]
    folder: EntryReference,
    #[schema(example = "2026-11-22T20:00:00Z")]
    to: String,
    /// Only count the changes.
    #[serde(default)]
    preview: bool,
    /// From the previous response.
    cursor: Option<String>,
}

/// The counts of this call. Add up those of all calls for one rewind.
#[derive(Serialize, ToSchema)]
pub struct Rewound {
    /// Entries restored from the trash, including everything below them.
    restored: u64,
    /// Entries moved back to their old path; a folder counts as one.
    moved: u64,
    /// Newer entries moved to the trash, including everything below them.
    removed: u64,
    /// Files that get their old contents.
    reset: u64,
    /// Entries that cannot be restored, because they, their old contents or their old folder were deleted permanently.
    lost: u64,
    /// There is more to do: call again with this cursor. `null` if the rewind is complete.
    cursor: Option<String>,
}

/// Restore a folder as it was at an earlier time
///
/// Nothing is lost: newer entries go to the trash, newer contents become revisions, and a rewind can be undone by
/// another one.
#[utoipa::path(
    post, path = "/files/rewind", tag = "trash", params(SpaceRoot), request_body = Rewind,
    responses((status = 200, description = "What was changed, or would be for `preview`.", body = Rewound)),
)]
pub async fn rewind(
    State(api): State<DriveApi>,
    ManagedDrive(actor): ManagedDrive,
    Document(arguments): Document<Rewind>,
) -> Result<Json<Rewound>> {
    let folder = match &arguments.folder {
        EntryReference { path: None, id: None } => At::Entry(EntryId::ROOT),
        reference => reference.at()?,
    };
    let to_ms = text_form::parse_time(&arguments.to).ok_or_else(|| {
        DriveError::invalid(
            Reason::InvalidRewindTime { example: "2026-11-22T20:00:00Z" }
                .message("`to` must be a time like 2026-11-22T20:00:00Z"),
        )
    })?;
    let from = match arguments.cursor.as_deref() {
        Some(cursor) => {
            parse_cursor(cursor).ok_or_else(|| DriveError::invalid("`cursor` is not valid for a rewind"))?
        }
        None => RewindPosition::default(),
    };
    let progress = if arguments.preview {
        api.drive().preview_rewind(&actor, folder, to_ms, from).await?
    } else {
        api.drive().rewind(&actor, folder, to_ms, from).await?
    };
    let counts = progress.counts;
    Ok(Json(Rewound {
        restored: counts.restored,
        moved: counts.moved,
        removed: counts.removed,
        reset: counts.reset,
        lost: counts.lost,
        cursor: progress.next.map(format_cursor),
    }))
}

/// Encodes a position as a cursor. It is not sealed, because it applies only to the caller's own tree, and any position
/// leads to the same result.
fn format_cursor(position: RewindPosition) -> String {
    let (stage, at, until) = match position.cursor {
        None => (0, 0, 0),
        Some(RewindCursor { stage, at, until }) => (stage_number(stage), at, until),
    };
    let RewindPosition { passes, has_changed, leaving, .. } = position;
    format!("{passes}-{}-{leaving}-{stage}-{at}-{until}", u8::from(has_changed))
}

fn parse_cursor(text: &str) -> Option<RewindPosition> {
    let mut numbers = text.split('-').map(|part| part.parse::<u64>().ok());
    let mut next = || numbers.next().flatten();
    let passes = next()?;
    let has_changed = next()? > 0;
    let leaving = next()?;
    let stage = next()?;
    let at = next()?;
    let until = next()?;
    let cursor = match stage {
        0 => None,
        stage => {
            Some(RewindCursor { stage: STAGES.into_iter().find(|known| stage_number(*known) == stage)?, at, until })
        }
    };
    Some(RewindPosition { passes: u32::try_from(passes).ok()?, has_changed, cursor, leaving })
}

const STAGES: [RewindStage; 4] =
    [RewindStage::Trash, RewindStage::Places, RewindStage::Arrivals, RewindStage::Contents];

fn stage_number(stage: RewindStage) -> u64 {
    match stage {
        RewindStage::Trash => 1,
        RewindStage::Places => 2,
        RewindStage::Arrivals => 3,
        RewindStage::Contents => 4,
    }
}

// Mass deletion: a device that deleted most of a drive is held until the owner allows its deletions or undoes them.

/// A device whose deletions are refused (409 `mass_delete_held`).
#[derive(Serialize, ToSchema)]
pub struct HeldDevice {
    device: String,
    #[schema(format = DateTime)]
    since: String,
    /// Its deletions within a minute, including the one that was refused.
    deletes: u64,
    /// The deleted entries, including everything below them.
    entries: u64,
    /// The entries that the drive had before.
    of_entries: u64,
}

impl From<DeviceDeletes> for HeldDevice {
    fn from(deletes: DeviceDeletes) -> Self {
        Self {
            device: deletes.device,
            since: text_form::time(deletes.held_ms.unwrap_or(deletes.since_ms)),
            deletes: deletes.deletes,
            entries: deletes.entries,
            of_entries: deletes.of_entries,
        }
    }
}

#[derive(Deserialize, ToSchema)]
pub struct OfDevice {
    device: String,
}

/// Allow a held device to delete
///
/// Its deletions are not counted for an hour. App passwords are not accepted, because a program could release itself.
#[utoipa::path(
    post, path = "/files/mass_delete/allow", tag = "trash", params(SpaceRoot), request_body = OfDevice,
    responses((status = 200, description = "The device may delete.", body = Done)),
)]
pub async fn allow(
    State(api): State<DriveApi>,
    ManagedDriveNoAppPassword(actor, _): ManagedDriveNoAppPassword,
    Document(arguments): Document<OfDevice>,
) -> Result<Json<Done>> {
    api.drive().allow_deletes(&actor, arguments.device).await?;
    Ok(Json(Done {}))
}

#[derive(Serialize, ToSchema)]
pub struct Undone {
    /// The entries that this call restored.
    entries: u64,
    /// Whether there are more to restore: call again.
    has_more: bool,
}

/// Undo the deletions of a held device
///
/// Restores everything that the device has deleted since the mass deletion began, and then releases the device. App
/// passwords are not accepted.
#[utoipa::path(
    post, path = "/files/mass_delete/undo", tag = "trash", params(SpaceRoot), request_body = OfDevice,
    responses((status = 200, description = "What was restored.", body = Undone)),
)]
pub async fn undo(
    State(api): State<DriveApi>,
    ManagedDriveNoAppPassword(actor, _): ManagedDriveNoAppPassword,
    Document(arguments): Document<OfDevice>,
) -> Result<Json<Undone>> {
    let progress = api.drive().undo_deletes(&actor, arguments.device).await?;
    Ok(Json(Undone { entries: progress.entries, has_more: progress.has_more }))
}

#[cfg(test)]
mod tests {
    use onggi_cluster::metadata::tree::command::RewindCursor;

    use crate::operations::rewind::{STAGES, format_cursor, parse_cursor};
    use onggi_services::drive::rewind::RewindPosition;

    #[test]
    fn a_cursor_is_read_back() {
        let cursor = STAGES.map(|stage| Some(RewindCursor { stage, at: 300, until: u64::MAX }));
        for cursor in cursor.into_iter().chain([None]) {
            let position = RewindPosition { passes: 2, has_changed: true, cursor, leaving: 7 };
            assert_eq!(parse_cursor(&format_cursor(position)), Some(position));
        }
        for bad in ["", "x", "1-1-0-5-0-0", "1-1-0-1-0", "99999999999-1-0-1-0-0", "-1-1-0-1-0-0"] {
            assert_eq!(parse_cursor(bad), None, "{bad}");
        }
    }
}
