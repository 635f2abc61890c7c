//! Messages between the owner keys of one user: how they are queued, applied, acknowledged and deleted.
//! Cost: linear in the messages of the command, and in their rows. A delivery ends when the draft is full.
//! Invariant: the messages from one key to another take effect in order, and each exactly once.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::apply::{Decision, Draft};
use crate::bucket_range::cargo::{self, ReturnedLoan};
use crate::bucket_range::forward::{self, ForwardedWrite, RenameResult};
use crate::bucket_range::nameless::{self, NamelessRow};
use crate::bucket_range::parcel::{self, MovedRow, Parcel};
use crate::bucket_range::{SettingsCopy, query, settings};
use crate::error::Result;
use crate::field::{Field, Record};
use crate::id::{BucketId, OwnerKey};
use crate::key::{BucketSpace, OwnerSpace};
use crate::object::Content;
use crate::outcome::{Outcome, Refusal};

/// The most messages that one command deletes.
const DELETED_MAX: u64 = 2_000;

/// The numbers of the last messages between a key and one other key. Messages are numbered from 1. The record outlives
/// its ranges, because a delivery may be repeated later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Record)]
#[record("link record")]
pub struct LinkRecord {
    pub sent: u64,
    pub acknowledged: u64,
    pub received: u64,
    /// The number of the last received message that was a parcel or a step of a rename. A listing is read again if its
    /// receiver shows such a message, which its sender had not sent yet when it was read.
    #[since(level = 4)]
    pub received_names: u64,
    #[since(level = 4)]
    pub kept: Option<KeptMessages>,
}

/// The numbers of the messages that will outlast their acknowledgement, or have done so. They have the only other copy of
/// moved rows, and stay until every replica of the receiver has them. The messages between two moves may be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Field)]
pub struct KeptMessages {
    pub first: u64,
    pub last: u64,
}

impl LinkRecord {
    pub fn has_waiting(self) -> bool {
        self.acknowledged < self.sent
    }

    /// Returns the numbers of the messages that are acknowledged, but not deleted.
    pub fn kept_numbers(self) -> Option<RangeInclusive<u64>> {
        let kept = self.kept?;
        (kept.first <= self.acknowledged).then(|| kept.first..=kept.last.min(self.acknowledged))
    }

    /// Returns the link as it is once all messages up to `number` are acknowledged and deleted.
    #[must_use]
    pub fn without_messages_through(self, number: u64) -> Self {
        let kept = match self.kept {
            Some(KeptMessages { first, last }) if number < last => {
                Some(KeptMessages { first: first.max(number + 1), last })
            }
            _ => None,
        };
        Self { acknowledged: self.acknowledged.max(number), kept, ..self }
    }
}

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("message record")]
pub struct MessageRecord {
    /// The sender's clock.
    pub clock: u64,
    pub message: Message,
}

#[derive(Clone, Debug, PartialEq, Field)]
pub enum Message {
    #[tag(1)]
    Settings { bucket: BucketId, settings: SettingsCopy },
    #[tag(2)]
    Parcel(Parcel),
    #[tag(3)]
    Loans(Vec<ReturnedLoan>),
    #[tag(4)]
    Write(Box<ForwardedWrite>),
    #[tag(5)]
    Renamed(RenameResult),
    #[tag(6)]
    Nameless { bucket: BucketId, rows: Vec<NamelessRow> },
}

impl Message {
    pub(super) fn is_part_of_move(&self) -> bool {
        match self {
            Self::Settings { .. } | Self::Parcel(_) | Self::Nameless { .. } => true,
            Self::Loans(_) | Self::Write(_) | Self::Renamed(_) => false,
        }
    }

    /// Returns whether the message takes a name away from one range, and gives it or its object to the other.
    fn moves_names(&self) -> bool {
        match self {
            Self::Parcel(_) | Self::Renamed(_) => true,
            Self::Write(write) => write.is_rename(),
            Self::Settings { .. } | Self::Loans(_) | Self::Nameless { .. } => false,
        }
    }
}

impl MessageRecord {
    /// Returns the chunked blobs that the message references, each with its plain size. Inline payloads are part of the
    /// message itself.
    pub fn blobs_mut(&mut self) -> Vec<(&mut Content, u64)> {
        let mut contents: Vec<(&mut Content, u64)> = match &mut self.message {
            Message::Settings { .. } | Message::Renamed(_) | Message::Nameless { .. } => Vec::new(),
            Message::Parcel(parcel) => parcel.rows.iter_mut().flat_map(MovedRow::contents_mut).collect(),
            Message::Loans(loans) => loans.iter_mut().map(|loan| (&mut loan.content, loan.bytes)).collect(),
            Message::Write(write) => write.contents_mut(),
        };
        contents.retain(|(content, _)| matches!(content, Content::Blob { .. }));
        contents
    }
}

/// Queues a message, and returns its number.
pub(super) fn send(draft: &mut Draft<'_>, from: OwnerKey, to: OwnerKey, message: Message) -> Result<u64> {
    let mut link = query::link(draft.view(), from, to)?;
    link.sent += 1;
    if message.is_part_of_move() {
        let first = link.kept.map_or(link.sent, |kept| kept.first);
        link.kept = Some(KeptMessages { first, last: link.sent });
    }
    let record = MessageRecord { clock: draft.next_clock(), message };
    draft.put(OwnerSpace(from).message(to, link.sent), &record);
    draft.put(OwnerSpace(from).link(to), &link);
    Ok(link.sent)
}

/// Queues one message for each lender of the loans that the command has returned.
pub(super) fn send_returned_loans(draft: &mut Draft<'_>, owner: OwnerKey) -> Result<()> {
    // A reconciliation counts the loans by their borrowers, so a return would be subtracted twice.
    if draft.recovery.is_reconciling() {
        draft.returned_loans.clear();
    }
    let mut by_lender = BTreeMap::<OwnerKey, Vec<ReturnedLoan>>::new();
    for (lender, loan) in std::mem::take(&mut draft.returned_loans) {
        by_lender.entry(lender).or_default().push(loan);
    }
    for (lender, loans) in by_lender {
        send(draft, owner, lender, Message::Loans(loans))?;
    }
    Ok(())
}

pub(super) fn deliver(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    from: OwnerKey,
    first: u64,
    messages: &[Bytes],
    are_abandoned: bool,
) -> Decision<Outcome> {
    let LinkRecord { mut received, mut received_names, .. } = query::link(draft.view(), owner, from)?;
    // A number is skipped only if a recovery without a majority has lost messages here. Waiting would not help then.
    for (number, message) in (first..).zip(messages) {
        if number <= received {
            continue;
        }
        if draft.is_full() {
            break;
        }
        // An error would stop the group.
        let record = MessageRecord::from_bytes(message).map_err(|_| Refusal::InvalidMove)?;
        draft.observe_clock(record.clock);
        if record.message.moves_names() {
            received_names = number;
        }
        receive(draft, owner, from, record.message, are_abandoned)?;
        received = number;
    }
    // Read again, because a message may have been answered.
    let link = LinkRecord { received, received_names, ..query::link(draft.view(), owner, from)? };
    draft.put(OwnerSpace(owner).link(from), &link);
    Ok(Outcome::Delivered { through: received })
}

/// Applies a message. It must not be refused, because it would then hold up all later ones.
fn receive(
    draft: &mut Draft<'_>,
    owner: OwnerKey,
    from: OwnerKey,
    message: Message,
    is_abandoned: bool,
) -> Decision<()> {
    match message {
        Message::Settings { bucket, settings } => settings::adopt(draft, BucketSpace::new(owner, bucket), &settings),
        Message::Parcel(parcel) => parcel::unpack(draft, owner, parcel),
        Message::Loans(loans) => Ok(loans.iter().try_for_each(|loan| cargo::take_back(draft, owner, loan))?),
        Message::Write(write) => forward::receive(draft, owner, from, *write, is_abandoned),
        Message::Renamed(result) => forward::finish_rename(draft, owner, &result),
        Message::Nameless { bucket, rows } => Ok(nameless::store(draft, BucketSpace::new(owner, bucket), rows)?),
    }
}

pub(super) fn acknowledge(draft: &mut Draft<'_>, owner: OwnerKey, to: OwnerKey, through: u64) -> Decision<Outcome> {
    let mut link = query::link(draft.view(), owner, to)?;
    let last = through.min(link.sent).min(link.acknowledged + DELETED_MAX);
    for number in link.acknowledged + 1..=last {
        if link.kept.is_none_or(|kept| !(kept.first..=kept.last).contains(&number)) {
            draft.delete(OwnerSpace(owner).message(to, number));
        }
    }
    link.acknowledged = link.acknowledged.max(last);
    if through > link.sent && !link.has_waiting() {
        // A recovery without a majority has lost messages here. The receiver would skip new ones with their numbers.
        link.sent = through;
        link.acknowledged = through;
    }
    draft.put(OwnerSpace(owner).link(to), &link);
    Ok(Outcome::Done)
}

pub(super) fn delete_kept(draft: &mut Draft<'_>, owner: OwnerKey, to: OwnerKey, through: u64) -> Decision<Outcome> {
    let link = query::link(draft.view(), owner, to)?;
    let Some((first, last)) = link.kept_numbers().map(RangeInclusive::into_inner) else { return Ok(Outcome::Done) };
    let wanted = last.min(through);
    let deleted = wanted.min(first + DELETED_MAX - 1);
    for number in first..=deleted {
        draft.delete(OwnerSpace(owner).message(to, number));
    }
    draft.put(OwnerSpace(owner).link(to), &link.without_messages_through(deleted));
    Ok(if deleted < wanted { Outcome::Purged { more: true } } else { Outcome::Done })
}
