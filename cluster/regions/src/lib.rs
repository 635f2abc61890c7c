//! Replication of object versions, accounts and drives between clusters, which are called regions
//! (docs/internals/regions.md). This crate decides what is sent, in which order, and how results are handled.
//! `metadata::apply` decides which versions belong where, and the caller provides the transport (`RegionLink`).

mod arrival;
mod comparison;
mod drive;
mod fault;
mod introduction;
mod link;
mod lost_versions;
mod marks;
mod message;
mod mirror;
mod policy;
mod ranges;
mod receiver;
mod sender;
mod tls;
mod verification;

pub use comparison::{Compared, ComparisonPage, NamedVersion, RegionComparison};
pub use drive::{DriveInRegion, DriveSyncJob, NameRules, drive_in_regions, mirrored_regions_and_users};
pub use fault::RegionFault;
pub use introduction::{REGION_NAME_BYTES_MAX, check_region_name, default_region_name};
pub use introduction::{REGION_URLS_MAX, check_new_region, host_port_of};
pub use link::RegionFailure;
pub use link::RegionMethod;
pub use link::{LoopbackRegionLink, RegionBody, RegionCall, RegionCallHandler, RegionLink};
pub use mirror::{MirrorSender, SentPolicy, TranslatePolicy, TranslatedPolicy};
pub use policy::{PolicyProblem, PolicyProblems};
pub use receiver::RegionReceiver;
pub use sender::{Lag, RegionSender};
pub use tls::{RegionCaller, RegionTls};
pub use verification::{Verdict, Verdicts};

#[cfg(test)]
mod region_test;
#[cfg(test)]
mod test_rules;
