//! Nextcloud's uploads in chunks: MKCOL makes a transfer, each PUT adds a chunk, MOVE of `.file` ends it.
//! A transfer is an upload session, whose id is made from its name. Chunks are in place as they arrive, so nothing is
//! assembled at the end.

use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use onggi_cluster::id::UploadId;
use onggi_cluster::metadata::outcome::Refusal;
use onggi_cluster::metadata::tree::SessionKind;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep};

use crate::files::compat::webdav::{Asked, not_allowed, precondition_failed, properties, upload};
use crate::files::error::{DriveError, Result};
use crate::files::request;
use crate::services::Error;
use crate::services::drive::new_file::FileClaims;
use crate::services::drive::session::{NewSession, Piece, Session};
use crate::services::drive::session_details::SessionDetails;

/// How long a chunk waits for those before it, which some clients send at the same time.
const TURN_TIME_MAX: Duration = Duration::from_secs(45);
const TURN_POLL: Duration = Duration::from_millis(100);

/// Where a chunk belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    Offset(u64),
    /// From 1.
    Number(u64),
}

pub async fn answer(asked: &Asked<'_>, transfer: &str, file: Option<&str>, body: Body) -> Result<Response> {
    let mut id = UploadId([0; 16]);
    id.0.copy_from_slice(&Sha256::digest(format!("transfer {transfer}"))[..16]);
    match (asked.head.method.as_str(), file) {
        ("MKCOL", None) => {
            begin(asked, id, total_bytes(asked)?).await?;
            Ok(StatusCode::CREATED.into_response())
        }
        // The names of chunks are not kept, so a client that comes back finds none, and begins again.
        ("PROPFIND", None) => {
            asked.drive.session(&asked.actor, id).await?;
            Ok(properties::empty_folder(asked.head.uri.path()))
        }
        ("DELETE", None) => {
            asked.drive.abort_session(&asked.actor, id).await?;
            Ok(StatusCode::NO_CONTENT.into_response())
        }
        ("PUT", Some(name)) => put(asked, id, Position::of(name, asked.header("oc-chunk-offset"))?, body).await,
        ("MOVE", Some(".file")) => finish(asked, id).await,
        _ => Err(not_allowed("a transfer takes MKCOL, PUT of chunks, MOVE of .file, and DELETE")),
    }
}

fn total_bytes(asked: &Asked<'_>) -> Result<Option<u64>> {
    let total = asked.header("oc-total-length").map(str::parse).transpose();
    total.map_err(|_| DriveError::invalid("OC-Total-Length must be a number"))
}

/// Drops what an earlier transfer of this name has left.
async fn begin(asked: &Asked<'_>, id: UploadId, bytes: Option<u64>) -> Result<()> {
    match asked.drive.abort_session(&asked.actor, id).await {
        Ok(()) | Err(Error::Refused(Refusal::NoSuchSession)) => {}
        Err(error) => return Err(error.into()),
    }
    let new = NewSession { details: SessionDetails::default(), kind: SessionKind::Sequential, bytes };
    Ok(asked.drive.create_session_as(&asked.actor, id, new).await.map(drop)?)
}

impl Position {
    /// Desktop clients send the offset in a header, rclone names a chunk `FIRST-LAST`, and others count from 1.
    fn of(name: &str, offset: Option<&str>) -> Result<Self> {
        let position = match offset.or_else(|| name.split_once('-').map(|(first, _)| first)) {
            Some(offset) => offset.parse().ok().map(Self::Offset),
            None => name.parse().ok().filter(|number| *number > 0).map(Self::Number),
        };
        position.ok_or_else(|| DriveError::invalid("a chunk is named by its number from 1, or has OC-Chunk-Offset"))
    }

    /// Returns `None` while chunks before it are missing.
    fn offset(self, session: &Session, bytes: u64) -> Result<Option<u64>> {
        let (received, next) = (session.record.received, u64::from(session.record.parts) + 1);
        match self {
            Self::Offset(offset) => Ok((offset <= received).then_some(offset)),
            Self::Number(number) if number >= next => Ok((number == next).then_some(received)),
            // The client did not get the answer to its last chunk.
            Self::Number(number) if number + 1 == next && bytes <= received => Ok(Some(received - bytes)),
            Self::Number(_) => Err(DriveError::conflict("incorrect_offset", "this chunk is stored already")),
        }
    }
}

async fn put(asked: &Asked<'_>, id: UploadId, position: Position, body: Body) -> Result<Response> {
    let (drive, actor) = (asked.drive, &asked.actor);
    let bytes = request::content_length(&asked.head.headers).filter(|bytes| *bytes > 0);
    let bytes =
        bytes.ok_or_else(|| DriveError::new(StatusCode::LENGTH_REQUIRED, "invalid", "a chunk needs a length"))?;
    let mut session = drive.session(actor, id).await?;
    // Desktop clients begin again without MKCOL. From others it may be a retry, which must not drop later chunks.
    let may_begin_again =
        session.record.parts == 1 || session.record.parts > 1 && asked.header("oc-chunk-offset").is_some();
    if matches!(position, Position::Offset(0) | Position::Number(1)) && may_begin_again {
        begin(asked, id, session.record.bytes).await?;
        session = drive.session(actor, id).await?;
    }
    let end = Instant::now() + TURN_TIME_MAX;
    let offset = loop {
        match position.offset(&session, bytes)? {
            Some(offset) => break offset,
            None if Instant::now() < end => sleep(TURN_POLL).await,
            None => return Err(DriveError::conflict("incorrect_offset", "the chunks before this one did not arrive")),
        }
        session = drive.session(actor, id).await?;
    };
    let piece = Piece { whole: true, ..Piece::new(offset, Some(bytes), request::pieces(body)) };
    match drive.append(actor, &session, piece).await?.broke_off {
        None => Ok(StatusCode::CREATED.into_response()),
        Some(error) => Err(error.into()),
    }
}

async fn finish(asked: &Asked<'_>, id: UploadId) -> Result<Response> {
    let (path, session) = (asked.destination()?, asked.drive.session(&asked.actor, id).await?);
    if let Some(finished) = session.finished() {
        return upload::stored(asked, Ok(finished), true);
    }
    let standing = asked.entry(&path).await?;
    // The conditions are about the destination.
    asked.check_tags(standing.as_ref())?;
    asked.check_locks(&path, &[(&path, upload::touch(standing.as_ref()))]).await?;
    let must_be_new = asked.header("overwrite").is_some_and(|overwrite| overwrite.eq_ignore_ascii_case("F"));
    if must_be_new && standing.is_some() {
        return Err(precondition_failed("the destination exists"));
    }
    let target = upload::target(asked, path, standing.as_ref(), (asked.names_a_state(), must_be_new)).await?;
    let bytes = total_bytes(asked)?.or(session.record.bytes);
    let claims = FileClaims { bytes, md5: upload::checksum(asked, "MD5")?, content_hash: None };
    upload::stored(
        asked,
        asked.drive.finish_session(&asked.actor, &session, &target, &claims).await,
        standing.is_none(),
    )
}
