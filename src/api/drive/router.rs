//! Router of the drive API. Every handler authenticates the caller before it reads the body.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use http::Uri;
use onggi_cluster::id::UserId;
use onggi_cluster::metadata::master_keys::MasterKeys;
use onggi_services::accounts::AccountService;
use onggi_services::drive::DriveService;
use onggi_services::drive::actor::Actor;
use onggi_services::drive::contents::ContentSearch;
use onggi_services::drive::shares::ShareService;
use onggi_services::drive::thumbnails::Thumbnails;
use onggi_services::presign::Presigner;
use onggi_services::{KeyPair, Services};
use onggi_tasks::jobs::Jobs;
use onggi_web_middleware::routes;
use onggi_web_middleware::routes::router_from_operations;
use utoipa_axum::router::UtoipaMethodRouter;

use crate::compat::wopi::editor::Editor;
use crate::compat::{dropbox, google, tus, webdav, wopi};
use crate::cursor::{CursorKey, SealKey};
use crate::operations::{
    account, activity, comments, download, entries, links, listing, members, presigned_upload, resume_upload,
    revisions, rewind, search, share, thumbnail, transfers, upload,
};

/// The state of the drive API. It is cheap to clone.
#[derive(Clone)]
pub struct DriveApi {
    services: Services,
    cursors: CursorKey,
    shared_cursors: CursorKey,
    member_cursors: SealKey,
    uploads: SealKey,
    temporary_links: SealKey,
    searches: SealKey,
    office_tokens: SealKey,
    presigner: Arc<Presigner>,
    options: DriveOptions,
    _thumbnail_cleaner: Option<Arc<Jobs>>,
}

/// The operator's settings for the drive API.
#[derive(Clone, Default)]
pub struct DriveOptions {
    pub thumbnails: Option<Thumbnails>,
    pub contents: Option<ContentSearch>,
    pub suggests_users: bool,
    pub trash_retention: Duration,
    pub editor: Option<Editor>,
}

impl DriveApi {
    pub fn new(services: Services, presigner: Presigner, master_keys: impl Into<MasterKeys>) -> Self {
        let master_key = &master_keys.into();
        Self {
            services,
            cursors: CursorKey::derive(master_key),
            shared_cursors: CursorKey::derive_shared(master_key),
            member_cursors: SealKey::derive(master_key, "onggi member cursor v1"),
            uploads: SealKey::derive_lasting(master_key, "onggi presigned upload v1"),
            temporary_links: SealKey::derive(master_key, "onggi temporary link v1"),
            searches: SealKey::derive(master_key, "onggi search v1"),
            office_tokens: SealKey::derive(master_key, "onggi office token v1"),
            presigner: Arc::new(presigner),
            options: DriveOptions::default(),
            _thumbnail_cleaner: None,
        }
    }

    pub fn with_options(self, options: DriveOptions) -> Self {
        let cleaner = options.thumbnails.as_ref().and_then(|thumbnails| thumbnails.spawn_cleanup(self.drive()));
        Self { options, _thumbnail_cleaner: cleaner.map(Arc::new), ..self }
    }

    pub(crate) fn thumbnails(&self) -> Option<&Thumbnails> {
        self.options.thumbnails.as_ref()
    }

    pub(crate) fn contents(&self) -> Option<&ContentSearch> {
        self.options.contents.as_ref()
    }

    pub(crate) fn suggests_users(&self) -> bool {
        self.options.suggests_users
    }

    pub(crate) fn trash_retention(&self) -> Duration {
        self.options.trash_retention
    }

    pub(crate) fn editor(&self) -> Option<&Editor> {
        self.options.editor.as_ref()
    }

    pub(crate) fn office_tokens(&self) -> &SealKey {
        &self.office_tokens
    }

    pub fn services(&self) -> &Services {
        &self.services
    }

    pub(crate) fn drive(&self) -> &DriveService {
        &self.services.drive
    }

    pub(crate) fn cursors(&self) -> &CursorKey {
        &self.cursors
    }

    pub(crate) fn shared_cursors(&self) -> &CursorKey {
        &self.shared_cursors
    }

    /// Returns the key that seals the cursor of a space together with the member who got it.
    pub(crate) fn member_cursors(&self) -> &SealKey {
        &self.member_cursors
    }

    /// Returns the cursor key for an actor. Cursors of a user's own drive are not valid in shared folders, and vice
    /// versa.
    pub(crate) fn cursors_of(&self, actor: &Actor) -> &CursorKey {
        if actor.member.is_some() { &self.shared_cursors } else { &self.cursors }
    }

    pub(crate) fn accounts(&self) -> &AccountService {
        &self.services.accounts
    }

    /// Returns the key that seals presigned uploads.
    pub(crate) fn uploads(&self) -> &SealKey {
        &self.uploads
    }

    pub(crate) fn temporary_links(&self) -> &SealKey {
        &self.temporary_links
    }

    /// Returns the key that seals the cursors of searches.
    pub(crate) fn searches(&self) -> &SealKey {
        &self.searches
    }

    pub fn presigner(&self) -> &Presigner {
        &self.presigner
    }

    /// The address of S3 for a client that used this origin.
    pub fn s3_address(&self, origin: &str) -> String {
        let host = origin.parse::<Uri>().ok().and_then(|uri| uri.host().map(str::to_owned));
        self.presigner.base(host.as_deref().unwrap_or("localhost"))
    }

    pub fn drive_key(&self, user: UserId) -> KeyPair {
        self.services.identity.drive_key(user)
    }

    pub(crate) fn shares(&self) -> &ShareService {
        &self.services.shares
    }

    pub fn router(self) -> Router {
        Router::from(router_from_operations(operations()))
            .merge(google::router())
            .merge(tus::router())
            .merge(dropbox::router())
            .merge(webdav::router())
            .merge(wopi::router())
            .with_state(self)
    }
}

/// The operations of the native API. Both the routes and the API description are made from this table. Compatible APIs
/// have their own routers.
pub fn operations() -> Vec<UtoipaMethodRouter<DriveApi>> {
    vec![
        routes!(account::account),
        routes!(upload::upload),
        routes!(resume_upload::resume_upload, resume_upload::upload_session, resume_upload::cancel_upload),
        routes!(resume_upload::copy_range),
        routes!(presigned_upload::parts),
        routes!(presigned_upload::complete),
        routes!(presigned_upload::cancel),
        routes!(download::download_by_get, download::download),
        routes!(download::download_zip_by_get, download::download_zip),
        routes!(thumbnail::thumbnail),
        routes!(entries::metadata),
        routes!(entries::check_contents),
        routes!(entries::create_folder),
        routes!(entries::move_entry),
        routes!(entries::copy_entry),
        routes!(entries::list_copies),
        routes!(entries::delete),
        routes!(entries::list_trash),
        routes!(entries::undelete),
        routes!(entries::purge),
        routes!(rewind::rewind),
        routes!(rewind::allow),
        routes!(rewind::undo),
        routes!(revisions::list_revisions),
        routes!(revisions::restore),
        routes!(revisions::update_revision),
        routes!(revisions::delete_revision),
        routes!(revisions::check_revisions),
        routes!(comments::list),
        routes!(comments::add),
        routes!(comments::edit),
        routes!(comments::delete),
        routes!(comments::suggest),
        routes!(comments::mentions),
        routes!(listing::list),
        routes!(listing::list_continue),
        routes!(listing::check_timeline),
        routes!(listing::latest_cursor),
        routes!(listing::wait),
        routes!(listing::events),
        routes!(search::search),
        routes!(search::contents::search_contents),
        routes!(search::text::file_text),
        routes!(activity::activity),
        routes!(activity::star),
        routes!(activity::list_starred),
        routes!(activity::list_shared_starred),
        routes!(activity::recent),
        routes!(transfers::create),
        routes!(transfers::list),
        routes!(transfers::accept),
        routes!(transfers::decline),
        routes!(transfers::cancel),
        routes!(transfers::follow),
        routes!(links::create),
        routes!(links::list),
        routes!(links::update),
        routes!(links::revoke),
        routes!(members::set),
        routes!(members::set_team),
        routes!(members::remove_team),
        routes!(members::suggest),
        routes!(members::list),
        routes!(members::count),
        routes!(members::remove),
        routes!(members::shared_with_me),
        routes!(members::leave),
        routes!(members::rename_space),
        routes!(share::unlock),
        routes!(share::list),
        routes!(share::send),
        routes!(share::send_zip),
        routes!(thumbnail::shared_thumbnail),
        routes!(search::encoding::shared_text_encoding),
        routes!(share::uploads::upload),
        routes!(share::uploads::resume, share::uploads::cancel),
    ]
}
