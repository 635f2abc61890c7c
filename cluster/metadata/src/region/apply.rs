//! Regions: other clusters, each under one name, and the tokens that introduce them.
//! Cost: linear in the regions, or in the tokens of a week.

use crate::apply::{Decision, Draft};
use crate::id::TokenId;
use crate::key::SystemSpace;
use crate::outcome::{Outcome, Refusal};
use crate::region::{NewRegion, RegionRecord, RegionTokenRecord, RegionUpdate, query};

/// How long an expired token is remembered, so that whoever presents it is told why it is refused.
const EXPIRED_TOKEN_KEPT_MS: u64 = 7 * 24 * 60 * 60 * 1000;

pub(crate) fn create_token(draft: &mut Draft<'_>, token: TokenId, expires_ms: u64) -> Decision<Outcome> {
    if draft.exists(&SystemSpace.region_token(token))? {
        return Err(Refusal::TokenExists.into());
    }
    let forgotten_before = draft.earliest_ms.saturating_sub(EXPIRED_TOKEN_KEPT_MS);
    for old in query::region_tokens(draft.view())? {
        if old.expires_ms < forgotten_before {
            draft.delete(SystemSpace.region_token(old.token));
        }
    }
    let record = RegionTokenRecord { token, created_ms: draft.latest.unix_ms, expires_ms, used_by: None };
    draft.put(SystemSpace.region_token(token), &record);
    Ok(Outcome::Done)
}

/// Adds a region that presents a token. It can be repeated with the same token, in case the other side did not get the
/// answer.
pub(crate) fn admit(draft: &mut Draft<'_>, token: TokenId, region: &NewRegion) -> Decision<Outcome> {
    let key = SystemSpace.region_token(token);
    let token: RegionTokenRecord = draft.get(&key)?.ok_or(Refusal::NoSuchRegionToken)?;
    if token.used_by.is_some() {
        // A repeated call changes nothing, and does not restore a region that was removed meanwhile.
        let existing = query::region(draft.view(), &region.name)?;
        let is_done = existing.is_some_and(|known| known.region.cluster == region.cluster);
        return if is_done { Ok(Outcome::Done) } else { Err(Refusal::RegionTokenUsed.into()) };
    }
    if !draft.is_between(token.created_ms, token.expires_ms) {
        return Err(Refusal::RegionTokenExpired.into());
    }
    draft.put(key, &RegionTokenRecord { used_by: Some(region.cluster), ..token });
    add(draft, region)
}

pub(crate) fn add(draft: &mut Draft<'_>, region: &NewRegion) -> Decision<Outcome> {
    let all = query::regions(draft.view())?;
    if let Some(known) = all.iter().find(|known| known.region.cluster == region.cluster && known.name() != region.name)
    {
        return Err(Refusal::RegionKnown { name: known.name().to_owned() }.into());
    }
    let added = RegionRecord { region: region.clone(), bytes_per_second: None, paused: false, added_ms: draft.time_ms };
    let record = match all.into_iter().find(|known| known.name() == region.name) {
        None => added,
        Some(known) if known.region.cluster == region.cluster && known.region.authority == region.authority => {
            RegionRecord { region: region.clone(), ..known }
        }
        Some(_) => return Err(Refusal::RegionExists.into()),
    };
    draft.put(SystemSpace.region(&region.name), &record);
    Ok(Outcome::Done)
}

pub(crate) fn update(draft: &mut Draft<'_>, name: &str, update: &RegionUpdate) -> Decision<Outcome> {
    let known: RegionRecord = draft.get(&SystemSpace.region(name))?.ok_or(Refusal::NoSuchRegion)?;
    let record = RegionRecord {
        paused: update.paused.unwrap_or(known.paused),
        bytes_per_second: update.bytes_per_second.unwrap_or(known.bytes_per_second),
        ..known
    };
    draft.put(SystemSpace.region(name), &record);
    Ok(Outcome::Done)
}

pub(crate) fn remove(draft: &mut Draft<'_>, name: &str) -> Decision<Outcome> {
    let key = SystemSpace.region(name);
    if !draft.exists(&key)? {
        return Err(Refusal::NoSuchRegion.into());
    }
    draft.delete(key);
    draft.delete(SystemSpace.region_accounts(name));
    Ok(Outcome::Done)
}
