//! Reports on each group: how much it holds and who leads it, by asking a node that has the group, and how much work it
//! has, by asking its leader. It also begins the splits that an operator requests. `load` and `work` measure the load,
//! and `mover::splitter` carries out a split.

mod saving;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, StreamExt};
use onggi_types::format::Level;

use crate::blocking;
use crate::client::placement::{Placement, PlacementView};
use crate::error::{Error, ErrorKind, Result};
use crate::id::{GroupId, NodeId, OwnerKey};
use crate::metadata::command::Change;
use crate::metadata::field::{Field, Record};
use crate::metadata::membership::RangeRecord;
use crate::metadata::outcome::{Outcome, Refusal};
use crate::metadata::system_change::SystemChange;
use crate::metadata::tier::dependents::{Dependents, dependents};
use crate::metadata::tier::usage::{self, TierUsageRecord};
use crate::metadata::{object, spread};
use crate::peer::{Caller, Handlers, Method, Payload};
use crate::placement::NodeComponents;
use crate::placement::load::GroupLoad;
use crate::placement::load_reporter::saving::Saving;
use crate::raft::work::GroupOperations;
use crate::raft::{Group, GroupSet};

/// The timeout of a call. Reading a group with a million owners takes some seconds.
const CALL_TIME_MAX: Duration = Duration::from_secs(20);

/// The most groups that are surveyed at once.
const SURVEYS_MAX: usize = 8;

/// The format level from which blobs are compressed, and surveys have the saving.
const SAVING_LEVEL: Level = Level(4);

/// Reports the load of groups. Cheap to clone.
#[derive(Clone)]
pub struct LoadReporter {
    parts: NodeComponents,
    saving: Arc<Saving>,
}

/// The state of a group of owners at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupReport {
    pub group: GroupId,
    pub range: RangeRecord,
    pub voters: Vec<NodeId>,
    pub target: Vec<NodeId>,
    /// The size and leader of the group, or `None` if no node that has it could be asked.
    pub survey: Option<Survey>,
    /// The group's recent operations, or `None` if it has no leader, or the leader could not be asked.
    pub work: Option<GroupOperations>,
    /// The group that is being split off.
    pub child: Option<GroupId>,
}

/// Where to split a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SplitPoint {
    /// Both halves have the same number of entries.
    Entries,
    /// Both halves have the same amount of work, measured in the last minute.
    Work,
    /// The first owner of the new group.
    Owner(OwnerKey),
}

impl LoadReporter {
    pub fn new(parts: NodeComponents) -> Self {
        Self { parts, saving: Arc::default() }
    }

    pub fn handlers(groups: &Arc<GroupSet>, placement: &PlacementView, handlers: Handlers) -> Handlers {
        let all = groups.clone();
        let known = placement.clone();
        let tiers = move |_from: Caller, payload: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let groups = all.clone();
            let placement = known.current();
            Box::pin(async move {
                let group = requested_group(&groups, &payload)?;
                Ok(vec![local_dependents(&group, &placement).await?.to_bytes()])
            })
        };
        let all = groups.clone();
        let placement = placement.clone();
        let survey = move |_from: Caller, payload: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let groups = all.clone();
            let placement = placement.current();
            Box::pin(async move {
                let group = requested_group(&groups, &payload)?;
                Ok(vec![local_survey(&group, &placement).await?.to_answer()])
            })
        };
        let all = groups.clone();
        let work = move |_from: Caller, payload: Bytes| -> BoxFuture<'static, Result<Payload>> {
            let work = requested_group(&all, &payload).and_then(|group| local_work(&group));
            Box::pin(std::future::ready(work.map(|work| vec![work.to_bytes()])))
        };
        handlers.with(Method::GROUP_SURVEY, survey).with(Method::GROUP_WORK, work).with(Method::GROUP_TIERS, tiers)
    }

    /// Returns a report about every group of owners, in the order of their owners.
    pub async fn reports(&self) -> Vec<GroupReport> {
        let placement = self.parts.placement.current();
        let groups = placement.map.partitions().iter().map(|partition| partition.group);
        stream::iter(groups.collect::<Vec<_>>())
            .map(|group| self.report(group, placement.clone()))
            .buffered(SURVEYS_MAX)
            .filter_map(async |report| report)
            .collect()
            .await
    }

    async fn report(&self, group: GroupId, placement: Arc<Placement>) -> Option<GroupReport> {
        let record = placement.groups.get(&group)?;
        let child = placement.splits_under_way().find(|split| split.parent == group).map(|split| split.child);
        let (survey, work) = tokio::join!(self.survey(group), self.work(group));
        Some(GroupReport {
            group,
            range: placement.map.range_of(group)?,
            voters: record.voters.clone(),
            target: record.target.clone(),
            survey: survey.ok(),
            work: work.ok(),
            child,
        })
    }

    /// Returns the size and leader of a group according to one of its replicas, which may be slightly out of date.
    pub async fn survey(&self, group: GroupId) -> Result<Survey> {
        match self.parts.groups.find(group) {
            Some(replica) => local_survey(&replica, &self.parts.placement.current()).await,
            None => self.ask(group, Method::GROUP_SURVEY).await,
        }
    }

    /// Returns what all groups have in each remote tier.
    pub(crate) async fn tier_usage(&self) -> Result<TierUsageRecord> {
        let placement = self.parts.placement.current();
        let surveys: Vec<_> = placement.map.partitions().iter().map(|partition| self.survey(partition.group)).collect();
        let surveys: Vec<Result<Survey>> = stream::iter(surveys).buffer_unordered(SURVEYS_MAX).collect().await;
        let mut sum = TierUsageRecord::default();
        for survey in surveys {
            sum.add_all(&survey?.tiers);
        }
        Ok(sum)
    }

    /// Returns the buckets and versions that all groups have in tiers. It may be slightly out of date.
    pub(crate) async fn tier_dependents(&self) -> Result<Dependents> {
        let placement = self.parts.placement.current();
        let each: Vec<_> =
            placement.map.partitions().iter().map(|partition| self.dependents_in(partition.group)).collect();
        let parts: Vec<Result<Dependents>> = stream::iter(each).buffer_unordered(SURVEYS_MAX).collect().await;
        Ok(Dependents::join(parts.into_iter().collect::<Result<Vec<_>>>()?))
    }

    async fn dependents_in(&self, group: GroupId) -> Result<Dependents> {
        match self.parts.groups.find(group) {
            Some(replica) => local_dependents(&replica, &self.parts.placement.current()).await,
            None => self.ask(group, Method::GROUP_TIERS).await,
        }
    }

    /// Returns the work of the group's leader in the last minute.
    pub async fn work(&self, group: GroupId) -> Result<GroupOperations> {
        match self.parts.groups.find(group).and_then(|replica| replica.work()) {
            Some(work) => Ok(work),
            None => self.ask(group, Method::GROUP_WORK).await,
        }
    }

    /// Asks the voters one after the other, until one has the answer.
    async fn ask<A: Record>(&self, group: GroupId, method: Method) -> Result<A> {
        let placement = self.parts.placement.current();
        let mut failure = Error::new(ErrorKind::Unavailable, format!("no other disk with group {} is up", group.0));
        for node in
            placement.voters(group).iter().filter(|node| **node != self.parts.node && self.parts.peers.is_up(**node))
        {
            let request = vec![SurveyRequest { group }.to_bytes()];
            match self.parts.peers.call(*node, method, request, CALL_TIME_MAX).await {
                Ok(answer) => return Ok(A::from_bytes(&answer)?),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Begins to split a group. The progress is visible in `reports`.
    pub async fn begin_split(
        &self,
        group: GroupId,
        point: SplitPoint,
    ) -> Result<std::result::Result<GroupId, Refusal>> {
        let placement = self.parts.placement.current();
        if placement.map.range_of(group).is_none() {
            return Ok(Err(Refusal::NoSuchGroup));
        }
        let boundary = self.boundary(group, point).await?;
        let begin = SystemChange::BeginSplit { parent: group, boundary, epoch: placement.map.epoch() };
        match self.parts.metadata.commit(Change::System(begin)).await? {
            Outcome::SplitBegun { child } => Ok(Ok(child)),
            Outcome::Refused(refusal) => Ok(Err(refusal)),
            other => Err(Error::new(ErrorKind::Internal, format!("cannot begin a split: {other:?}"))),
        }
    }

    async fn boundary(&self, group: GroupId, point: SplitPoint) -> Result<OwnerKey> {
        let (middle, reason) = match point {
            SplitPoint::Owner(owner) => return Ok(owner),
            SplitPoint::Entries => (
                self.survey(group).await?.load.middle,
                "all of its data belongs to one user and must stay together, or it is empty",
            ),
            SplitPoint::Work => (
                self.work(group).await?.middle,
                "all of its work in the last minute was for one user and must stay together, or it had none",
            ),
        };
        let cannot_split = || Error::new(ErrorKind::Conflict, format!("group {}: {reason}", group.0));
        middle.map(|middle| middle.boundary).ok_or_else(cannot_split)
    }
}

/// Returns the group that a request names.
fn requested_group(groups: &GroupSet, request: &[u8]) -> Result<Arc<Group>> {
    let SurveyRequest { group } = Record::from_bytes(request)?;
    let not_found = || Error::new(ErrorKind::NotFound, format!("group {} is not on this disk", group.0));
    groups.find(group).ok_or_else(not_found)
}

fn local_work(group: &Group) -> Result<GroupOperations> {
    let not_leader = || Error::new(ErrorKind::NotLeader, format!("group {} is led by another disk", group.id().0));
    group.work().ok_or_else(not_leader)
}

fn known_range(group: &Group, placement: &Placement) -> Result<RangeRecord> {
    let unknown = || Error::new(ErrorKind::Unavailable, format!("the range of group {} is not known", group.id().0));
    surveyed_range(group.owners(), placement.map.range_of(group.id())).ok_or_else(unknown)
}

async fn local_dependents(group: &Group, placement: &Placement) -> Result<Dependents> {
    let view = group.local_view()?;
    let range = known_range(group, placement)?;
    let count = move || -> Result<Dependents> { dependents(&view, &spread::keys_in(&view, range)?) };
    blocking::run("count the versions in tiers", count).await
}

async fn local_survey(group: &Group, placement: &Placement) -> Result<Survey> {
    let view = group.local_view()?;
    let range = known_range(group, placement)?;
    let measure = move || -> Result<(GroupLoad, u64, TierUsageRecord)> {
        let keys = spread::keys_in(&view, range)?;
        Ok((GroupLoad::measure(&view, &keys)?, object::saving::saved_bytes(&view, &keys)?, usage::usage(&view, &keys)?))
    };
    let (load, compression_saved_bytes, tiers) = blocking::run("survey a group", measure).await?;
    Ok(Survey { leader: group.leader_hint(), load, compression_saved_bytes, tiers })
}

/// Returns the range on which the state here and the map agree. Either may lack a split that the other one has.
/// Otherwise owners would be counted in two groups, and a split could begin at an owner that has left the group.
fn surveyed_range(local: Option<RangeRecord>, mapped: Option<RangeRecord>) -> Option<RangeRecord> {
    match (local, mapped) {
        (Some(local), Some(mapped)) => local.intersection(&mapped),
        (local, mapped) => local.or(mapped),
    }
}

// The request to a node about a group that it has (`GROUP_SURVEY`) or leads (`GROUP_WORK`).

#[derive(Clone, Debug, PartialEq, Field, Record)]
#[record("survey request")]
pub struct SurveyRequest {
    pub group: GroupId,
}

#[derive(Clone, Debug, PartialEq, Record)]
#[record("survey")]
pub struct Survey {
    /// The leader, as far as the answering node knows.
    pub leader: Option<NodeId>,
    pub load: GroupLoad,
    #[since(level = 4)]
    pub compression_saved_bytes: u64,
    #[since(level = 4)]
    pub tiers: TierUsageRecord,
}

impl Survey {
    /// Encodes the survey in a form that the caller can read. A group has a saving or remote blobs only if all nodes know
    /// these fields.
    fn to_answer(&self) -> Bytes {
        let has_new_fields = self.compression_saved_bytes > 0 || !self.tiers.tiers.is_empty();
        self.to_bytes_at(if has_new_fields { SAVING_LEVEL } else { Level::FIRST })
    }
}

#[cfg(test)]
mod tests {

    use onggi_types::format::Record;

    use crate::id::{GroupId, NodeId, OwnerKey};
    use crate::metadata::bucket::Counters;

    use crate::metadata::membership::RangeRecord;
    use crate::placement::load::GroupLoad;
    use crate::placement::load_reporter::{Survey, SurveyRequest, surveyed_range};
    use crate::raft::work::{GroupOperations, Middle};

    #[test]
    fn a_group_is_surveyed_where_its_state_and_the_map_agree() {
        let range = |first, last| Some(RangeRecord { first: OwnerKey(first), last: OwnerKey(last) });
        for (replica, mapped, surveyed) in [
            (None, None, None),
            // The group was never split, or is not in the map yet.
            (None, range(0, 9), range(0, 9)),
            (range(5, 9), None, range(5, 9)),
            (range(0, 4), range(0, 4), range(0, 4)),
            // This replica missed the split, or the map here is older than the split.
            (range(0, 9), range(0, 4), range(0, 4)),
            (range(0, 4), range(0, 9), range(0, 4)),
            (range(0, 4), range(5, 9), None),
        ] {
            assert_eq!(surveyed_range(replica, mapped), surveyed, "{replica:?} {mapped:?}");
        }
    }

    /// Different releases in one cluster must understand each other.
    #[test]
    fn bytes_of_version_1() {
        assert_eq!(SurveyRequest { group: GroupId(3) }.to_bytes().as_ref(), [1, 3]);
        let totals = Counters { objects: 1, versions: 2, delete_markers: 3, uploads: 4, bytes: 300 };
        let middle = Some(Middle { boundary: OwnerKey(7), below: 5 });
        let survey = Survey {
            leader: Some(NodeId(2)),
            load: GroupLoad { owners: 6, totals, middle },
            compression_saved_bytes: 0,
            tiers: Default::default(),
        };
        let bytes = [1, 1, 2, 6, 1, 2, 3, 4, 0xAC, 2, 1, 0, 0, 0, 0, 0, 0, 0, 7, 5];
        assert_eq!(survey.to_answer().as_ref(), bytes);
        assert_eq!(Survey::from_bytes(&bytes).unwrap(), survey);
        let with_saving = Survey { compression_saved_bytes: 9, ..survey };
        assert_eq!(Survey::from_bytes(&with_saving.to_answer()).unwrap(), with_saving);
        let work = GroupOperations { operations: 300, middle };
        let bytes = [1, 0xAC, 2, 1, 0, 0, 0, 0, 0, 0, 0, 7, 5];
        assert_eq!(work.to_bytes().as_ref(), bytes);
        assert_eq!(GroupOperations::from_bytes(&bytes).unwrap(), work);
    }
}
