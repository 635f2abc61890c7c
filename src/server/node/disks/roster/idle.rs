//! Why a data directory is not in use: a sentence for the operator, and the fault that decides how it is recovered.

use onggi_storage_engine::disk::Poison;
use onggi_types::error::{DiskFault, Error, ErrorKind};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdleReason {
    pub message: String,
    pub fault: Option<DiskFault>,
}

impl IdleReason {
    /// Creates a reason without a fault, which `healer` does not try to recover from.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), fault: None }
    }

    /// Returns whether `healer` will try to bring the disk back.
    pub fn is_recoverable(&self) -> bool {
        matches!(self.fault, Some(DiskFault::Shortage | DiskFault::NoSpace | DiskFault::DamagedDatabase))
    }
}

impl From<&anyhow::Error> for IdleReason {
    fn from(error: &anyhow::Error) -> Self {
        Self { message: format!("{error:#}"), fault: fault_of(error) }
    }
}

pub fn fault_of(error: &anyhow::Error) -> Option<DiskFault> {
    DiskFault::find(error.as_ref())
}

/// Attaches the disk's fault to `error`. This is needed because Raft passes on only the text of the errors that stop
/// it.
pub fn with_disk_fault(error: anyhow::Error, poison: &Poison) -> anyhow::Error {
    let damage = poison.damage().and_then(Error::fault);
    let cause = if poison.is_recoverable() { poison.fault() } else { None };
    match cause.or(damage) {
        Some(fault) => Error::new(ErrorKind::Internal, format!("{error:#}")).with_fault(fault).into(),
        None => error,
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn the_cause_decides_and_not_the_name_of_a_directory() {
        let no_space = Error::io("write to rocksdb", std::io::ErrorKind::StorageFull.into());
        let through_the_cluster = anyhow!(onggi_cluster::Error::from(no_space.clone())).context("open the disk");
        assert_eq!(IdleReason::from(&through_the_cluster).fault, Some(DiskFault::NoSpace));

        let text_only = || anyhow!("open /mnt/the database is damaged: Too many open files");
        let poison = Poison::default();
        assert!(!IdleReason::from(&with_disk_fault(text_only(), &poison)).is_recoverable());
        poison.set(no_space);
        assert!(IdleReason::from(&with_disk_fault(text_only(), &poison)).is_recoverable());
        poison.set(Error::new(ErrorKind::DiskFailed, "sync extent"));
        assert!(!IdleReason::from(&with_disk_fault(text_only(), &poison)).is_recoverable());
    }
}
