//! Tests how long a destination remembers a replica that was permanently deleted there.

use super::*;

#[test]
fn a_deleted_replica_can_be_sent_again_after_a_week() {
    for (level, days, versions) in [(Level(4), 6, 0), (Level(4), 8, 1), (Level(3), 8, 0)] {
        let mut regions = Regions::new(2);
        regions.groups[1].level = level;
        regions.step(&Step::Clock { region: 1, time_ms: 30 * DAY_MS });
        regions.step(&Step::Put { region: 0, key: 0 });
        let send = Step::Deliver { region: 0, pick: 0, is_settled: false };
        regions.step(&send);
        regions.step(&Step::Remove { region: 1, key: 0, pick: 0 });
        regions.step(&Step::Clock { region: 1, time_ms: (30 + days) * DAY_MS });
        regions.step(&send);
        assert_eq!(regions.versions(1).len(), versions, "{level:?}, after {days} days");
    }
}
