//! The layout of every type that derives `Field` or `Record`, with samples that are made from its declaration.

use bytes::Bytes;
use expect_test::expect_file;

use crate::command::{Change, Command};
use crate::field::{Decoder, Encoder, Field, Level, Record};
use crate::id::{BlobId, NodeId, OwnerKey, RequestId, VolumeId};
use crate::membership::partition_map::PartitionMap;
use crate::membership::{GroupRecord, NodeRecord};
use crate::notification::EventRequest;
use crate::object::Compression;
use crate::object::command::NewContent;
use crate::object::lock::ObjectLock;

macro_rules! in_own_tests {
    ($($code:tt)*) => { $($code)* };
}

pub(crate) use in_own_tests;

pub(crate) trait Sample: Clone {
    /// Returns values that together have every variant of every enum inside the type.
    fn samples() -> Vec<Self>;
}

/// One line of the layout: a struct, a variant or a record.
pub(crate) struct Layout {
    pub(crate) name: &'static str,
    /// Checks that the samples can be read again, and returns the bytes of the first one.
    pub(crate) check: fn() -> String,
}

inventory::collect!(Layout);

impl Layout {
    pub(crate) fn describe_field<F: Field>(samples: &[F]) -> String {
        let encode = |value: &F| {
            let mut encoder = Encoder::at(Level::NEWEST);
            value.write(&mut encoder);
            encoder.finish()
        };
        for bytes in samples.iter().map(encode) {
            let mut decoder = Decoder::new(&bytes);
            assert_eq!(encode(&F::read(&mut decoder).unwrap()), bytes);
            decoder.finish().unwrap();
        }
        hex(&encode(&samples[0]))
    }

    /// Describes a record by its bytes at each format level at which they change.
    pub(crate) fn describe_record<R: Record>(samples: &[R]) -> String {
        let at = |level: Level| {
            for bytes in samples.iter().map(|value| value.to_bytes_at(level)) {
                assert_eq!(R::from_bytes(&bytes).unwrap().to_bytes_at(level), bytes, "{}", R::NAME);
            }
            hex(&samples[0].to_bytes_at(level))
        };
        let mut forms: Vec<String> = (Level::FIRST.0..=Level::NEWEST.0).map(Level).map(at).collect();
        forms.dedup();
        forms.join(" ")
    }
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn layouts_change_only_on_purpose() {
    let line = |layout: &Layout| format!("{}: {}\n", layout.name, (layout.check)());
    let mut lines: Vec<String> = inventory::iter::<Layout>.into_iter().map(line).collect();
    lines.sort();
    expect_file!["../../tests/fixtures/layouts.txt"].assert_eq(&lines.concat());
}

macro_rules! samples {
    ($($type:ty => $samples:expr,)*) => {$(
        impl Sample for $type {
            fn samples() -> Vec<Self> {
                $samples.into()
            }
        }
    )*};
}

// The types whose encoding is not derived.
samples! {
    () => [()],
    bool => [true, false],
    u16 => [300],
    u32 => [70_000],
    u64 => [1 << 33],
    String => ["é".to_owned()],
    Bytes => [Bytes::from_static(b"b")],
    Vec<u8> => [vec![7]],
    Level => [Level::FIRST, Level(2)],
    OwnerKey => [OwnerKey(5)],
    VolumeId => [VolumeId(300)],
    BlobId => [super::blob()],
    PartitionMap => [PartitionMap::even(2)],
    GroupRecord => [GroupRecord::settled(crate::id::GroupId(1), vec![NodeId(1)])],
    NodeRecord => [super::node(crate::membership::NodeState::Active)],
    ObjectLock => [ObjectLock { retention: Sample::samples().pop(), legal_hold: Some(true) }, ObjectLock::NONE],
    NewContent => [
        super::inline(),
        NewContent::empty(),
        NewContent::blob(super::blob(), 9, 4, vec![NodeId(1)]),
        NewContent::in_volume(super::blob(), 9, 4).with_compression(Compression::samples().pop()),
    ],
}

impl Sample for Command {
    fn samples() -> Vec<Self> {
        let request = RequestId([0xAA; 16]);
        let plain = |change| Command { retry: true, ..Command::new(request, 1 << 33, change) };
        let mut samples: Vec<Self> = Change::samples().into_iter().map(plain).collect();
        let dated = |command: &Command| Command { latest_ms: Some(1 << 33), ..command.clone() };
        let is_owner = |command: &&Command| matches!(command.change, Change::Owner { .. });
        let of_owner = samples.iter().find(is_owner).map(dated).unwrap();
        let requested = Command { event_request: EventRequest::samples().into_iter().next(), ..of_owner.clone() };
        let of_system = dated(&samples[0]);
        let in_range = |command: &Command| Command { other_ranges_bytes: Some(1 << 33), ..command.clone() };
        let undated = Command { latest_ms: None, ..of_owner.clone() };
        samples.extend([in_range(&undated), in_range(&of_owner), in_range(&requested)]);
        samples.extend([of_owner, requested, of_system]);
        samples
    }
}

// The tags that `command::codec` adds to those of `Change` are guarded by `alternative_tags`.
inventory::submit!(Layout {
    name: "Command { request, retry, time_ms, change }",
    check: || Layout::describe_field(&Command::samples()),
});

impl<const N: usize> Sample for [u8; N] {
    fn samples() -> Vec<Self> {
        vec![[0xAA; N]]
    }
}

impl<T: Sample> Sample for Option<T> {
    fn samples() -> Vec<Self> {
        T::samples().into_iter().map(Some).chain([None]).collect()
    }
}

impl<T: Sample> Sample for Box<T> {
    fn samples() -> Vec<Self> {
        T::samples().into_iter().map(Self::new).collect()
    }
}

impl<T: Sample> Sample for Vec<T> {
    fn samples() -> Vec<Self> {
        T::samples().into_iter().map(|item| vec![item]).chain([Vec::new()]).collect()
    }
}

impl<A: Sample, B: Sample> Sample for (A, B) {
    fn samples() -> Vec<Self> {
        let first = A::samples();
        let second = B::samples();
        let count = first.len().max(second.len());
        first.into_iter().cycle().zip(second.into_iter().cycle()).take(count).collect()
    }
}

impl<A: Sample, B: Sample> Sample for Result<A, B> {
    fn samples() -> Vec<Self> {
        A::samples().into_iter().map(Ok).chain(B::samples().into_iter().map(Err)).collect()
    }
}
