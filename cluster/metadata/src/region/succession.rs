//! Succession: a cluster that was restored from a backup becomes the home of the users of the original
//! (docs/internals/regions.md).
//! Cost: linear in the clusters whose users were ever accepted, and in the users that move, up to a step (`Draft::batch_size`).
//! Invariant: users move only away from a cluster that an operator has removed, and only to one under the same name.

use crate::apply::{Decision, Draft};
use crate::id::{ClusterId, UserId};
use crate::key::SystemSpace;
use crate::outcome::Outcome;
use crate::region::accounts::{accepted_region, retire};
use crate::region::{HomeLineageRecord, MirroredUserRecord, UserHomeRecord, query};

pub(crate) fn identify_home(draft: &mut Draft<'_>, home: &ClusterId, founded_ms: u64) -> Decision<Outcome> {
    let (region, _) = accepted_region(draft, home)?;
    let lineage = HomeLineageRecord { cluster: *home, region, founded_ms };
    let predecessor = query::predecessor(draft.view(), &lineage)?;
    draft.put(SystemSpace.home_lineage(home), &lineage);
    let Some(predecessor) = predecessor else {
        return Ok(Outcome::Done);
    };
    let users = query::first_mirrored_users(draft.view(), &predecessor, 0..=u64::MAX, draft.batch_size())?;
    if users.is_empty() {
        draft.delete(SystemSpace.home_lineage(&predecessor));
    }
    for (number, mirrored) in users {
        if draft.is_full() || move_user(draft, home, number, &mirrored)? == Outcome::Unfinished {
            break;
        }
        draft.delete(SystemSpace.mirrored_user(&predecessor, number));
    }
    Ok(Outcome::Unfinished)
}

/// Moves a mirrored user to the new home. The user keeps its digest, so the next comparison finds what differs there.
fn move_user(
    draft: &mut Draft<'_>,
    home: &ClusterId,
    number: UserId,
    mirrored: &MirroredUserRecord,
) -> Decision<Outcome> {
    let user_exists = draft.exists(&SystemSpace.user(mirrored.user))?;
    if user_exists {
        draft.put(SystemSpace.user_home(mirrored.user), &UserHomeRecord { cluster: *home });
    }
    let key = SystemSpace.mirrored_user(home, number);
    if !draft.exists(&key)? {
        draft.put(key, mirrored);
    } else if user_exists {
        // The new home has given the number to somebody else, so it does not have this user.
        return retire(draft, mirrored);
    }
    Ok(Outcome::Done)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use onggi_types::format::Level;

    use super::*;
    use crate::account;
    use crate::outcome::Refusal;
    use crate::region::{HomeRevision, MirrorUser, MirroredUser, NewRegion};
    use crate::system_change::SystemChange;
    use crate::test_group::TestGroup;
    use crate::testing::{access_key, initialization};

    const ORIGINAL: ClusterId = [1; 16];
    const OTHER: ClusterId = [2; 16];
    const FOUNDED_MS: u64 = 7;

    fn connect(group: &mut TestGroup, name: &str, cluster: ClusterId) {
        let region = NewRegion { name: name.to_owned(), cluster, urls: Vec::new(), authority: Bytes::new() };
        assert_eq!(group.commit_system(SystemChange::AddRegion { region }), Outcome::Done);
        group.commit_system(SystemChange::AgreeAccounts { region: name.to_owned(), sends: false, takes: true });
    }

    fn remove(group: &mut TestGroup, name: &str) {
        assert_eq!(group.commit_system(SystemChange::RemoveRegion { name: name.to_owned() }), Outcome::Done);
    }

    fn identify(group: &mut TestGroup, home: ClusterId, founded_ms: u64) -> Outcome {
        let mut outcomes = (0..10).map(|_| group.commit_system(SystemChange::IdentifyHome { home, founded_ms }));
        outcomes.find(|outcome| *outcome != Outcome::Unfinished).unwrap()
    }

    /// Sends user number 2, whose access key has the user's name.
    fn send_user(group: &mut TestGroup, home: ClusterId, name: &str) {
        let user = MirroredUser {
            number: UserId(2),
            name: name.to_owned(),
            enabled: true,
            quota_bytes: None,
            password: None,
            keys: vec![access_key(name, UserId(2))],
            digest: [1; 32],
        };
        let mirror = MirrorUser { from: HomeRevision { home, revision: 1 }, user };
        let outcome = group.commit_system(SystemChange::MirrorUser(mirror));
        assert_eq!(outcome, Outcome::UserMirrored { keys_taken: Vec::new() });
    }

    /// Returns a cluster that has the user ann from the region berlin.
    fn group_with_ann() -> TestGroup {
        let mut group = TestGroup::new();
        group.level = Level(4);
        group.commit_system(initialization());
        connect(&mut group, "berlin", ORIGINAL);
        assert_eq!(identify(&mut group, ORIGINAL, FOUNDED_MS), Outcome::Done);
        send_user(&mut group, ORIGINAL, "ann");
        group
    }

    fn home_of_ann(group: &TestGroup) -> ClusterId {
        let ann = account::query::user_by_name(&group.records, "ann").unwrap().unwrap();
        let home = query::home_of(&group.records, ann.id).unwrap().unwrap();
        assert_eq!(query::mirrored_users(&group.records, &home, 0..=9).unwrap()[0].1.user, ann.id);
        home
    }

    #[test]
    fn users_move_to_the_restored_cluster_and_back_to_the_original() {
        let mut group = group_with_ann();
        for home in [OTHER, ORIGINAL] {
            remove(&mut group, "berlin");
            assert_eq!(identify(&mut group, home, FOUNDED_MS), Outcome::Refused(Refusal::AccountsNotTaken));
            connect(&mut group, "berlin", home);
            assert_eq!(identify(&mut group, home, FOUNDED_MS), Outcome::Done);
            assert_eq!(home_of_ann(&group), home);
        }
    }

    #[test]
    fn users_stay_unless_the_name_and_the_lineage_agree() {
        for (name, founded_ms) in [("trial", FOUNDED_MS), ("berlin", FOUNDED_MS + 1)] {
            let mut group = group_with_ann();
            remove(&mut group, "berlin");
            connect(&mut group, name, OTHER);
            assert_eq!(identify(&mut group, OTHER, founded_ms), Outcome::Done);
            assert_eq!(home_of_ann(&group), ORIGINAL, "{name}");
        }
    }

    #[test]
    fn users_stay_with_an_original_that_is_connected_under_another_name() {
        let mut group = group_with_ann();
        remove(&mut group, "berlin");
        connect(&mut group, "old-berlin", ORIGINAL);
        connect(&mut group, "berlin", OTHER);
        assert_eq!(identify(&mut group, OTHER, FOUNDED_MS), Outcome::Done);
        assert_eq!(home_of_ann(&group), ORIGINAL);
    }

    #[test]
    fn a_user_whose_number_the_new_home_has_reused_loses_its_keys() {
        let mut group = group_with_ann();
        remove(&mut group, "berlin");
        connect(&mut group, "berlin", OTHER);
        send_user(&mut group, OTHER, "bob");
        assert_eq!(identify(&mut group, OTHER, FOUNDED_MS), Outcome::Done);
        assert!(account::query::access_key(&group.records, "ann").unwrap().is_none());
        assert!(account::query::access_key(&group.records, "bob").unwrap().is_some());
    }
}
