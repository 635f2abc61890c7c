//! Names and paths that are excluded from the sync. They are neither reported nor changed on either side.
//!
//! Exclusions come from patterns on the command line, ignore files, the built-in patterns for temporary files, and the
//! selection of subfolders.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use glob::{MatchOptions, Pattern, PatternError};
use onggi_formats::drive_name::{self, NameRule};
use onggi_formats::text;

use crate::sync::tree::{ancestors, is_below, key, name_of};

const IGNORE_FILE: &str = ".onggiignore";
const IGNORE_FILE_BYTES_MAX: u64 = 64 << 10;
const QUOTES: [char; 7] = ['"', '\'', '“', '”', '„', '‘', '’'];

/// Temporary files of other programs. Syncing them would cause many uploads and fill the trash.
const TEMPORARY: &[&str] = &[
    // Lock and swap files of LibreOffice, Microsoft Office, vim, Emacs and Kate.
    ".~lock.*#",
    "~$*",
    ".*.sw[a-z]",
    ".#*",
    "#*#",
    "*.kate-swp",
    // New or old contents while LibreOffice, Microsoft Office, KeePass, editors, GNOME, Chromium and macOS save a file.
    "lu*.tmp",
    "~*.tmp",
    "ppt[0-9a-f]*.tmp",
    "[0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f][0-9a-f]*.tmp",
    "*.*.tmp",
    // A trailing tilde only counts after an extension, because titles of albums and films often end with one.
    "*.?~",
    "*.??~",
    "*.???~",
    "*.????~",
    "*___jb_???___",
    ".goutputstream-*",
    "*.crswap",
    "*.sb-????????-??????",
    // Unfinished downloads of Firefox, Chromium, aria2 and others.
    "*.part",
    "*.crdownload",
    "*.filepart",
    // Internal files of file managers and network file systems.
    ".DS_Store",
    "._*",
    ".AppleDouble",
    ".fseventsd",
    ".Spotlight-V100",
    ".TemporaryItems",
    ".Trashes",
    "Thumbs.db",
    "desktop.ini",
    "$RECYCLE.BIN",
    ".directory",
    ".Trash-*",
    ".fuse_hidden*",
    ".nfs*",
];

/// The match options for patterns and paths that have been normalized with `folded`.
const OPTIONS: MatchOptions =
    MatchOptions { case_sensitive: true, require_literal_separator: true, require_literal_leading_dot: false };

#[derive(Clone, Debug, Default)]
pub struct Excluded {
    temporary: Patterns,
    from_arguments: Patterns,
    from_root_file: Patterns,
    /// The subfolders in which a scan has found an ignore file, by key, each with its path and its patterns.
    nested: BTreeMap<String, (String, Patterns)>,
    /// Keys of the subfolders that are synced. If there are none, all are.
    only: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Patterns {
    /// Patterns for the name of a file or folder at any depth.
    names: Vec<Pattern>,
    /// Patterns for a path relative to the synced folder, or to the folder of their ignore file.
    paths: Vec<Pattern>,
}

impl Patterns {
    /// Adds a pattern. One with a slash matches a path, and any other matches a name in any folder. Names cannot
    /// contain backslashes, so a backslash is read as a slash, unless it escapes a character as in `.gitignore`.
    fn add(&mut self, pattern: &str) -> Result<(), PatternError> {
        let pattern = pattern.strip_prefix('\\').filter(|rest| rest.starts_with(['#', '!'])).unwrap_or(pattern);
        let pattern = folded(pattern).replace("\\ ", " ").replace('\\', "/");
        let list = if pattern.contains('/') { &mut self.paths } else { &mut self.names };
        let parts: Vec<&str> = pattern.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
        list.push(Pattern::new(&parts.join("/"))?);
        Ok(())
    }

    /// Parses an ignore file. A line that is not a valid pattern is matched literally, so that a mistake does not end a
    /// running sync.
    fn from_lines(lines: &str) -> Result<Self, PatternError> {
        let mut patterns = Self::default();
        for line in text::plain(lines).lines().map(str::trim).filter(|line| !line.starts_with('#')) {
            // Quotes, brackets and trailing comments may be meant as syntax or literally, so both readings are added.
            let bare = line.split_once(" # ").map_or(line, |(pattern, _)| pattern.trim_end()).trim_matches(QUOTES);
            let literal = with_literal_brackets(bare);
            let mut forms = vec![line, bare, literal.as_str()];
            forms.dedup();
            let forms = forms.into_iter().map(|form| form.trim_end_matches(['/', '\\']));
            for form in forms.filter(|form| !form.is_empty()) {
                patterns.add(form).or_else(|_| patterns.add(&Pattern::escape(form)))?;
            }
        }
        Ok(patterns)
    }

    fn matches(&self, path: &str) -> bool {
        if self.names.is_empty() && self.paths.is_empty() {
            return false;
        }
        let path = folded(path);
        let path = path.as_str();
        let matches_name = |name: &str| self.names.iter().any(|pattern| pattern.matches_with(name, OPTIONS));
        let matches_path = |path: &str| self.paths.iter().any(|pattern| pattern.matches_with(path, OPTIONS));
        path.split('/').any(matches_name) || ancestors(path).chain([path]).any(matches_path)
    }
}

fn with_literal_brackets(pattern: &str) -> String {
    pattern.replace("\\[", "[").replace("\\]", "]").replace('[', "[[]")
}

/// Returns whether a path is an ignore file. Notepad silently appends `.txt`, and TextEdit `.rtf`. Conflicted copies
/// count too, because after a conflict they hold this machine's patterns.
pub fn is_ignore_file(path: &str) -> bool {
    let name = name_of(path).to_ascii_lowercase();
    let suffix = name.strip_prefix(IGNORE_FILE);
    suffix.is_some_and(|suffix| matches!(suffix, "" | ".txt" | ".rtf") || suffix.starts_with(" (conflicted copy"))
}

fn ignore_files(dir: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut files = std::fs::read_dir(dir)?.collect::<std::io::Result<Vec<_>>>()?;
    files.retain(|file| file.file_name().to_str().is_some_and(is_ignore_file));
    files.sort_by_key(std::fs::DirEntry::file_name);
    Ok(files.iter().map(std::fs::DirEntry::path).collect())
}

/// Reads the patterns of ignore files. Returns `None` if none of the files exists any more.
fn read_patterns(files: &[PathBuf]) -> Result<Option<Patterns>> {
    let mut texts = Vec::new();
    for file in files {
        let read = read_lines(file);
        if read.is_ok() || file.symlink_metadata().is_ok() {
            texts.push(read.with_context(|| {
                say!(
                    "the sync stops, because it cannot read {}",
                    "{} 파일을 읽을 수 없어 동기화를 중지합니다",
                    file.display()
                )
            })?);
        }
    }
    Ok((!texts.is_empty()).then(|| Patterns::from_lines(&texts.join("\n"))).transpose()?)
}

fn read_lines(file: &Path) -> Result<String> {
    let found = file.metadata()?;
    if !found.is_file() || found.len() > IGNORE_FILE_BYTES_MAX {
        bail!(say!(
            "it must be a file of at most {IGNORE_FILE_BYTES_MAX} bytes",
            "{IGNORE_FILE_BYTES_MAX}바이트 이하의 파일이어야 합니다"
        ));
    }
    let bytes = std::fs::read(file)?;
    let read = text::read(&bytes);
    if matches!(read, Err(text::Unreadable::NotUtf8 { .. })) {
        // The encoding of comments does not matter.
        let lines = text::read(String::from_utf8_lossy(&bytes).as_bytes())?;
        if lines.lines().all(|line| line.trim_start().starts_with('#') || !line.contains(char::REPLACEMENT_CHARACTER)) {
            return Ok(lines);
        }
    }
    Ok(read?)
}

/// Normalizes a path by removing the differences that people do not see or that the drive ignores: case, the Unicode
/// form of accents, and kinds of spaces.
fn folded(path: &str) -> String {
    if path.is_ascii() { path.to_ascii_lowercase() } else { key(&text::plain(path)) }
}

impl Excluded {
    pub fn new(patterns: &[String], has_temporary: bool) -> Result<Self, PatternError> {
        let mut excluded = Self::default();
        patterns.iter().try_for_each(|pattern| excluded.from_arguments.add(pattern))?;
        if !has_temporary {
            TEMPORARY.iter().try_for_each(|pattern| excluded.temporary.add(pattern))?;
        }
        Ok(excluded)
    }

    /// Also excludes everything outside of these folders, if there are any.
    pub fn only(self, folders: &[String]) -> Result<Self, NameRule> {
        let folders = folders.iter().map(|folder| folder.replace('\\', "/")).collect::<Vec<_>>();
        let folders = folders.iter().map(|folder| folder.trim_start_matches("./").trim_matches('/'));
        let only =
            folders.map(|folder| drive_name::relative_path(folder).map(|_| key(folder))).collect::<Result<_, _>>()?;
        Ok(Self { only, ..self })
    }

    /// Reads the ignore files of the synced folder and of the followed subfolders. Returns whether their patterns have
    /// changed. Fails if a file cannot be read, because it may exclude secrets, so nothing may be synced without it.
    pub fn read_ignore_files(&mut self, dir: &Path) -> Result<bool> {
        let files = ignore_files(dir).with_context(|| format!("cannot read {}", dir.display()))?;
        let from_root_file = read_patterns(&files)?.unwrap_or_default();
        let mut nested = BTreeMap::new();
        for (key, (folder, _)) in self.nested.iter().filter(|(_, (folder, _))| !self.contains(folder)) {
            // The scan reports a folder that cannot be listed, and finds its ignore file again later.
            let files = ignore_files(&dir.join(folder)).unwrap_or_default();
            nested.extend(read_patterns(&files)?.map(|patterns| (key.clone(), (folder.clone(), patterns))));
        }
        let has_changed = from_root_file != self.from_root_file || nested != self.nested;
        (self.from_root_file, self.nested) = (from_root_file, nested);
        Ok(has_changed)
    }

    /// From now on, `read_ignore_files` also reads the ignore files of this subfolder.
    pub fn follow(&mut self, folder: String) {
        self.nested.insert(key(&folder), (folder, Patterns::default()));
    }

    pub fn follows(&self, folder: &str) -> bool {
        self.nested.get(&key(folder)).is_some_and(|(followed, _)| followed == folder)
    }

    /// Returns whether a path is that of another program's temporary file.
    pub fn is_temporary(&self, path: &str) -> bool {
        self.temporary.matches(path)
    }

    /// Returns whether a path, relative to the synced folder, is excluded itself or is in an excluded folder.
    pub fn contains(&self, path: &str) -> bool {
        self.is_temporary(path) || self.is_excluded_by_user(path)
    }

    /// Like `contains`, but does not count temporary files, which nobody misses if they are deleted with their folder.
    pub fn is_excluded_by_user(&self, path: &str) -> bool {
        let is_chosen = || {
            let path = key(path);
            self.only.iter().any(|only| path == *only || is_below(&path, only) || is_below(only, &path))
        };
        let is_named_in = |folder: &str| {
            let patterns = self.nested.get(&key(folder));
            patterns.zip(path.get(folder.len() + 1..)).is_some_and(|((_, patterns), rest)| patterns.matches(rest))
        };
        self.from_arguments.matches(path)
            || self.from_root_file.matches(path)
            || (!self.nested.is_empty() && ancestors(path).any(is_named_in))
            || !(self.only.is_empty() || is_chosen())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_paths() {
        let excluded = Excluded::new(&["*.iso", "/build", "a/*/cache"].map(str::to_owned), false).unwrap();
        for path in [
            ".~lock.report.odt#",
            "~$plan.docx",
            "a/.notes.txt.swp",
            "thumbs.DB",
            "a/._photo.jpg",
            "lu4821xk3a.tmp",
            "~WRD0001.tmp",
            "notes.txt~",
            "film.mkv.part",
            "setup.exe.crdownload",
            "x/Y.ISO",
            "build",
            "Build/main.o",
            "a/b/cache/1",
        ] {
            assert!(excluded.contains(path), "{path}");
        }
        for path in
            ["report.odt", "a/build", "a/cache", "a/b/c/cache", "part", "isometric", ".bashrc", "C#", "notes.swp"]
        {
            assert!(!excluded.contains(path), "{path}");
        }
        assert!(!excluded.contains("Vol. 2 ~Live~/01.flac"));
        assert!(!Excluded::new(&[], true).unwrap().contains(".DS_Store"));
        assert!(Excluded::new(&["[".to_owned()], true).is_err());
    }

    #[test]
    fn an_invalid_ignore_file_stops_the_sync() {
        let dir = tempfile::tempdir().unwrap();
        let lines = "\u{feff}secrets.env\r\n.\\build\\cache\\\r\nRE\u{301}SUME\u{301}*\r\n“My\u{a0}Files”\r\n";
        let utf16: Vec<u8> = lines.encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(dir.path().join(IGNORE_FILE), utf16).unwrap();
        let mut excluded = Excluded::default();
        assert!(excluded.read_ignore_files(dir.path()).unwrap());
        let paths = ["secrets.env", "build/cache/x", "Résumé.txt", "My Files/a", "build/x"];
        assert_eq!(paths.map(|path| excluded.contains(path)), [true, true, true, true, false]);
        std::fs::write(dir.path().join(IGNORE_FILE), b"R\xe9sum\xe9*").unwrap();
        let refused = format!("{:#}", excluded.read_ignore_files(dir.path()).unwrap_err());
        assert!(refused.contains("line 1 is not UTF-8"), "{refused}");
    }

    #[test]
    fn no_pattern_is_lost_to_a_conflict_a_bracket_or_a_comment() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(IGNORE_FILE), b"# caf\xe9\nTax [old]\n*.[oa]\nb\\[1\\].*").unwrap();
        std::fs::write(dir.path().join(".onggiignore (conflicted copy one 2026-01-02)"), "keys # mine").unwrap();
        std::fs::write(dir.path().join(".onggiignore.old"), "other").unwrap();
        let mut excluded = Excluded::default();
        excluded.read_ignore_files(dir.path()).unwrap();
        let paths = ["Tax [old]/a", "main.o", "b[1].txt", "keys", "other"];
        assert_eq!(paths.map(|path| excluded.contains(path)), [true, true, true, true, false]);
    }

    #[test]
    fn lines_of_the_file_and_chosen_folders() {
        let from_root_file = Patterns::from_lines("# notes\r\n\ntarget/\n /top.txt\n[draft\n").unwrap();
        let excluded = Excluded { from_root_file, ..Excluded::default() };
        let paths = ["a/target/x", "top.txt", "[draft", "a/top.txt", "# notes"];
        assert_eq!(paths.map(|path| excluded.contains(path)), [true, true, true, false, false]);
        let excluded = Excluded::default().only(&["/Photos/2026/".to_owned()]).unwrap();
        let paths = ["photos", "Photos/2026", "Photos/2026/a", "Photos/2025", "Photos/20260", "a.txt"];
        assert_eq!(paths.map(|path| excluded.contains(path)), [false, false, false, true, true, true]);
    }
}
