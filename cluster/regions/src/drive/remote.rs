//! The drive that a user of this cluster has in another region.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use onggi_cluster::client::{MetadataClient, Route};
use onggi_cluster::data::{ContentStream, DataClient};
use onggi_cluster::{Error, ErrorKind, Result};
use onggi_metadata::account::{self, UserRecord};
use onggi_metadata::id::{ClusterId, EntryId, UserId};
use onggi_metadata::region;
use onggi_metadata::tree::twins::MarkRecord;
use onggi_metadata::view::MetadataView;
use onggi_types::format::Record;

use crate::drive::local::{LocalDrive, Partner, find_drive};
use crate::drive::{DriveAccess, NameRules};
use crate::link::{CallPermits, RegionBody, RegionCall, RegionLink, RegionMethod};
use crate::message::{
    ChangeDrive, DriveChange, DriveChangeResults, DriveChanged, DriveList, DriveQuery, DriveSnapshot, DriveUpload,
    DriveUser, ListDrives, LookAtDrive, MarkDrive, OpenDriveUpload, PutDrivePiece, ReadDrive, UploadSource,
};

/// Maximum size of one answer. Several answers at once compensate for a long round trip.
pub const READ_BYTES_MAX: u64 = 2 << 20;

const READS_AT_ONCE: usize = 4;

/// A user's drive in another region. Cheap to clone.
#[derive(Clone)]
pub struct RemoteDrive {
    pub link: Arc<dyn RegionLink>,
    pub permits: Arc<CallPermits>,
    pub region: String,
    pub user: DriveUser,
}

impl RemoteDrive {
    async fn request<R: Record>(
        &self,
        method: RegionMethod,
        message: &impl Record,
        body: Option<RegionBody>,
    ) -> Result<R> {
        Ok(R::from_bytes(&self.call(method, message, body).await?)?)
    }

    fn call(
        &self,
        method: RegionMethod,
        message: &impl Record,
        body: Option<RegionBody>,
    ) -> BoxFuture<'static, Result<Bytes>> {
        self.link.call(&self.region, RegionCall { method, head: message.to_bytes(), body })
    }
}

impl DriveAccess for RemoteDrive {
    fn query(&self, query: DriveQuery) -> BoxFuture<'_, Result<DriveSnapshot>> {
        let query = LookAtDrive { user: self.user.clone(), query };
        Box::pin(async move { self.request(RegionMethod::LookAtDrive, &query, None).await })
    }

    fn leave_mark(&self, home_created_ms: u64, mark: u64) -> BoxFuture<'_, Result<MarkRecord>> {
        let mark = MarkDrive { user: self.user.clone(), home_created_ms, mark };
        Box::pin(async move { self.request(RegionMethod::MarkDrive, &mark, None).await })
    }

    fn change(&self, changes: Vec<DriveChange>) -> BoxFuture<'_, Result<Vec<DriveChanged>>> {
        Box::pin(async move {
            let change = ChangeDrive { user: self.user.clone(), changes };
            let answer: DriveChangeResults = self.request(RegionMethod::ChangeDrive, &change, None).await?;
            Ok(answer.results)
        })
    }

    fn open_upload(&self, source: UploadSource) -> BoxFuture<'_, Result<DriveUpload>> {
        let open = OpenDriveUpload { user: self.user.clone(), source };
        Box::pin(async move { self.request(RegionMethod::OpenDriveUpload, &open, None).await })
    }

    fn put_piece(&self, upload: DriveUpload, bytes: u64, pieces: ContentStream) -> BoxFuture<'_, Result<DriveUpload>> {
        let put = PutDrivePiece { user: self.user.clone(), upload: upload.upload, offset: upload.received, bytes };
        let body = RegionBody { bytes, pieces };
        Box::pin(async move { self.request(RegionMethod::PutDrivePiece, &put, Some(body)).await })
    }

    fn read(&self, entry: EntryId, rev: u64, range: Range<u64>) -> BoxFuture<'_, Result<ContentStream>> {
        let drive = self.clone();
        let end = range.end;
        let firsts = stream::iter(range.step_by(READ_BYTES_MAX as usize));
        let reads = firsts.map(move |first| {
            let drive = drive.clone();
            let end = end.min(first + READ_BYTES_MAX);
            async move {
                // The semaphore is never closed.
                let _permit = drive.permits.reads.acquire().await;
                let read = ReadDrive { user: drive.user.clone(), entry, rev, first, end };
                drive.call(RegionMethod::ReadDrive, &read, None).await
            }
        });
        Box::pin(std::future::ready(Ok(reads.buffered(READS_AT_ONCE).boxed())))
    }
}

// Lets another region access the drives of its own users in this cluster.
// Invariant: a region can only access the drives of users who came from it.

/// Users whose drives are looked up for one answer.
const USERS_MAX: u64 = 512;

const LOOKED_UP_AT_ONCE: usize = 16;

/// Maximum number of entries, places and folders in one request. It is more than any home region asks for.
const QUERY_ITEMS_MAX: usize = 1_000;

/// Serves the calls with which another region accesses the drives of its users. Cheap to clone.
#[derive(Clone)]
pub struct DriveReceiver {
    metadata: MetadataClient,
    data: DataClient,
    names: NameRules,
}

impl DriveReceiver {
    pub fn new(metadata: MetadataClient, data: DataClient, names: NameRules) -> Self {
        Self { metadata, data, names }
    }

    /// Lists the drives of the region's users with their sequence numbers. Drives that were never used are omitted.
    pub async fn list(&self, region: &str, list: ListDrives) -> Result<DriveList> {
        let home = self.home(region).await?;
        let numbers = list.first..=list.last.min(list.first.saturating_add(USERS_MAX - 1));
        let read = move |view: &dyn MetadataView| {
            let mirrored = region::query::mirrored_users(view, &home, numbers.clone())?;
            let user = |(number, record): (UserId, _)| Ok(Some(number).zip(local_user(view, &record)?));
            mirrored.into_iter().filter_map(|mirrored| user(mirrored).transpose()).collect::<Result<Vec<_>>>()
        };
        let users = self.metadata.read(Route::System, read).await?;
        let seqs = stream::iter(users).map(|(number, user)| async move {
            let found =
                self.metadata.read(Route::Owner(user.id.owner_key()), move |view| find_drive(view, &user)).await?;
            Ok::<_, Error>(found.map(|(_, seq)| (number, seq)))
        });
        let drives: Vec<Option<(UserId, u64)>> = seqs.buffered(LOOKED_UP_AT_ONCE).try_collect().await?;
        Ok(DriveList { drives: drives.into_iter().flatten().collect() })
    }

    pub async fn query(&self, region: &str, query: LookAtDrive) -> Result<DriveSnapshot> {
        let LookAtDrive { user, query } = query;
        if query.entries.len() + query.places.len() + query.folders.len() > QUERY_ITEMS_MAX {
            return Err(Error::new(ErrorKind::Conflict, "the request asks for more than fits into one answer"));
        }
        self.drive(region, &user).await?.query(query).await
    }

    pub async fn mark(&self, region: &str, mark: MarkDrive) -> Result<MarkRecord> {
        self.drive(region, &mark.user).await?.leave_mark(mark.home_created_ms, mark.mark).await
    }

    pub async fn change(&self, region: &str, change: ChangeDrive) -> Result<DriveChangeResults> {
        Ok(DriveChangeResults { results: self.drive(region, &change.user).await?.change(change.changes).await? })
    }

    pub async fn open_upload(&self, region: &str, open: OpenDriveUpload) -> Result<DriveUpload> {
        self.drive(region, &open.user).await?.open_upload(open.source).await
    }

    pub async fn put_piece(&self, region: &str, put: PutDrivePiece, body: ContentStream) -> Result<DriveUpload> {
        let upload = DriveUpload::new(put.upload, put.offset);
        self.drive(region, &put.user).await?.put_piece(upload, put.bytes, body).await
    }

    pub async fn read(&self, region: &str, read: ReadDrive) -> Result<Bytes> {
        if read.end.saturating_sub(read.first) > READ_BYTES_MAX {
            return Err(Error::new(ErrorKind::Conflict, "the request asks for more than fits into one answer"));
        }
        let drive = self.drive(region, &read.user).await?;
        let mut pieces = drive.read(read.entry, read.rev, read.first..read.end).await?;
        let mut bytes = BytesMut::new();
        while let Some(piece) = pieces.try_next().await? {
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes.freeze())
    }

    /// Opens the drive of a user whose home is the calling region.
    async fn drive(&self, region: &str, user: &DriveUser) -> Result<LocalDrive> {
        let cluster = self.home(region).await?;
        let number = user.number;
        let read = move |view: &dyn MetadataView| {
            let mirrored = region::query::mirrored_users(view, &cluster, number.0..=number.0)?.pop();
            mirrored.map_or(Ok(None), |(_, record)| local_user(view, &record))
        };
        let found = self.metadata.read(Route::System, read).await?.filter(|found| found.name == user.name);
        let found = found.ok_or_else(|| Error::new(ErrorKind::NotFound, "the user does not exist in this region"))?;
        let partner = Partner { region: region.to_owned(), cluster };
        LocalDrive::open(self.metadata.clone(), self.data.clone(), found, partner, self.names).await
    }

    async fn home(&self, region: &str) -> Result<ClusterId> {
        let name = region.to_owned();
        let home = self.metadata.read(Route::System, move |view| region::query::accepted_home(view, &name)).await?;
        let home = home.ok_or_else(|| Error::new(ErrorKind::Conflict, "accounts of this region are not accepted"))?;
        Ok(home.0.region.cluster)
    }
}

/// Returns the local record of a mirrored user, or `None` if the user was deleted here.
fn local_user(
    view: &dyn MetadataView,
    mirrored: &onggi_metadata::region::MirroredUserRecord,
) -> Result<Option<UserRecord>> {
    account::query::user(view, mirrored.user)
}
