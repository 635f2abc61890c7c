//! A list that a command collects before it prints it, and that may have an item for every object of a cluster. A long
//! list lies in a temporary file without a name.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::marker::PhantomData;

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use serde::ser::{Error as _, SerializeSeq};
use serde::{Serialize, Serializer};

/// A list that is no longer than this needs no writable directory.
const BUFFER_BYTES_MAX: usize = 4 << 20;

pub struct Spool<T> {
    /// The older items, as lines of JSON.
    file: Option<File>,
    /// The newer items, in the same form.
    buffer: Vec<u8>,
    len: usize,
    item: PhantomData<T>,
}

impl<T> Default for Spool<T> {
    fn default() -> Self {
        Self { file: None, buffer: Vec::new(), len: 0, item: PhantomData }
    }
}

impl<T: Serialize + DeserializeOwned> Spool<T> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn extend(&mut self, items: &[T]) -> Result<()> {
        for item in items {
            serde_json::to_writer(&mut self.buffer, item)?;
            self.buffer.push(b'\n');
        }
        self.len += items.len();
        if self.buffer.len() > BUFFER_BYTES_MAX {
            self.move_to_file().with_context(|| {
                let directory = std::env::temp_dir();
                format!("cannot write the list to {}: set TMPDIR to a directory with free space", directory.display())
            })?;
        }
        Ok(())
    }

    fn move_to_file(&mut self) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            None => self.file.insert(tempfile::tempfile()?),
        };
        file.seek(SeekFrom::End(0))?;
        file.write_all(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }

    /// Reads the items in the order in which they were added. Use one iterator at a time, because all share the
    /// position in the file.
    pub fn items(&self) -> Result<impl Iterator<Item = Result<T>>> {
        let older: Box<dyn Read + '_> = match self.file.as_ref() {
            Some(mut file) => {
                file.rewind()?;
                Box::new(file)
            }
            None => Box::new(io::empty()),
        };
        let all = BufReader::new(older.chain(self.buffer.as_slice()));
        let items = serde_json::Deserializer::from_reader(all).into_iter::<T>();
        Ok(items.map(|item| item.context("cannot read the list from its temporary file")))
    }
}

impl<T: Serialize + DeserializeOwned> Serialize for Spool<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut sequence = serializer.serialize_seq(Some(self.len))?;
        for item in self.items().map_err(S::Error::custom)? {
            sequence.serialize_element(&item.map_err(S::Error::custom)?)?;
        }
        sequence.end()
    }
}

#[cfg(test)]
mod tests {
    use super::{BUFFER_BYTES_MAX, Spool};

    #[test]
    fn a_long_list_leaves_the_memory_and_keeps_its_order() {
        let items: Vec<String> = (0..10).map(|number| format!("{number}\n옹기{}", "x".repeat(1 << 20))).collect();
        let mut spool = Spool::default();
        assert_eq!(serde_json::to_string(&spool).unwrap(), "[]");
        for page in items.chunks(1) {
            spool.extend(page).unwrap();
            assert!(spool.buffer.len() <= BUFFER_BYTES_MAX);
            // A read that ends early leaves the position in the middle of the file.
            assert!(spool.items().unwrap().next().unwrap().unwrap() == items[0]);
        }
        assert!(spool.file.is_some() && !spool.buffer.is_empty());
        assert_eq!(spool.len(), items.len());
        assert!(serde_json::to_vec(&spool).unwrap() == serde_json::to_vec(&items).unwrap());
    }
}
