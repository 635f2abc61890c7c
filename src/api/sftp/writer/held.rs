//! The writes to a file that have not been passed on yet, sorted by offset.
//!
//! Invariant: no two pieces overlap, and none is empty. A gap between pieces takes no memory.

use std::collections::BTreeMap;

use bytes::Bytes;

/// What a piece takes beside its data: the header of its packet, and its place in the map.
const PIECE_OVERHEAD_BYTES: usize = 160;

#[derive(Default)]
pub struct HeldWrites {
    pieces: BTreeMap<u64, Bytes>,
    memory_bytes: usize,
}

impl HeldWrites {
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub fn first_offset(&self) -> Option<u64> {
        self.pieces.keys().next().copied()
    }

    /// Adds a write, which replaces what earlier ones wrote to the same bytes.
    pub fn write(&mut self, offset: u64, data: Bytes) {
        if !data.is_empty() {
            self.erase(offset, offset + data.len() as u64);
            self.insert(offset, data);
        }
    }

    pub fn truncate(&mut self, bytes: u64) {
        self.erase(bytes, u64::MAX);
    }

    /// Removes and returns the piece that begins at `offset`.
    pub fn take(&mut self, offset: u64) -> Option<Bytes> {
        let piece = self.pieces.remove(&offset)?;
        self.memory_bytes -= piece.len() + PIECE_OVERHEAD_BYTES;
        Some(piece)
    }

    fn insert(&mut self, offset: u64, piece: Bytes) {
        self.memory_bytes += piece.len() + PIECE_OVERHEAD_BYTES;
        self.pieces.insert(offset, piece);
    }

    fn erase(&mut self, start: u64, end: u64) {
        let before_end = self.pieces.range(..end).rev();
        let overlapping = before_end.take_while(|(offset, piece)| **offset + piece.len() as u64 > start);
        for offset in overlapping.map(|(offset, _)| *offset).collect::<Vec<_>>() {
            let piece = self.take(offset).unwrap_or_default();
            // The rests are copied, because a slice would keep the whole piece in memory.
            if offset < start {
                self.insert(offset, Bytes::copy_from_slice(&piece[..(start - offset) as usize]));
            }
            if offset + piece.len() as u64 > end {
                self.insert(end, Bytes::copy_from_slice(&piece[(end - offset) as usize..]));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_writes_win_as_in_a_file() {
        const BYTES: usize = 5;
        let ranges: Vec<_> = (0..BYTES).flat_map(|start| (start..=BYTES).map(move |end| start..end)).collect();
        for (first, second) in ranges.iter().flat_map(|first| ranges.iter().map(move |second| (first, second))) {
            for (third, cut) in ranges.iter().flat_map(|third| (0..=BYTES).map(move |cut| (third, cut))) {
                let mut held = HeldWrites::default();
                let mut file = [0; BYTES];
                for (value, range) in (1_u8..).zip([first, second, third]) {
                    held.write(range.start as u64, vec![value; range.len()].into());
                    file[range.clone()].fill(value);
                }
                held.truncate(cut as u64);
                file[cut..].fill(0);
                let mut read = Vec::new();
                while read.len() < BYTES {
                    read.extend(held.take(read.len() as u64).map_or(vec![0], |piece| piece.to_vec()));
                }
                assert_eq!((&read[..], held.memory_bytes()), (&file[..], 0));
            }
        }
    }
}
