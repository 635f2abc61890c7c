//! Samples of other regions, and of the tokens that introduce them.

use bytes::Bytes;

use super::{REQUEST, Sample, samples_of};
use crate::command::{Change, Command};
use crate::id::TokenId;
use crate::outcome::{Outcome, Refusal};
use crate::region::{NewRegion, RegionRecord, RegionTokenRecord, RegionUpdate};
use crate::system_change::SystemChange;

const TIME_MS: u64 = 1_790_000_000_000;
const TOKEN: TokenId = TokenId([0x88; 16]);

pub(super) fn samples() -> Vec<Sample> {
    let record = RegionRecord { region: region(), bytes_per_second: Some(300), paused: true, added_ms: TIME_MS };
    let token =
        RegionTokenRecord { token: TOKEN, created_ms: TIME_MS, expires_ms: TIME_MS + 300, used_by: Some([0x99; 16]) };
    let records = vec![
        Sample::from_record("region", &region()),
        Sample::from_record("region record", &record),
        Sample::from_record(
            "region record: without a limit",
            &RegionRecord { bytes_per_second: None, ..record.clone() },
        ),
        Sample::from_record("region token", &token),
    ];
    let refusals = [
        Refusal::NoSuchRegion,
        Refusal::RegionExists,
        Refusal::RegionKnown { name: "eu".to_owned() },
        Refusal::NoSuchRegionToken,
        Refusal::RegionTokenExpired,
        Refusal::RegionTokenUsed,
    ];
    samples_of(records, refusals.map(Outcome::Refused).to_vec(), commands())
}

fn commands() -> Vec<Command> {
    let name = || "eu-2".to_owned();
    let changes = [
        SystemChange::CreateRegionToken { token: TOKEN, expires_ms: TIME_MS },
        SystemChange::AdmitRegion { token: TOKEN, region: region() },
        SystemChange::AddRegion { region: region() },
        SystemChange::UpdateRegion {
            name: name(),
            update: RegionUpdate { paused: Some(true), bytes_per_second: Some(None) },
        },
        SystemChange::RemoveRegion { name: name() },
    ];
    let changes = changes.into_iter().map(Change::System);
    changes.map(|change| Command::new(REQUEST, TIME_MS, change)).collect()
}

fn region() -> NewRegion {
    NewRegion {
        name: "eu-2".to_owned(),
        cluster: [0x99; 16],
        urls: vec!["https://eu.example:9001".to_owned(), "https://[fd00::3]:9001".to_owned()],
        authority: Bytes::from_static(b"certificate"),
    }
}
