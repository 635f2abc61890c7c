//! Finds the documents of a segment that match a clause: first those that have its terms, then those that have them in
//! order.
//!
//! Invariant: a prefix is expanded to all its terms. With a limit, files that somebody may not read could hide files
//! that they may read.

use std::io;
use std::time::Instant;

use tantivy::postings::{Postings, SegmentPostings};
use tantivy::schema::IndexRecordOption;
use tantivy::{DocId, DocSet, InvertedIndexReader, TERMINATED};

use crate::index::tokenizer::MARK;
use crate::words::query::{Clause, Probe};

/// Positions are compared in batches of documents that have about this many, which bounds the memory of a lookup.
const BATCH_POSITIONS: u64 = 1 << 18;

pub(super) struct Matcher<'a> {
    pub terms: &'a InvertedIndexReader,
    /// After this time, nothing more is read, and the results are incomplete.
    pub deadline: Instant,
}

impl Matcher<'_> {
    /// Returns the documents that match, in order. `is_wanted` tells for each document whether to check it.
    pub(super) fn documents(&self, clause: &Clause, is_wanted: &[bool]) -> io::Result<Vec<DocId>> {
        let mut position_counts = vec![0_u32; is_wanted.len()];
        let with_terms = clause.places(&mut |probe| self.documents_with(probe, is_wanted, &mut position_counts))?;
        let candidates: Vec<DocId> = with_terms.into_iter().map(|id| id as DocId).collect();
        if clause.is_one_term() {
            return Ok(candidates);
        }
        let mut matching = Vec::new();
        let mut rest = candidates.as_slice();
        while !rest.is_empty() {
            let mut positions = 0;
            let last = rest.iter().position(|id| {
                positions += u64::from(position_counts[*id as usize]);
                positions >= BATCH_POSITIONS
            });
            let (batch, after) = rest.split_at(last.map_or(rest.len(), |last| last + 1));
            let places = clause.places(&mut |probe| self.places_in(probe, batch))?;
            matching.extend(places.into_iter().map(|place| (place >> 32) as DocId));
            matching.dedup();
            rest = after;
        }
        Ok(matching)
    }

    /// Returns the wanted documents with a term of the probe, and adds up how often each has one.
    fn documents_with(&self, probe: &Probe, is_wanted: &[bool], position_counts: &mut [u32]) -> io::Result<Vec<u64>> {
        let mut has_term = vec![false; is_wanted.len()];
        self.each_term(probe, IndexRecordOption::WithFreqs, &mut |mut postings| {
            while postings.doc() != TERMINATED {
                let id = postings.doc() as usize;
                has_term[id] = is_wanted[id];
                position_counts[id] = position_counts[id].saturating_add(postings.term_freq());
                postings.advance();
            }
        })?;
        Ok((0_u64..).zip(has_term).filter(|(_, has_term)| *has_term).map(|(id, _)| id).collect())
    }

    /// Returns where the probe's clause would begin, with the document in the upper half and the position in the lower.
    fn places_in(&self, probe: &Probe, batch: &[DocId]) -> io::Result<Vec<u64>> {
        let mut places = Vec::new();
        let mut positions = Vec::new();
        self.each_term(probe, IndexRecordOption::WithFreqsAndPositions, &mut |mut postings| {
            let mut rest = batch;
            loop {
                rest = &rest[rest.partition_point(|id| *id < postings.doc())..];
                let Some(&id) = rest.first() else { return };
                if postings.seek(id) == id {
                    postings.positions(&mut positions);
                    let starts = positions.iter().filter_map(|position| position.checked_sub(probe.offset as u32));
                    places.extend(starts.map(|start| (u64::from(id) << 32) | u64::from(start)));
                    rest = &rest[1..];
                }
            }
        })?;
        places.sort_unstable();
        places.dedup();
        Ok(places)
    }

    fn each_term(
        &self,
        probe: &Probe,
        option: IndexRecordOption,
        visit: &mut dyn FnMut(SegmentPostings),
    ) -> io::Result<()> {
        let text = probe.text.as_bytes();
        let dictionary = self.terms.terms();
        if probe.is_prefix {
            let mut terms = dictionary.range().ge(text).into_stream()?;
            while terms.advance() && terms.key().starts_with(text) && Instant::now() < self.deadline {
                let marked = terms.key().strip_suffix(&[MARK]);
                if probe.matches(marked.unwrap_or(terms.key()), marked.is_some()) {
                    visit(self.terms.read_postings_from_terminfo(terms.value(), option)?);
                }
            }
            return Ok(());
        }
        for (key, is_marked) in [(text.to_vec(), false), ([text, &[MARK]].concat(), true)] {
            if probe.matches(text, is_marked)
                && Instant::now() < self.deadline
                && let Some(term) = dictionary.get(key)?
            {
                visit(self.terms.read_postings_from_terminfo(&term, option)?);
            }
        }
        Ok(())
    }
}
