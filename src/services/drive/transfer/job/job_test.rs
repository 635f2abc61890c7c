//! Tests transfers that stall between two steps while their drives change.

use onggi_cluster::Cluster;
use onggi_cluster::metadata::tree::command::At;
use onggi_cluster::metadata::tree::{LinkRole, MemberRole};

use super::*;
use crate::accounts::identity::NewUser;
use crate::drive::actor::Actor;
use crate::drive::bucket_names;
use crate::drive::name::tree_path;
use crate::drive::transfer::actor_of;
use crate::{BucketName, CredentialCheck, Services, testing};

const DONE: TransferState = TransferState::Ended(TransferEnd::Done);
const GONE: TransferState = TransferState::Ended(TransferEnd::Gone);

/// A cluster in which no job runs by itself. The first of `people` has the folder `/box`, with a link.
struct Office {
    _cluster: Cluster,
    services: Services,
    people: Vec<Actor>,
    link: LinkId,
}

fn box_folder() -> At {
    At::Path(tree_path("/box").unwrap())
}

impl Office {
    async fn start() -> Self {
        let (cluster, services) = testing::start().await;
        let mut people = Vec::new();
        for name in ["ana", "ben", "cem"] {
            let user =
                services.identity.create_user(NewUser { name: name.into(), admin: true, quota_bytes: None }).await;
            people.push(Actor::new(
                services.accounts.principal(user.unwrap(), CredentialCheck::none()).await.unwrap().unwrap(),
                String::new(),
            ));
        }
        services.drive.create_folder(&people[0], tree_path("/box").unwrap(), false).await.unwrap();
        let shared =
            services.shares.create(&people[0], box_folder(), LinkRole::Drop, Default::default()).await.unwrap();
        Self { _cluster: cluster, services, people, link: shared.link.link }
    }

    async fn begin_transfer(&self, from: usize, to: usize) -> TransferRecord {
        let from = &self.people[from];
        let to = &self.people[to].principal.name;
        self.services.transfers.give(&from.principal, from, box_folder(), to).await.unwrap().record
    }

    /// Runs a transfer until its source is sealed, or until its copy is linked.
    async fn stall(&self, from: usize, to: usize, is_linked: bool) -> TransferRecord {
        let service = &self.services.transfers;
        let mut job = self.begin_transfer(from, to).await;
        let mut owners = service.owners(&job).await.unwrap();
        let from = TransferSide::open(&service.drive, owners.remove(&job.from), run_of(&job)).await.unwrap().unwrap();
        let to = TransferSide::open(&service.drive, owners.remove(&job.to), run_of(&job)).await.unwrap().unwrap();
        let copy = service.begin_copy(&mut job, &from, &to).await.unwrap();
        if is_linked {
            let mirror =
                Mirror { from, to, folder: job.folder, copy, revisions: Revisions::All, replaces_changed_files: false };
            assert!(Box::pin(service.copy_and_link(&mut job, &mirror)).await.unwrap());
        } else {
            from.step(TransferStep::Depart { folder: job.folder }).await.unwrap();
            service.set_state(&mut job, TransferState::Switching).await.unwrap();
            from.step(TransferStep::Seal).await.unwrap();
        }
        job
    }

    async fn finish(&self, id: u64) -> TransferRecord {
        let service = &self.services.transfers;
        while Box::pin(service.attempt(id, false)).await.unwrap() {}
        service.drive.metadata.read_system(move |view| transfer::transfer(view, id)).await.unwrap().unwrap()
    }

    async fn holder(&self) -> Option<UserId> {
        let link = self.link;
        self.services.drive.metadata.read_system(move |view| transfer::link_holder(view, link)).await.unwrap()
    }
}

#[tokio::test]
async fn links_outlive_a_previous_owner_who_is_deleted_before_they_are_forwarded() {
    let office = Box::pin(Office::start()).await;
    let job = Box::pin(office.stall(0, 1, true)).await;
    office.services.identity.delete_user(job.from, true).await.unwrap();
    assert_eq!(office.finish(job.id).await.state, DONE);
    assert_eq!(office.holder().await, Some(job.to));
}

#[tokio::test]
async fn a_folder_stays_in_a_space_whose_manager_is_removed_during_the_transfer() {
    let office = Box::pin(Office::start()).await;
    let services = &office.services;
    let whole = At::Entry(EntryId::ROOT);
    services.shares.create_space("lab", None).await.unwrap();
    let space = actor_of(services.shares.space_by_name("lab").await.unwrap().unwrap());
    services.drive.create_folder(&space, tree_path("/plans").unwrap(), false).await.unwrap();
    for manager in ["ana", "ben"] {
        services.shares.set_member(&space, whole.clone(), manager, MemberRole::Manager).await.unwrap();
    }
    let plans = At::Path(tree_path("/plans").unwrap());
    let job = services.transfers.give(&office.people[0].principal, &space, plans.clone(), "ana").await.unwrap().record;
    services.shares.remove_member(&space, whole, "ana").await.unwrap();
    assert_eq!(office.finish(job.id).await.state, GONE);
    assert!(services.drive.entry(&space, plans).await.is_ok());
}

#[tokio::test]
async fn links_return_if_the_target_is_deleted_before_the_source_leaves() {
    let office = Box::pin(Office::start()).await;
    let job = Box::pin(office.stall(0, 1, true)).await;
    let forward = TransferChange::ForwardLinks { from: job.from, to: job.to, links: vec![office.link] };
    office.services.transfers.commit(forward).await.unwrap();
    office.services.identity.delete_user(job.to, true).await.unwrap();
    assert_eq!(office.finish(job.id).await.state, GONE);
    assert_eq!(office.holder().await, Some(job.from));
}

#[tokio::test]
async fn a_folder_is_passed_on_only_after_its_links_are_forwarded() {
    let office = Box::pin(Office::start()).await;
    let first = Box::pin(office.stall(0, 1, true)).await;
    let second = Box::pin(office.begin_transfer(1, 2)).await;
    assert!(matches!(Box::pin(office.services.transfers.attempt(second.id, false)).await, Err(Error::Busy(_))));
    assert_eq!(office.finish(first.id).await.state, DONE);
    assert_eq!(office.finish(second.id).await.state, DONE);
    assert_eq!(office.holder().await, Some(second.to));
}

#[tokio::test]
async fn an_entry_of_a_new_drive_is_not_taken_for_the_copy() {
    let office = Box::pin(Office::start()).await;
    let job = Box::pin(office.stall(0, 1, false)).await;
    let drive = &office.services.drive;
    let ben = &office.people[1];
    let bucket = BucketName::parse(&bucket_names(&ben.principal)[0]).unwrap();
    drive.metadata.drop_bucket(job.to, &bucket).await.unwrap();
    // Drives are told apart by the millisecond of their creation.
    sleep(Duration::from_millis(20)).await;
    let other = drive.create_folder(ben, tree_path("/other").unwrap(), false).await.unwrap();
    assert_eq!(Some(other.record.id), job.copy);
    assert_eq!(office.finish(job.id).await.state, GONE);
    drive.entry(&office.people[0], box_folder()).await.unwrap();
}

#[tokio::test]
async fn a_copy_from_an_earlier_seal_is_not_linked() {
    let office = Box::pin(Office::start()).await;
    let job = Box::pin(office.stall(0, 1, false)).await;
    let ended = office.finish(job.id).await;
    assert_eq!(ended.state, DONE);
    assert_ne!(ended.copy, job.copy);
}
