//! Recovery without an operator: from damaged databases and files, from disks that failed or hung, and from the loss
//! of half of the disks. `survivor` recovers from the loss of one of two machines, at the operator's command.

pub(crate) mod copies;
pub(crate) mod damage_log;
pub(crate) mod database;
pub(crate) mod healer;
pub(crate) mod small_files;
pub(crate) mod spare_copies;
pub(crate) mod survivor;
pub(crate) mod takeover;
pub(crate) mod witness;
