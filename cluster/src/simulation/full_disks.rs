//! All disks are filled with objects of every size, and a third of them is deleted at random (docs/internals/space.md).
//! Invariant: most of that space can be written again in time, and the other objects keep their bytes.

use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt as _;
use onggi_storage_engine::env::simulated_disk::Crash;
use tokio::time::sleep;

use super::bodies;
use super::failing_disks::{any_up, until_any_may_fail};
use super::node::{CHUNK_BYTES, RESERVE};
use super::world::{World, root_change};
use crate::cluster::Cluster;
use crate::error::{ErrorKind, Result};
use crate::id::{BucketId, UserId};
use crate::metadata::object::Content;
use crate::metadata::object::command::{DeleteObject, PutObject, VersionSelector, WriteCondition};
use crate::metadata::outcome::Outcome;
use crate::metadata::owner_change::OwnerChange;
use crate::testing::put_object;

const SPACE_BYTES: u64 = 6 << 20;
const SIZES: [u32; 5] = [400, 9_000, 30_000, CHUNK_BYTES, 3 * CHUNK_BYTES];
/// This many refusals in a row mean that the whole store is full, and not only one of its disks.
const REFUSALS: usize = 10;
const RETURNS_WITHIN: Duration = Duration::from_secs(120);
const RETURNED_PERCENT: u64 = 80;

struct Stored {
    number: u64,
    bytes: u64,
    content: Content,
}

struct Store<'a> {
    world: &'a World,
    bucket: BucketId,
    objects: Vec<Stored>,
    next: u64,
}

pub async fn fill_and_delete(world: &World) {
    until_any_may_fail(world).await;
    let created = any(world).metadata().create_bucket(UserId::ROOT, "full".to_owned(), String::new()).await;
    let Ok(Outcome::BucketCreated { bucket }) = created else { panic!("{created:?}") };
    world.nodes().values().for_each(|node| node.leave_space(Some(RESERVE.store_bytes + SPACE_BYTES)));
    let mut store = Store { world, bucket, objects: Vec::new(), next: 0 };
    let full = store.fill().await;
    assert!(full > SPACE_BYTES / 2, "full after {full} bytes");

    let deleted = store.delete_a_third().await;
    let end = world.elapsed() + RETURNS_WITHIN;
    sleep(Duration::from_millis(world.random_in(0..4000))).await;
    // A node that crashes must not forget what was deleted.
    let crashed = any_up(world);
    world.end(crashed, Crash::ALL[world.random_in(0..Crash::ALL.len() as u64) as usize]);
    world.start(crashed);
    world.wait_until_up(crashed).await;
    let mut rewritten_bytes = 0;
    while 100 * rewritten_bytes < RETURNED_PERCENT * deleted {
        assert!(
            world.elapsed() < end,
            "{deleted} of {full} bytes were deleted, and only {rewritten_bytes} could be written again"
        );
        rewritten_bytes += store.fill().await;
    }
    world.note(|| format!("{deleted} of {full} bytes were deleted, and {rewritten_bytes} written again"));
    store.check_bytes().await;
}

fn any(world: &World) -> Cluster {
    let mut up = world.up();
    up.swap_remove(world.random_in(0..up.len() as u64) as usize).1.cluster
}

fn body(number: u64, bytes: u64) -> Bytes {
    bodies::incompressible(number, bytes as usize).into()
}

impl Store<'_> {
    /// Writes objects until the store is full. Returns the number of bytes that were accepted.
    async fn fill(&mut self) -> u64 {
        let mut accepted_bytes = 0;
        let mut refusals = 0;
        while refusals < REFUSALS {
            let bytes = SIZES[self.world.random_in(0..SIZES.len() as u64) as usize].into();
            match self.put(bytes).await {
                Ok(()) => (accepted_bytes, refusals) = (accepted_bytes + bytes, 0),
                Err(error) => {
                    assert_ne!(error.kind(), ErrorKind::Corrupt, "{error}");
                    refusals += 1;
                    sleep(Duration::from_millis(300)).await;
                }
            }
        }
        accepted_bytes
    }

    async fn put(&mut self, bytes: u64) -> Result<()> {
        self.next += 1;
        let cluster = any(self.world);
        let number = self.next;
        let mut writer = cluster.data().blob_writer(UserId::ROOT.owner_key(), false);
        writer.push(body(number, bytes)).await?;
        let content = writer.finish().await?;
        let put = PutObject { content: content.clone(), ..put_object(self.bucket, &number.to_string()) };
        let outcome = cluster.metadata().commit(root_change(OwnerChange::put_object(put))).await?;
        assert!(matches!(outcome, Outcome::ObjectWritten(_)), "{outcome:?}");
        self.objects.push(Stored { number, bytes, content: content.content });
        Ok(())
    }

    /// Deletes about a third of the objects at random. Returns the number of bytes that were deleted.
    async fn delete_a_third(&mut self) -> u64 {
        let third: Vec<Stored> = self.objects.extract_if(.., |_| self.world.random_in(0..3) == 0).collect();
        let delete = |stored: &Stored| DeleteObject {
            key: stored.number.to_string(),
            version: VersionSelector::Latest,
            condition: WriteCondition::None,
            random: 0,
        };
        let deletes = third.iter().map(delete).collect();
        let change = OwnerChange::DeleteObjects { bucket: self.bucket, deletes, bypass_governance: false };
        let outcome = any(self.world).metadata().commit(root_change(change)).await.expect("a full store takes deletes");
        assert!(matches!(&outcome, Outcome::ObjectsDeleted(all) if all.iter().all(|one| one.is_ok())), "{outcome:?}");
        third.iter().map(|stored| stored.bytes).sum()
    }

    async fn check_bytes(&self) {
        let cluster = any(self.world);
        for Stored { number, bytes, content } in &self.objects {
            let read: Result<Vec<Bytes>> = cluster.data().read(content, *bytes, 0..*bytes).try_collect().await;
            assert!(read.expect("reads").concat() == body(*number, *bytes), "object {number} has other bytes");
        }
    }
}
