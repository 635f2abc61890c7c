//! The state that the takeover of MinIO's data shares with the list of hosts: the channel, and whether a takeover is
//! due.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use anyhow::Result;
use onggi_outbound::JsonClient;

use crate::hosts::channel::{Answer, Channel, Question};
use crate::hosts::{LOG_INTERVAL, List, PAUSE};

pub struct Link {
    pub(super) list: List,
    pub channel: Channel,
    /// The certificate authority to trust for HTTPS.
    authority: Option<PathBuf>,
    /// Whether some host has MinIO's data, and this host does not know that its takeover is complete.
    is_takeover_due: AtomicBool,
    pub is_formed: AtomicBool,
    outages: AtomicU64,
}

impl Link {
    pub(super) fn new(list: List, channel: Channel, authority: Option<PathBuf>, is_due: bool, is_formed: bool) -> Self {
        let is_formed = AtomicBool::new(is_formed);
        Self {
            list,
            channel,
            authority,
            is_takeover_due: AtomicBool::new(is_due),
            is_formed,
            outages: AtomicU64::new(0),
        }
    }

    pub fn client(&self) -> Result<JsonClient> {
        JsonClient::new(self.authority.as_deref())
    }

    pub fn is_first(&self) -> bool {
        self.list.own_index == 0
    }

    /// Returns the position of this host in the list.
    pub fn own_index(&self) -> usize {
        self.list.own_index
    }

    pub fn own_origin(&self) -> &str {
        &self.list.origins[self.list.own_index]
    }

    pub fn others(&self) -> Vec<String> {
        let own = &self.list.origins[self.list.own_index];
        self.list.origins.iter().filter(|origin| *origin != own).cloned().collect()
    }

    pub fn is_takeover_due(&self) -> bool {
        self.is_takeover_due.load(Ordering::SeqCst)
    }

    pub fn set_takeover_due(&self, is_due: bool) {
        self.is_takeover_due.store(is_due, Ordering::SeqCst);
    }

    /// Returns how many attempts of `ask_until_answered` have got no answer.
    pub fn outages(&self) -> u64 {
        self.outages.load(Ordering::SeqCst)
    }

    /// Asks until the host answers as a member, however long that takes.
    pub async fn ask_until_answered(&self, client: &JsonClient, origin: &str, question: Question) -> Answer {
        let mut last_logged: Option<Instant> = None;
        loop {
            let why = match self.channel.ask(client, origin, question.clone()).await {
                Ok(Answer::New { .. }) => format!("{origin} has not joined"),
                Ok(answer) => return answer,
                Err(why) => why,
            };
            self.outages.fetch_add(1, Ordering::SeqCst);
            if last_logged.is_none_or(|last_logged| last_logged.elapsed() >= LOG_INTERVAL) {
                last_logged = Some(Instant::now());
                tracing::warn!(why, "the takeover waits for a machine");
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
