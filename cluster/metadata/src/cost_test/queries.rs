//! The queries. A public function whose first parameter is a view must be called here.

use std::path::Path;

use super::objects::{DESTINATION, HISTORY, LOCKED, MAIN, TARGET, UPLOAD};
use super::trees::{SESSION, at, entry, path};
use super::*;
use crate::account::iam::{self, ListIdentities, Term};
use crate::account::{self, UserRecord, person, team};
use crate::bucket_range::{self, Edge, NameRange, RangeView, Replaces, SettingsCopy};
use crate::expiry::LatestTime;
use crate::id::{EntryId, GrantId, LinkId, NodeId, TokenId, VolumeId};
use crate::key::{BucketSpace, SystemSpace};
use crate::mail::{MailKind, query as mails};
use crate::object::Content;
use crate::object::command::VersionSelector;
use crate::object::query::{ListObjects, ListVersions};
use crate::replication::source::{self, Source};
use crate::tree::command::{At, Rewind};
use crate::tree::query::{Activity, ChangesAfter, SharedFolder, Walk, as_bucket, shared_folder};
use crate::tree::twins::{OtherDriveId, SideEntry};
use crate::tree::{comments, dav, query as tree};
use crate::upload::query::ListUploads;
use crate::{
    backup, bucket, dialect, lifecycle, master_keys, membership, named_key, notification, object, rate_limit, region,
    replication, spread, tier, transition, upload, usage, volume,
};

macro_rules! measure {
    ($bed:ident, $view:ident, $growth_max:ident: $($query:expr;)*) => {$(
        $bed.disk.read.set(0);
        let $view: &dyn MetadataView = &$bed.disk;
        let _ = $query.unwrap();
        $bed.record_cost(stringify!($query).to_owned(), $growth_max);
    )*};
}

pub(super) fn measure(bed: &mut Bed) {
    measure_accounts(bed);
    measure_spaces(bed);
    measure_teams(bed);
    measure_cluster(bed);
    measure_mail(bed);
    measure_buckets(bed);
    measure_ranges(bed);
    measure_trees(bed);
}

fn measure_accounts(bed: &mut Bed) {
    let users = ListIdentities { limit: PAGE, ..ListIdentities::default() };
    let groups = ListIdentities { kind: iam::GROUP, ..users.clone() };
    measure! { bed, view, FLAT:
        account::query::cluster(view);
        account::query::user(view, ANN);
        account::query::user_by_name(view, "ann");
        account::query::key_maker(view, "full1");
        account::query::access_key(view, "full1");
        account::query::bucket_names_of(view, UserId::ROOT, PAGE);
        account::query::password(view, ANN);
        account::factor::factors(view, ANN);
        account::factor::is_required_of_all(view);
        account::factor::needs_second_factor(view, ANN);
        account::query::grant(view, owner(), GrantId(1));
        person::person_of(view, "ann");
        person::find_by_user(view, ANN);
        iam::limited_key(view, "u001");
        iam::iam_user(view, ANN, "u001");
        iam::iam_identity(view, ANN, "u001");
        iam::linked_policies(view, ANN, vec!["group/all".to_owned()]);
        iam::list_identities(view, ANN, &users);
        iam::list_identities(view, ANN, &groups);
        iam::list_linked(view, ANN, "group/all", "", PAGE);
        iam::find(view, ANN, Term::KeyOf(Some("u001")), "", PAGE);
        iam::find(view, ANN, Term::Id("none"), "", PAGE);
        iam::find(view, ANN, Term::Unpinned, "", PAGE);
    }
    measure! { bed, view, LINEAR:
        tier::dependents::dependents(view, &[owner()]);
        account::query::users(view);
        rate_limit::rate_limits(view);
        account::query::access_keys(view, ANN);
        account::query::grants(view, owner());
        person::unchecked(view, 0, PAGE);
        person::list_in_directory(view);
        iam::limited_keys(view, ANN);
        iam::attachments(view, ANN, &["policy/all".to_owned()]);
    }
}

fn measure_spaces(bed: &mut Bed) {
    measure! { bed, view, FLAT:
        account::space::is_space(view, ANN);
        account::space::is_person(view, ANN);
        account::space::title(view, ANN);
    }
    measure! { bed, view, LINEAR:
        account::space::people(view);
        account::space::spaces(view);
    }
}

fn measure_teams(bed: &mut Bed) {
    let big = system::big_team(bed);
    let groups = [system::team_named("none")];
    measure! { bed, view, FLAT:
        team::team(view, big);
        team::team_by_key(view, "t1");
        team::members(view, big, PAGE);
        team::membership(view, big, ANN);
        team::teams_of(view, ANN);
        account::departure::by_user(view, ANN, ANN);
    }
    measure! { bed, view, LINEAR:
        team::teams(view);
        account::departure::all(view);
        account::departure::in_space(view, ANN);
        team::shares(view, big);
        team::plan(view, ANN, &groups);
        team::missing(view, &groups);
    }
}

/// The lists of nodes, groups, regions, targets and named keys are linear in their own few rows, whose number does not
/// grow in this test.
fn measure_cluster(bed: &mut Bed) {
    let ann = UserRecord { id: ANN, admin: false, ..any() };
    measure! { bed, view, FLAT:
        crate::view::record::<account::ClusterRecord>(view, &SystemSpace.cluster());
        membership::query::nodes(view);
        membership::query::node(view, NodeId(1));
        membership::query::node_of_disk(view, &[1; 16]);
        membership::query::join_token(view, TokenId(id(1)));
        membership::query::authority(view);
        membership::query::levels(view);
        membership::disk_kind::disk_kinds(view);
        membership::query::groups(view);
        membership::query::group(view, GROUP);
        membership::query::splits(view);
        volume::volume(view, VolumeId(1));
        volume::recorded_tolerance(view);
        tier::tiers(view);
        tier::marks(view, tier::TierId(1));
        master_keys::stored_record(view);
        dialect::stored_dialect(view);
        named_key::named_key(view, "key");
        named_key::named_keys(view);
        crate::remote::remote(view, crate::remote::RemoteId(1));
        crate::remote::remote_by_name(view, "far");
        crate::remote::remotes(view);
        replication::mirror::mirror_of(view, crate::remote::RemoteId(1));
        crate::remote::uses(view, crate::remote::RemoteId(1), PAGE);
        notification::query::notification_targets(view);
        notification::query::notification_target(view, TARGET);
        notification::query::notified_users(view);
        region::query::regions(view);
        region::query::region(view, "eu");
        region::query::region_tokens(view);
        region::query::accounts_revision(view);
        region::query::region_accounts(view, "eu");
        region::query::accepted_home(view, "eu");
        region::query::mirror_targets(view);
        region::query::is_mirrored(view, &ann);
        region::query::home_of(view, ANN);
        region::query::mirrored_users(view, &id(1), 1..=5);
        region::query::users_between(view, 1..=5);
        region::query::predecessor(view, &any());
        object::saving::saved_bytes(view, &[owner()]);
        tier::usage::usage(view, &[owner()]);
        backup::restore(view);
        backup::restored_blob(view, any());
        crate::source::query::source_job(view, ANN, MAIN);
        backup::translate(view, owner(), &mut [], Level::NEWEST);
    }
    measure! { bed, view, LINEAR:
        Applier::open(view, GROUP);
        membership::query::join_tokens(view);
        volume::volumes(view);
        bucket::query::dropped_buckets(view);
        lifecycle::query::lifecycle_marks(view);
        crate::source::query::source_jobs(view);
        replication::query::replicated_buckets(view);
        backup::derived_rows(view, UserId::ROOT, owner(), Level::NEWEST);
        account::query::confirmed_bucket_names(view, UserId::ROOT, |_| true);
        spread::buckets(view, UserId::ROOT, "", None);
        spread::keys_in(view, spread::window(owner()));
        bucket::quota::bytes_in(view, owner(), spread::window(owner()));
    }
}

fn measure_mail(bed: &mut Bed) {
    let ann = mails::recipient(&bed.disk, ANN).unwrap().unwrap();
    measure! { bed, view, FLAT:
        mails::recipient(view, ANN);
        mails::mail_link(view, &ann, MailKind::Address);
        mails::usable_link(view, &ann, &[0; 32], LatestTime { unix_ms: 0 });
        mails::queued_mail(view, ANN, MailKind::Shares);
        mails::mail_state(view);
        mails::address(view, ANN);
        mails::is_full_space_news(view, ANN, any(), 0);
    }
    measure! { bed, view, LINEAR:
        mails::alarm_recipients(view);
        mails::backlog(view, u64::MAX, PAGE);
    }
}

fn objects_with(prefix: &str, delimiter: &str) -> ListObjects {
    ListObjects { prefix: prefix.to_owned(), delimiter: Some(delimiter.to_owned()), after: None, limit: PAGE }
}

fn versions_with(prefix: &str, delimiter: &str) -> ListVersions {
    ListVersions { prefix: prefix.to_owned(), delimiter: Some(delimiter.to_owned()), after: None, limit: PAGE }
}

fn measure_buckets(bed: &mut Bed) {
    let owner = owner();
    let key = objects::key();
    let now_ms = bed.time_ms;
    let main = BucketSpace::new(owner, MAIN);
    let history = BucketSpace::new(owner, HISTORY);
    let keys = membership::RangeRecord { first: owner, last: owner };
    let search = transition::query::WorkSearch { keys, from: Vec::new(), limit: PAGE, epoch: 1, now_ms };
    let locked = bucket::query::bucket_by_id(&bed.disk, owner, LOCKED).unwrap().unwrap();
    let (_, row) = replication::query::outbox(&bed.disk, main, DESTINATION, None, 1).unwrap().remove(0);
    let with_source = bucket::BucketRecord { source: Some(any()), ..bucket::BucketRecord::new(MAIN, String::new(), 0) };
    let uploads = ListUploads { limit: PAGE, ..ListUploads::default() };
    measure! { bed, view, FLAT:
        bucket::query::bucket_name(view, "u001");
        bucket::query::key_of_name(view, UserId::ROOT, "u001");
        spread::keys_of(view, UserId::ROOT);
        bucket::query::bucket_names(view, None, PAGE);
        bucket::query::bucket(view, owner, "main");
        bucket::query::bucket_by_id(view, owner, MAIN);
        bucket::query::buckets(view, owner, "", None, PAGE);
        bucket::query::bucket_policy(view, owner, MAIN);
        bucket::query::counters(view, owner, MAIN);
        bucket::query::owner_totals(view, owner);
        object::query::version(view, owner, MAIN, &key, VersionSelector::Latest);
        object::query::version(view, owner, MAIN, "gone/001", VersionSelector::Latest);
        object::query::list_objects(view, owner, MAIN, &objects_with("", ""));
        object::query::list_objects(view, owner, MAIN, &objects_with("", "/"));
        object::query::list_objects(view, owner, MAIN, &objects_with("gone/", ""));
        object::query::list_versions(view, owner, MAIN, &versions_with("", ""));
        object::query::list_versions(view, owner, MAIN, &versions_with("", "/"));
        upload::query::upload(view, owner, MAIN, &key, UPLOAD);
        upload::query::parts(view, owner, MAIN, UPLOAD, 0, PAGE);
        upload::query::part(view, owner, MAIN, UPLOAD, 1);
        upload::query::manifest(view, owner, MAIN, UPLOAD);
        upload::query::completed_upload(view, owner, MAIN, UPLOAD);
        upload::query::blob_is_referenced(view, any());
        upload::query::list_uploads(view, owner, MAIN, &uploads);
        bucket_range::query::available_uploads(view, main, &uploads);
        transition::query::find_work(view, &search);
        transition::query::survey(view, main);
        transition::query::queue_page(view, (main, transition::query::Lane::Moves), None, now_ms, PAGE);
        transition::query::version_to_move(view, main, &key, row.version);
        lifecycle::query::lifecycle(view, owner, HISTORY);
        lifecycle::query::lifecycle_of(view, owner, &locked);
        lifecycle::query::expired_versions(view, history, &versions_with("", ""), now_ms);
        notification::query::notifications(view, owner, MAIN);
        notification::query::event_counts(view, owner);
        notification::query::events(view, owner, TARGET, PAGE);
        notification::query::events_from(view, owner, TARGET, 1, PAGE);
        replication::query::replication(view, owner, MAIN);
        replication::query::outbox_counts(view, main);
        replication::query::outbox(view, main, DESTINATION, None, PAGE);
        replication::query::dead_letters(view, main, DESTINATION, PAGE);
        replication::query::resync(view, main, DESTINATION);
        replication::query::marks(view, main);
        replication::mirror::wanted(view, main, &replication::ReplicationRecord::default(), DESTINATION, &row.key);
        replication::mirror::checks(view, main, DESTINATION, None, PAGE);
        replication::mirror::uploads(view, main, DESTINATION, PAGE);
        replication::mirror::destinations_with_records(view, main);
        Source::read(view, owner, MAIN, &row);
        source::parts(view, owner, &Content::Empty);
        source::fallbacks(view, owner, &any());
        object::external::query::body(view, owner, &any());
        object::external::query::page(view, main, None, PAGE);
        object::external::query::of_version(view, main, &key, any(), PAGE);
        object::external::query::has_bodies(view, main, &key);
        object::external::query::has_bodies_at_source(view, main, &key);
        object::external::query::locators(view, main, &key, PAGE);
        object::external::query::totals(view, owner);
        crate::source::query::needs_source(view, owner, &with_source, &key, VersionSelector::Latest);
        crate::source::query::may_hide_objects(view, main, &key);
        crate::source::query::first_marked_key(view, main, &key);
    }
    measure! { bed, view, LINEAR:
        bucket::query::drop_refusal(view, owner, &locked, now_ms, Level::NEWEST);
        usage::history(view, owner, now_ms, usage::DAYS);
    }
}

fn measure_ranges(bed: &mut Bed) {
    let home = ranges::home();
    let peer = ranges::upper().owner;
    let record = bucket::query::bucket_by_id(&bed.disk, home.owner, home.bucket).unwrap().unwrap();
    let now_ms = bed.time_ms;
    measure! { bed, view, FLAT:
        bucket_range::query::holds(view, home.owner, &record, "key/001");
        bucket_range::query::has_lock(view, home.owner, &record, &NameRange::ALL);
        bucket_range::query::first_lock(view, home);
        bucket_range::query::names_at_edge(view, home, &NameRange::ALL, Edge::Upper, PAGE);
        bucket_range::query::home_of(view, peer);
        bucket_range::query::home_or_own_id(view, home);
        bucket_range::query::links(view, home.owner);
        bucket_range::query::messages_at_rest(view, home.owner);
        bucket_range::query::link(view, home.owner, peer);
        bucket_range::query::waiting_messages(view, home.owner, peer);
        bucket_range::query::first_message_of_move(view, home.owner, peer, 1..=2);
        bucket_range::query::answer(view, peer, any());
        bucket_range::query::has_expired_answers(view, peer, now_ms);
        bucket_range::query::map(view, UserId::ROOT, home.bucket);
        bucket_range::query::maps(view);
        bucket_range::query::range_ids(view, UserId::ROOT, home.bucket);
        bucket_range::query::ranged_users(view);
        SettingsCopy::read(view, home);
        Replaces::read(view, home, "key/001");
        RangeView::new(view, home.owner, &record).get(&home.object("key/001"));
    }
}

fn measure_trees(bed: &mut Bed) {
    let space = trees::space();
    let root = EntryId::ROOT;
    let other = any::<OtherDriveId>();
    let nested = entry(bed, "nested");
    let wide = entry(bed, "wide");
    let file = entry(bed, "revised");
    let top = tree::find(&bed.disk, space, &At::Entry(nested)).unwrap().unwrap();
    let revised = tree::find(&bed.disk, space, &At::Entry(file)).unwrap().unwrap().record;
    let shared = SharedFolder::open(&bed.disk, space, nested, ANN).unwrap().unwrap();
    let item = tree::trash(&bed.disk, space, None, 1).unwrap().remove(0);
    let prefix = String::new();
    let walk = Walk { folder: nested, prefix, recursive: true, after: None, unchanged_since: None, limit: PAGE };
    let recent = Activity { folder: root, before: u64::MAX, files_only: true, limit: PAGE };
    let rewind = Rewind { folder: root, to_ms: bed.time_ms, cursor: None, limit: PAGE as u32 };
    measure! { bed, view, FLAT:
        tree::tree(view, owner(), TREE);
        tree::find(view, space, &at("nested/001/file"));
        tree::find_below(view, space, top, &path("001/file"));
        tree::find_anywhere(view, space, file);
        tree::route_of(view, space, nested);
        tree::entry_location(view, space, file);
        tree::occupant(view, space, wide, "001");
        tree::list_folder(view, space, wide, None, PAGE);
        tree::walk(view, space, &walk);
        tree::walk_where(view, space, &walk, &|_, _| false);
        tree::originals(view, space, nested, None, PAGE);
        tree::copies(view, space, None, PAGE);
        tree::revision(view, space, &revised, 1);
        tree::revisions(view, space, file, None, PAGE);
        tree::all_revisions(view, space, None, PAGE);
        tree::trash(view, space, None, PAGE);
        tree::trash_item(view, space, item.seq);
        tree::brake(view, space);
        tree::session(view, space, SESSION);
        tree::sessions(view, space, None, PAGE);
        tree::link(view, space, LinkId(id(1)));
        tree::links(view, space, None, PAGE);
        tree::member(view, space, nested, ANN);
        tree::activity(view, space, recent);
        tree::activity(view, space, Activity { files_only: false, ..recent });
        tree::changes(view, space, root, true, &ChangesAfter::default(), PAGE);
        tree::feed_events(view, space, 0, PAGE);
        tree::vacated_places(view, space, 1, PAGE);
        tree::stamp(view, space, 1);
        tree::has_been_at(view, space, u64::MAX, 0);
        tree::expired_stamps(view, space, u64::MAX, PAGE);
        tree::preview(view, space, &rewind);
        tree::earliest(view, space);
        tree::region_drive(view, space, &other);
        tree::region_drives(view, space);
        tree::region_mark(view, space, &other);
        tree::twin(view, space, &other, file);
        tree::twin_of(view, space, &other, file);
        tree::twins_beyond(view, space, &other, 0, PAGE);
        tree::comparisons(view, space, &other, PAGE);
        tree::waiting_last(view, space, &other, &[SideEntry::here(file)]);
        tree::unsettled(view, space, &other, None, PAGE);
        SharedFolder::open(view, space, nested, ANN);
        shared.find(view, &at("001/file"));
        shared.holds_trashed(view, &item);
        shared.held_trashed(view, &item);
        shared.holds_or_held(view, file);
        comments::comments(view, space, file, 0, PAGE);
        comments::comment(view, space, file, 1);
        comments::counts(view, space, &[nested, file].into());
        comments::mentions(view, space, ANN, None, PAGE);
        crate::transfer::transfer(view, 1);
        crate::transfer::link_holder(view, LinkId(id(1)));
        crate::tree::transfer::names_below(view, space, root, file);
        crate::tree::transfer::attachment::attachments(view, space, &[], PAGE);
        dav::dav(view, space, file);
        dav::entries_with(view, space, root, PAGE, |_| true);
        as_bucket::file_at(view, space, &path("gone1"));
        as_bucket::version(view, space, &path("revised"), VersionSelector::Latest);
        as_bucket::list_objects(view, space, &objects_with("", ""));
        as_bucket::list_objects(view, space, &objects_with("", "/"));
        as_bucket::list_objects(view, space, &objects_with("a", ""));
        as_bucket::list_versions(view, space, &versions_with("revised", ""));
    }
    measure! { bed, view, LINEAR:
        tree::session_parts(view, space, SESSION);
        tree::members(view, space, nested);
        tree::all_members(view, space);
        crate::transfer::transfers(view);
        shared_folder::shared(view, owner());
    }
}

/// Returns the names of the public functions below a folder whose first parameter is a view.
fn queries_in(folder: &Path) -> Vec<String> {
    let mut names = Vec::new();
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            names.extend(queries_in(&path));
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let functions = text.split("pub fn ").skip(1).filter_map(|rest| rest.split_once('('));
        let queries = functions.filter(|(_, parameters)| parameters.trim_start().starts_with("view: &"));
        names.extend(queries.map(|(name, _)| name.split('<').next().unwrap().to_owned()));
    }
    names
}

#[test]
fn every_query_is_measured() {
    let all = queries_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
    let here = include_str!("queries.rs");
    let is_called = |name: &&String| here.contains(&format!("::{name}(view")) || here.contains(&format!("::{name}::<"));
    let missing: Vec<_> = all.iter().filter(|name| !is_called(name)).collect();
    assert!(all.len() > 100 && missing.is_empty(), "{missing:?}");
}
