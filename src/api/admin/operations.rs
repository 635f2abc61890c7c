//! The routes of the admin API, by subject. Each handler reads the request, calls one service and writes the answer.
//!
//! A route is declared by the `#[utoipa::path]` of its handler, and listed in the `subject` function of the same file.
//! The router, the reference and the test that only administrators get in all follow from `subjects`.

mod backup;
mod buckets;
mod encryption_keys;
mod groups;
mod history;
mod hosts;
mod key_ranges;
mod keys;
mod ldap;
mod lost;
mod mail;
mod master_key;
mod minio_rights;
mod mirrors;
mod nodes;
mod notification_targets;
mod outboxes;
mod rate_limits;
mod regions;
mod remotes;
mod second_factor;
mod sources;
mod spaces;
mod storage;
mod teams;
pub(crate) mod tiers;
mod users;
pub(crate) mod wire;

use utoipa_axum::router::UtoipaMethodRouter;

use crate::{AdminApi, setup};

/// The routes of one subject, which form one section of the reference.
pub struct Subject {
    pub name: &'static str,
    pub description: &'static str,
    /// One `routes!` for each path. The paths are relative to `PATH_PREFIX`.
    pub routes: Vec<UtoipaMethodRouter<AdminApi>>,
}

/// Returns all subjects, in the order of the reference.
pub fn subjects() -> Vec<Subject> {
    vec![
        users::subject(),
        keys::subject(),
        second_factor::subject(),
        teams::subject(),
        spaces::subject(),
        buckets::subject(),
        key_ranges::subject(),
        rate_limits::subject(),
        notification_targets::subject(),
        setup::subject(),
        encryption_keys::subject(),
        master_key::subject(),
        mail::subject(),
        ldap::subject(),
        minio_rights::subject(),
        storage::subject(),
        hosts::subject(),
        history::subject(),
        nodes::subject(),
        groups::subject(),
        lost::subject(),
        regions::subject(),
        outboxes::subject(),
        remotes::subject(),
        mirrors::subject(),
        tiers::subject(),
        sources::subject(),
        backup::subject(),
    ]
}
