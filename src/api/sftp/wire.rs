//! The packets of SFTP version 3 (draft-ietf-secsh-filexfer-02), with the extensions of OpenSSH that clients look for.

use bytes::{Buf, BufMut, Bytes};
use time::OffsetDateTime;
use time::macros::format_description;

use crate::failure::{Code, Failure, Result};
use crate::path::Path;
use crate::store::{FileInfo, Space};

/// The longest packet, as in OpenSSH.
pub const PACKET_BYTES_MAX: usize = 256 << 10;
/// The most data in one read or write.
pub const DATA_BYTES_MAX: usize = PACKET_BYTES_MAX - 1024;

pub const INIT: u8 = 1;
const VERSION: u8 = 2;
const OPEN: u8 = 3;
const CLOSE: u8 = 4;
const READ: u8 = 5;
const WRITE: u8 = 6;
const LSTAT: u8 = 7;
const FSTAT: u8 = 8;
const SETSTAT: u8 = 9;
const FSETSTAT: u8 = 10;
const OPENDIR: u8 = 11;
const READDIR: u8 = 12;
const REMOVE: u8 = 13;
const MKDIR: u8 = 14;
const RMDIR: u8 = 15;
const REALPATH: u8 = 16;
const STAT: u8 = 17;
const RENAME: u8 = 18;
const READLINK: u8 = 19;
const SYMLINK: u8 = 20;
const STATUS: u8 = 101;
const HANDLE: u8 = 102;
const DATA: u8 = 103;
const NAME: u8 = 104;
const ATTRS: u8 = 105;
const EXTENDED: u8 = 200;
const EXTENDED_REPLY: u8 = 201;

const HAS_SIZE: u32 = 1;
const HAS_OWNER: u32 = 2;
const HAS_PERMISSIONS: u32 = 4;
const HAS_TIMES: u32 = 8;

/// The names and versions of the extensions.
const EXTENSIONS: [(&str, &str); 5] = [
    ("posix-rename@openssh.com", "1"),
    ("statvfs@openssh.com", "2"),
    ("fsync@openssh.com", "1"),
    ("limits@openssh.com", "1"),
    ("expand-path@openssh.com", "1"),
];

const BLOCK_BYTES: u64 = 4096;
/// The free space that is reported without a quota. The protocol cannot say "unlimited".
const UNLIMITED_BYTES: u64 = 1 << 50;
const FILES_MAX: u64 = 1 << 30;
const NAME_BYTES_MAX: u64 = 255;
/// Listings show the year instead of the time for older files, as `ls` does.
const RECENT_SECONDS: i64 = 180 * 24 * 60 * 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handle(pub u64);

#[derive(Clone, Copy, Debug, Default)]
pub struct OpenMode {
    pub reads: bool,
    pub writes: bool,
    pub appends: bool,
    pub creates: bool,
    pub truncates: bool,
    pub is_exclusive: bool,
}

/// The attributes that a client can set. Neither drives nor buckets have owners, permissions or times of access.
#[derive(Clone, Copy, Debug, Default)]
pub struct NewAttributes {
    pub bytes: Option<u64>,
    pub modified_seconds: Option<u64>,
}

#[derive(Debug)]
pub enum Request {
    Open(Path, OpenMode, NewAttributes),
    Close(Handle),
    Read { handle: Handle, offset: u64, bytes: usize },
    Write { handle: Handle, offset: u64, data: Bytes },
    Sync(Handle),
    Stat(Path),
    StatHandle(Handle),
    SetStat(Path, NewAttributes),
    SetStatHandle(Handle, NewAttributes),
    OpenFolder(Path),
    ReadFolder(Handle),
    Remove(Path),
    MakeFolder(Path),
    RemoveFolder(Path),
    RealPath(Path),
    Rename { from: Path, to: Path, replaces: bool },
    Space(Path),
    Limits,
}

impl Request {
    /// Returns whether the request is of no use to a client that has gone.
    pub fn needs_reply(&self) -> bool {
        matches!(self, Self::Read { .. } | Self::Open(..) | Self::OpenFolder(_) | Self::ReadFolder(_))
    }
}

pub enum Reply {
    Done,
    EndOfFile,
    Handle(Handle),
    Data(Vec<Bytes>),
    Path(Path),
    Entries(Vec<(String, FileInfo)>),
    Attributes(FileInfo),
    Space(Space),
    Limits { handles_max: usize },
}

/// Parses a packet without its length. Returns the ID of the request, which even an error needs.
pub fn parse(packet: Bytes) -> (u32, Result<Request>) {
    let mut fields = Fields(packet);
    match (fields.0.try_get_u8(), fields.u32()) {
        (Ok(kind), Ok(id)) => (id, fields.request(kind)),
        _ => (0, Err(too_short())),
    }
}

fn too_short() -> Failure {
    Failure::bad_message("the packet is too short")
}

struct Fields(Bytes);

impl Fields {
    fn request(&mut self, kind: u8) -> Result<Request> {
        Ok(match kind {
            OPEN => Request::Open(self.path()?, self.open_mode()?, self.attributes()?),
            CLOSE => Request::Close(self.handle()?),
            READ => Request::Read {
                handle: self.handle()?,
                offset: self.u64()?,
                bytes: DATA_BYTES_MAX.min(self.u32()? as usize),
            },
            WRITE => Request::Write { handle: self.handle()?, offset: self.u64()?, data: self.last_string()? },
            STAT | LSTAT => Request::Stat(self.path()?),
            FSTAT => Request::StatHandle(self.handle()?),
            SETSTAT => Request::SetStat(self.path()?, self.attributes()?),
            FSETSTAT => Request::SetStatHandle(self.handle()?, self.attributes()?),
            OPENDIR => Request::OpenFolder(self.path()?),
            READDIR => Request::ReadFolder(self.handle()?),
            REMOVE => Request::Remove(self.path()?),
            MKDIR => Request::MakeFolder(self.path()?),
            RMDIR => Request::RemoveFolder(self.path()?),
            REALPATH => Request::RealPath(self.path()?),
            RENAME => Request::Rename { from: self.path()?, to: self.path()?, replaces: false },
            READLINK | SYMLINK => return Err(Failure::unsupported("there are no links")),
            EXTENDED => self.extension()?,
            _ => return Err(Failure::unsupported("the request is unknown")),
        })
    }

    fn extension(&mut self) -> Result<Request> {
        Ok(match &self.string()?[..] {
            b"posix-rename@openssh.com" => Request::Rename { from: self.path()?, to: self.path()?, replaces: true },
            b"statvfs@openssh.com" => Request::Space(self.path()?),
            b"fsync@openssh.com" => Request::Sync(self.handle()?),
            b"limits@openssh.com" => Request::Limits,
            b"expand-path@openssh.com" => match &self.string()?[..] {
                b"~" => Request::RealPath(Path::default()),
                path => Request::RealPath(Path::parse(path.strip_prefix(b"~/").unwrap_or(path))?),
            },
            _ => return Err(Failure::unsupported("the extension is unknown")),
        })
    }

    fn u32(&mut self) -> Result<u32> {
        self.0.try_get_u32().map_err(|_| too_short())
    }

    fn u64(&mut self) -> Result<u64> {
        self.0.try_get_u64().map_err(|_| too_short())
    }

    fn string(&mut self) -> Result<Bytes> {
        let bytes = self.u32()? as usize;
        if bytes <= self.0.len() { Ok(self.0.split_to(bytes)) } else { Err(too_short()) }
    }

    /// Reads a string that may stay in memory. It is copied if the packet is padded, as the last write of rclone is.
    fn last_string(&mut self) -> Result<Bytes> {
        let string = self.string()?;
        Ok(if self.0.is_empty() { string } else { Bytes::copy_from_slice(&string) })
    }

    fn path(&mut self) -> Result<Path> {
        Path::parse(&self.string()?)
    }

    fn handle(&mut self) -> Result<Handle> {
        let bytes = <[u8; 8]>::try_from(&self.string()?[..]);
        Ok(Handle(u64::from_be_bytes(bytes.map_err(|_| Failure::bad_message("the handle is not valid"))?)))
    }

    fn open_mode(&mut self) -> Result<OpenMode> {
        let flags = self.u32()?;
        let [reads, writes, appends, creates, truncates, is_exclusive] =
            [1, 2, 4, 8, 16, 32].map(|flag| flags & flag != 0);
        Ok(OpenMode { reads, writes, appends, creates, truncates, is_exclusive })
    }

    fn attributes(&mut self) -> Result<NewAttributes> {
        let flags = self.u32()?;
        let mut attributes = NewAttributes::default();
        if flags & HAS_SIZE != 0 {
            attributes.bytes = Some(self.u64()?);
        }
        if flags & HAS_OWNER != 0 {
            self.u64()?;
        }
        if flags & HAS_PERMISSIONS != 0 {
            self.u32()?;
        }
        if flags & HAS_TIMES != 0 {
            let _accessed = self.u32()?;
            attributes.modified_seconds = Some(self.u32()?.into());
        }
        Ok(attributes)
    }
}

/// Appends the reply to the packet `INIT`. It names the client's version if that is older, because the later ones only add to it.
pub fn write_version(out: &mut Vec<u8>, init: Bytes) {
    let (version, _) = parse(init);
    write_packet(out, VERSION, version.min(3), |out| {
        for (name, version) in EXTENSIONS {
            put_string(out, name);
            put_string(out, version);
        }
    });
}

/// Appends the reply to a request.
pub fn write_reply(out: &mut Vec<u8>, id: u32, reply: Result<Reply>) {
    match reply {
        Err(failure) => write_status(out, id, failure.code, &failure.message),
        Ok(Reply::Done) => write_status(out, id, Code::Ok, "Success"),
        Ok(Reply::EndOfFile) => write_status(out, id, Code::EndOfFile, "End of file"),
        Ok(Reply::Handle(handle)) => write_packet(out, HANDLE, id, |out| put_string(out, handle.0.to_be_bytes())),
        Ok(Reply::Data(pieces)) => write_packet(out, DATA, id, |out| {
            let bytes: usize = pieces.iter().map(Bytes::len).sum();
            out.reserve(4 + bytes);
            out.put_u32(bytes as u32);
            pieces.iter().for_each(|piece| out.extend_from_slice(piece));
        }),
        Ok(Reply::Path(path)) => write_packet(out, NAME, id, |out| {
            out.put_u32(1);
            put_string(out, path.to_string());
            put_string(out, path.to_string());
            out.put_u32(0);
        }),
        Ok(Reply::Entries(entries)) => write_packet(out, NAME, id, |out| {
            out.put_u32(entries.len() as u32);
            for (name, info) in &entries {
                put_string(out, name);
                put_string(out, long_name(name, info));
                put_attributes(out, info);
            }
        }),
        Ok(Reply::Attributes(info)) => write_packet(out, ATTRS, id, |out| put_attributes(out, &info)),
        Ok(Reply::Space(space)) => write_packet(out, EXTENDED_REPLY, id, |out| put_space(out, space)),
        Ok(Reply::Limits { handles_max }) => write_packet(out, EXTENDED_REPLY, id, |out| {
            for limit in [PACKET_BYTES_MAX, DATA_BYTES_MAX, DATA_BYTES_MAX, handles_max] {
                out.put_u64(limit as u64);
            }
        }),
    }
}

fn write_packet(out: &mut Vec<u8>, kind: u8, id: u32, write_fields: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.put_u32(0);
    out.put_u8(kind);
    out.put_u32(id);
    write_fields(out);
    let bytes = (out.len() - start - 4) as u32;
    out[start..start + 4].copy_from_slice(&bytes.to_be_bytes());
}

fn write_status(out: &mut Vec<u8>, id: u32, code: Code, message: &str) {
    write_packet(out, STATUS, id, |out| {
        out.put_u32(code as u32);
        put_string(out, message);
        put_string(out, "en");
    });
}

fn put_string(out: &mut Vec<u8>, string: impl AsRef<[u8]>) {
    out.put_u32(string.as_ref().len() as u32);
    out.extend_from_slice(string.as_ref());
}

fn put_attributes(out: &mut Vec<u8>, info: &FileInfo) {
    let seconds = u32::try_from(info.modified_seconds).unwrap_or(u32::MAX);
    out.put_u32(HAS_SIZE | HAS_OWNER | HAS_PERMISSIONS | HAS_TIMES);
    out.put_u64(info.bytes);
    // Without a user and a group, `chown` fails in OpenSSH's `sftp`.
    out.put_u64(0);
    out.put_u32(if info.is_folder { 0o040_755 } else { 0o100_644 });
    out.put_u32(seconds);
    out.put_u32(seconds);
}

/// Writes the fields of a `struct statvfs`.
fn put_space(out: &mut Vec<u8>, space: Space) {
    let free = space.quota_bytes.map_or(UNLIMITED_BYTES, |quota| quota.saturating_sub(space.used_bytes)) / BLOCK_BYTES;
    let blocks = free + space.used_bytes.div_ceil(BLOCK_BYTES);
    for field in [BLOCK_BYTES, BLOCK_BYTES, blocks, free, free, FILES_MAX, FILES_MAX, FILES_MAX, 0, 0, NAME_BYTES_MAX] {
        out.put_u64(field);
    }
}

/// Returns the line that `ls -l` would print. Clients show it as it is, and some parse it.
fn long_name(name: &str, info: &FileInfo) -> String {
    let seconds = i64::try_from(info.modified_seconds).unwrap_or(0);
    let modified = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let is_recent = (OffsetDateTime::now_utc().unix_timestamp() - modified.unix_timestamp()).abs() < RECENT_SECONDS;
    let date = if is_recent {
        modified.format(format_description!("[month repr:short] [day padding:space] [hour]:[minute]"))
    } else {
        modified.format(format_description!("[month repr:short] [day padding:space]  [year]"))
    };
    let mode = if info.is_folder { "drwxr-xr-x" } else { "-rw-r--r--" };
    format!("{mode}    1 onggi    onggi    {:>8} {} {name}", info.bytes, date.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_packet_is_refused_under_its_id_and_padding_is_ignored() {
        let mut packet = Vec::new();
        write_packet(&mut packet, WRITE, 7, |out| {
            put_string(out, 1_u64.to_be_bytes());
            out.put_u64(5);
            put_string(out, "data");
        });
        let parsed = |bytes: &[u8]| parse(Bytes::copy_from_slice(&bytes[4..]));
        assert!(matches!(parsed(&packet), (7, Ok(Request::Write { handle: Handle(1), offset: 5, .. }))));
        for end in 9..packet.len() {
            assert!(matches!(parsed(&packet[..end]), (7, Err(Failure { code: Code::BadMessage, .. }))), "{end}");
        }
        packet.push(0);
        assert!(matches!(parsed(&packet).1, Ok(Request::Write { data, .. }) if data == "data"));
    }
}
