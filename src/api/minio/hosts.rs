//! Forms one cluster from MinIO's list of hosts (docs/internals/nodes.md#lists-of-hosts).
//!
//! This module decides which host founds the cluster, which hosts get a join token, when the cluster counts as formed,
//! and which start sets root's key.
//!
//! Invariant: only the first host founds a cluster, and only while every other host reports that it has no cluster.

pub mod channel;
mod link;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::future::join_all;
use http::{HeaderMap, StatusCode};
use onggi_admin::message::Safety;
use onggi_admin::router::System;
use onggi_cluster::membership::JoinToken;
use onggi_config::private_file;
use onggi_config::setting::HostPort;
use onggi_gateway::extension::{ExtensionContext, Invitation};
use onggi_s3::reply::{self, Reply};
use onggi_services::{KeyPair, Secret};
use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::admin::existing;
use crate::hosts::channel::{Answer, Channel, Question};
pub use crate::hosts::link::Link;
use crate::operator::Operator;
use crate::takeover::Takeover;

pub const PATH: &str = "/minio/onggi/v1/hosts";

const PAUSE: Duration = Duration::from_millis(250);
const LOG_INTERVAL: Duration = Duration::from_secs(5);
const TOKEN_LIFETIME: Duration = Duration::from_secs(10 * 60);
const ANSWERED_MAX: usize = 4096;

// Files in the data directories.
/// The file with the token of a join in progress, because only the same token can complete an interrupted join.
const TOKEN_FILE: &str = "minio-join-token";
/// The marker file that says that the cluster has once reached the failure tolerance that the list implies.
const FORMED_FILE: &str = "minio-formed";
/// The marker file that says that some host had MinIO data to take over when this host looked for its cluster.
const TAKEOVER_FILE: &str = "minio-takeover-due";
/// The file with the fingerprint of the root credentials with which this host was last started.
const ROOT_FILE: &str = "minio-root";

#[derive(Debug, PartialEq)]
pub struct List {
    /// The hosts' origins, like `http://minio1:9000`, without duplicates and in the order of the arguments.
    pub origins: Vec<String>,
    /// The index of this process in `origins`.
    pub own_index: usize,
}

/// The safety that a list implies. The cluster counts as formed once it has reached it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    HostsMayFail(u64),
    /// Each of two hosts has everything. Neither may fail, because requests need both.
    /// `disks_min` is the number of disks of the smaller host. If that is too few for a mirror, there is nothing to
    /// wait for.
    Mirror {
        disks_min: u64,
    },
}

impl Goal {
    fn is_reached(self, safety: &Safety) -> bool {
        match self {
            Self::HostsMayFail(hosts) => safety.hosts_may_fail >= hosts,
            Self::Mirror { disks_min } => {
                let is_impossible = safety.disks_needed_for_mirror.is_some_and(|needed| needed > disks_min);
                // A third machine may have joined with a token, and ended the mirror.
                safety.mirror.is_some_and(|mirror| mirror.is_complete) || safety.hosts_may_fail > 0 || is_impossible
            }
        }
    }
}

pub struct Hosts {
    pub link: Arc<Link>,
    goal: Goal,
    data_dirs: Vec<PathBuf>,
    /// Whether this host has no cluster, and has begun neither to found nor to join one.
    is_new: AtomicBool,
    /// The ids of the requests that got a token, so that a replayed request cannot fill the list of tokens.
    served_request_ids: Mutex<VecDeque<String>>,
}

impl Hosts {
    /// Creates the state for a list of hosts. `authority` is a certificate authority to trust for HTTPS.
    pub fn new(
        list: List,
        goal: Goal,
        data_dirs: Vec<PathBuf>,
        authority: Option<PathBuf>,
        root: &KeyPair,
    ) -> Result<Self> {
        let is_formed = data_dirs.iter().any(|data_dir| data_dir.join(FORMED_FILE).exists());
        let is_due = data_dirs.iter().any(|data_dir| data_dir.join(TAKEOVER_FILE).exists());
        let link = Arc::new(Link::new(list, Channel::new(root)?, authority, is_due, is_formed));
        let is_new = AtomicBool::new(false);
        let served_request_ids = Mutex::default();
        Ok(Self { link, goal, data_dirs, is_new, served_request_ids })
    }

    fn own_origin(&self) -> &str {
        self.link.own_origin()
    }

    /// Waits until a member invites this host, or until this host may found the cluster.
    pub async fn find_cluster(&self, data_dir: &Path) -> Result<Option<Invitation>> {
        let client = self.link.client()?;
        let file = data_dir.join(TOKEN_FILE);
        let earlier = private_file::read(&file).with_context(|| format!("read {}", file.display()))?;
        let earlier_id = earlier.as_deref().and_then(|text| Some(JoinToken::parse(text).ok()?.token.to_string()));
        let others: Vec<&String> =
            self.link.list.origins.iter().filter(|origin| *origin != self.own_origin()).collect();
        let mut last_logged = Instant::now();
        let mut were_all_new = false;
        self.is_new.store(true, Ordering::SeqCst);
        loop {
            let requests = others.iter().map(|other| self.link.channel.ask(&client, other, Question::State));
            let answers = join_all(requests.collect::<Vec<_>>()).await;
            let mut obstacles = Vec::new();
            for (other, answer) in others.iter().zip(answers) {
                let answer = match answer {
                    Ok(Answer::Member) => {
                        self.link.channel.ask(&client, other, Question::Invite { earlier: earlier_id.clone() }).await
                    }
                    answer => answer,
                };
                match answer {
                    Ok(Answer::Invited { peer, token, is_formed, has_takeover }) => {
                        self.note_takeover(data_dir, has_takeover)?;
                        self.is_new.store(false, Ordering::SeqCst);
                        self.link.is_formed.store(is_formed, Ordering::SeqCst);
                        let token = token.or(earlier).context("a member sent no join token")?;
                        let saved =
                            std::fs::create_dir_all(data_dir).and_then(|()| private_file::replace(&file, &token));
                        saved.with_context(|| format!("write {}", file.display()))?;
                        return Ok(Some(Invitation { member: HostPort(peer), token: Secret::new(token) }));
                    }
                    Ok(Answer::New { first, has_takeover }) if first == self.link.list.origins[0] => {
                        self.note_takeover(data_dir, has_takeover)?;
                    }
                    Ok(_) => obstacles.push(format!("{other} has another list of hosts")),
                    Err(why) => obstacles.push(why),
                }
            }
            // Two rounds must agree, because the answers of one round are not simultaneous: a host may have joined
            // another host that has been emptied since.
            if self.link.list.own_index == 0 && obstacles.is_empty() && were_all_new {
                self.is_new.store(false, Ordering::SeqCst);
                self.link.is_formed.store(false, Ordering::SeqCst);
                tracing::info!("no machine of the list has a cluster: this one creates it");
                return Ok(None);
            }
            were_all_new = obstacles.is_empty();
            if last_logged.elapsed() >= LOG_INTERVAL {
                last_logged = Instant::now();
                tracing::warn!(
                    why = obstacles.join("; "),
                    "waiting for a member, or for all machines of a new cluster"
                );
            }
            sleep(PAUSE).await;
        }
    }

    /// Records that some host has MinIO data to take over. Even a host with empty directories must not serve before
    /// that takeover, not even after a restart.
    fn note_takeover(&self, data_dir: &Path, has_takeover: bool) -> Result<()> {
        if has_takeover && !self.link.is_takeover_due() {
            let file = data_dir.join(TAKEOVER_FILE);
            let saved = std::fs::create_dir_all(data_dir).and_then(|()| private_file::replace(&file, ""));
            saved.with_context(|| format!("write {}", file.display()))?;
            self.link.set_takeover_due(true);
        }
        Ok(())
    }

    /// Answers another host while this host is still looking for its cluster. Returns `None` otherwise.
    pub fn answer_if_new(&self, headers: &HeaderMap) -> Option<Reply> {
        self.is_new.load(Ordering::SeqCst).then(|| match self.link.channel.open(self.own_origin(), headers) {
            Some((id, _)) => self.link.channel.reply(
                &id,
                &Answer::New { first: self.link.list.origins[0].clone(), has_takeover: self.link.is_takeover_due() },
            ),
            None => reply::empty(StatusCode::FORBIDDEN),
        })
    }

    pub async fn answer(
        &self,
        headers: &HeaderMap,
        root: &KeyPair,
        takeover: Option<&Takeover>,
        operator: &Operator,
        context: ExtensionContext<'_>,
    ) -> Reply {
        let Some((id, question)) = self.link.channel.open(self.own_origin(), headers) else {
            return reply::empty(StatusCode::FORBIDDEN);
        };
        let answer = match question {
            Question::State => Ok(Some(Answer::Member)),
            Question::Takeover => {
                let status = takeover.and_then(Takeover::status);
                Ok(status.map(|status| Answer::Takeover(Box::new(status))))
            }
            Question::File(question) => {
                let Some(takeover) = takeover else { return reply::empty(StatusCode::FORBIDDEN) };
                let Some(response) = takeover.serve_file(question).await else {
                    return reply::empty(StatusCode::SERVICE_UNAVAILABLE);
                };
                Ok(Some(Answer::File(response)))
            }
            Question::Unverified { bucket, key } => {
                let Some(takeover) = takeover else { return reply::empty(StatusCode::FORBIDDEN) };
                if let Err(error) = takeover.note_unverified(bucket, key).await {
                    tracing::warn!(error = format!("{error:#}"), "cannot record an unverified copy of another machine");
                    return reply::empty(StatusCode::SERVICE_UNAVAILABLE);
                }
                Ok(Some(Answer::Member))
            }
            Question::Settings(entries) => match operator.answer_settings(entries).await {
                Ok(answer) => Ok(Some(answer)),
                Err(error) => {
                    tracing::warn!(error = format!("{error:#}"), "cannot store the settings of another machine");
                    return reply::empty(StatusCode::SERVICE_UNAVAILABLE);
                }
            },
            Question::Service { action, process } => Ok(operator.answer_service(action, process)),
            Question::Invite { earlier } => self.invite(&id, earlier, root, context).await,
        };
        match answer {
            Ok(Some(answer)) => self.link.channel.reply(&id, &answer),
            Ok(None) => reply::empty(StatusCode::FORBIDDEN),
            Err(error) => {
                tracing::warn!(%error, "cannot invite a machine of the list");
                reply::empty(StatusCode::SERVICE_UNAVAILABLE)
            }
        }
    }

    async fn invite(
        &self,
        id: &str,
        earlier: Option<String>,
        root: &KeyPair,
        context: ExtensionContext<'_>,
    ) -> onggi_services::Result<Option<Answer>> {
        let cluster = &context.services.cluster;
        let identity = &context.services.identity;
        // The key is compared with the cluster's, because this host may still have a password that another host has
        // replaced.
        let known = existing(identity.credentials(&root.access_key).await)?;
        if known.is_none_or(|known| known.secret != root.secret) || !self.is_first_time(id).await {
            return Ok(None);
        }
        let peer = cluster.node(context.system.node()).await?.peer_address;
        let tokens = cluster.join_tokens().await?;
        let was_admitted =
            tokens.iter().any(|known| known.used_by.is_some() && Some(known.token.to_string()) == earlier);
        let token = if was_admitted { None } else { Some(cluster.invite(TOKEN_LIFETIME, None).await?.token.to_text()) };
        Ok(Some(Answer::Invited {
            peer,
            token,
            is_formed: self.is_formed(),
            has_takeover: self.link.is_takeover_due(),
        }))
    }

    async fn is_first_time(&self, id: &str) -> bool {
        let mut served_request_ids = self.served_request_ids.lock().await;
        if served_request_ids.iter().any(|known| known == id) {
            return false;
        }
        served_request_ids.truncate(ANSWERED_MAX);
        served_request_ids.push_front(id.to_owned());
        true
    }

    pub fn is_formed(&self) -> bool {
        self.link.is_formed.load(Ordering::SeqCst)
    }

    /// Waits until the cluster is formed, and records that on the disks.
    pub async fn watch(&self, system: &dyn System) {
        while !self.is_formed() && !self.goal.is_reached(&system.status().safety) {
            sleep(PAUSE).await;
        }
        if let Err(error) = self.write_to_disks(FORMED_FILE, "") {
            tracing::warn!(error = format!("{error:#}"), "the next start may wait for all machines again");
        }
        self.link.is_formed.store(true, Ordering::SeqCst);
    }

    /// Returns whether the root credentials are the same as at this host's last start. Such a restart must not undo a
    /// change that another host has made.
    pub fn has_same_root(&self) -> bool {
        let is_same = |data_dir: &PathBuf| {
            std::fs::read_to_string(data_dir.join(ROOT_FILE))
                .is_ok_and(|stored| stored == self.link.channel.fingerprint)
        };
        self.data_dirs.iter().any(is_same)
    }

    /// Records the root credentials of this start, and removes the join token. Call it when this host is a member and
    /// its root credentials have been applied.
    pub fn note_start(&self) -> Result<()> {
        for data_dir in &self.data_dirs {
            // A used token cannot admit another disk, so it is of no further use.
            let _ = private_file::remove(&data_dir.join(TOKEN_FILE));
        }
        self.write_to_disks(ROOT_FILE, &self.link.channel.fingerprint)
    }

    /// Writes a file to each disk. One successful write is enough, because the other disks may have failed.
    fn write_to_disks(&self, name: &str, text: &str) -> Result<()> {
        let disks = self.data_dirs.iter().filter(|data_dir| data_dir.join("drive.json").exists());
        let written =
            disks.map(|data_dir| private_file::replace(&data_dir.join(name), text)).reduce(|one, other| one.or(other));
        written.unwrap_or(Ok(())).with_context(|| format!("write {name}"))
    }
}

/// Returns the response to S3 requests before the cluster is formed.
pub fn not_formed() -> Reply {
    let message = "The hosts are still forming the cluster, please try again.";
    let mut reply =
        reply::xml(format!("<Error><Code>XMinioServerNotInitialized</Code><Message>{message}</Message></Error>"));
    *reply.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    reply
}
