//! Recognizes the names that programs and desktops give to their own lock, temporary and backup files.
//! Invariant: `apply` decides by these names, so changing a rule needs a new format level. Only ASCII is folded, which
//! is the same in every release.

/// This prefix, followed by the owner's id, names the folder in which the editor of a single shared file keeps
/// temporary files.
pub const SAVING_FOLDER: &str = ".onggi-saving-";

/// The beginnings and ends of the names of helper files.
const HELPERS: [(&str, &str); 14] = [
    // macOS
    ("._", ""),
    ("(a document being saved by ", ")"),
    // Microsoft Office and LibreOffice
    ("~$", ""),
    ("~", ".tmp"),
    (".~lock.", "#"),
    // GNOME, Kate, Emacs and Vim
    (".goutputstream-", ""),
    (".", ".kate-swp"),
    (".#", ""),
    (".", ".swp"),
    (".", ".swo"),
    (".", ".swx"),
    // JetBrains
    ("", "___jb_tmp___"),
    ("", "___jb_old___"),
    (SAVING_FOLDER, ""),
];

const LOCK_BYTES_MAX: u64 = 4096;
const TEMPORARY_ENDS: [&str; 8] = [".tmp", ".temp", "_tmp", "-tmp", ".part", ".partial", ".filepart", ".crswap"];
const BACKUP_ENDS: [&str; 8] = ["~", ".bak", ".backup", ".old", ".orig", ".wbk", ".xlk", ".blend1"];

/// Returns whether only a program has a use for a file or folder of this name.
pub fn is_helper(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    matches!(name.as_str(), ".ds_store" | ".temporaryitems" | "thumbs.db" | "ehthumbs.db" | "desktop.ini")
        || HELPERS.iter().any(|(begin, end)| name.strip_prefix(begin).is_some_and(|rest| rest.ends_with(end)))
        || name.strip_suffix(".tmp").is_some_and(is_office_temp_stem)
        || name.rsplit_once(".sb-").is_some_and(|(_, random)| is_sandbox_suffix(random))
}

/// Recognizes the stems of temporary files of office programs: Excel's `34429E5E`, PowerPoint's `pptA1F3`,
/// LibreOffice's `lu4711x2ab`, and `name~RF1a2b3c` of Windows' ReplaceFile.
fn is_office_temp_stem(stem: &str) -> bool {
    let is_generated = |rest: &str| {
        rest.bytes().all(|byte| byte.is_ascii_alphanumeric()) && rest.bytes().any(|byte| byte.is_ascii_digit())
    };
    (stem.len() >= 7 && is_hex(stem))
        || stem.strip_prefix("ppt").is_some_and(is_hex)
        || stem.strip_prefix("lu").is_some_and(is_generated)
        || stem.rsplit_once("~rf").is_some_and(|(_, number)| is_hex(number))
}

/// Recognizes the end of macOS's `name.sb-1a2b3c4d-AbC123`.
fn is_sandbox_suffix(random: &str) -> bool {
    let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_alphanumeric());
    random.split_once('-').is_some_and(|(number, letters)| is_hex(number) && is_plain(letters))
}

fn is_hex(text: &str) -> bool {
    (1..=8).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns whether the name says that the file is temporary. Unlike a helper's name, a person may have chosen it. Vim
/// probes a folder with `4913`.
pub fn is_temporary(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    is_helper(&name) || name == "4913" || name.contains(".tmp.") || TEMPORARY_ENDS.iter().any(|end| name.ends_with(end))
}

pub fn is_backup(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    BACKUP_ENDS.iter().any(|end| name.ends_with(end))
}

/// Returns whether a program would write the next contents of `file` under this name. Many append something random to
/// the file's name, and `mkstemp` and sed have prefixes of their own.
pub fn is_draft_of(name: &str, file: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let file = file.to_ascii_lowercase();
    let bare = name.trim_start_matches(['.', '~']);
    let is_derived = bare
        .strip_prefix(file.trim_start_matches('.'))
        .is_some_and(|rest| rest.starts_with(['.', '@']) && file.contains('.') || bare != name && name != file);
    let is_generated = !bare.contains('.') && (bare.starts_with("tmp") || bare.starts_with("sed") && bare.len() == 9);
    is_temporary(&name) || is_excel_temp_name(&name, &file) || is_derived || is_generated
}

/// Returns whether a program would keep the old contents of `file` under this name while it saves.
pub fn is_backup_of(name: &str, file: &str) -> bool {
    is_temporary(name) || is_backup(name) || is_excel_temp_name(name, &file.to_ascii_lowercase())
}

/// Returns whether the name has a word that `file` lacks and no person would type: hexadecimal, or jumbled cases and
/// digits.
pub fn is_random(name: &str, file: &str) -> bool {
    let kind = |byte: u8| (byte.is_ascii_digit(), byte.is_ascii_uppercase());
    name.split(|letter: char| !letter.is_ascii_alphanumeric()).any(|word| {
        let changes = word.bytes().zip(word.bytes().skip(1)).filter(|(one, next)| kind(*one) != kind(*next)).count();
        // Digits alone are often a date.
        let is_mixed = word.contains(char::is_numeric) && word.contains(char::is_alphabetic);
        let is_number = is_mixed && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        word.len() >= 6 && !file.contains(word) && (is_number || changes * 2 > word.len())
    })
}

/// Returns whether `file` has an extension that `name` lacks. Names that are very short or have spaces are excluded,
/// because people choose such names.
pub fn has_other_extension(name: &str, file: &str) -> bool {
    let extension = |name: &str| name.rsplit_once('.').map(|(_, extension)| extension.to_ascii_lowercase());
    file.contains('.') && extension(name) != extension(file) && name.len() > 2 && !name.contains(' ')
}

/// Returns whether a file is too large to be the lock file that its name suggests.
pub(crate) fn is_too_large_for_lock_file(name: &str, bytes: u64) -> bool {
    bytes > LOCK_BYTES_MAX && ["~$", ".~lock.", ".#"].iter().any(|begin| name.starts_with(begin))
}

/// Recognizes Excel's temporary names of eight hexadecimal digits without an extension.
fn is_excel_temp_name(name: &str, file: &str) -> bool {
    name.len() == 8 && is_hex(name) && (file.contains(".xl") || file.ends_with(".csv"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn helper_file_names_are_distinguished_from_user_file_names() {
        let helpers = "._a.txt .DS_Store ~$plan.docx .~lock.a.odt# lu4711x2ab.tmp ~WRL0001.tmp 34429E5E.tmp \
            a.docx~RF1a2b3c.TMP a.txt.sb-1a2b3c4d-AbC123 .goutputstream-X1Y2Z3 .a.txt.swp";
        helpers.split(' ').for_each(|name| assert!(is_helper(name), "{name}"));
        for name in ["lunch.tmp", "notes.tmp", "20240101", "a.txt~", ".profile", "film.swp", "a.sb-notes.txt", "~"] {
            assert!(!is_helper(name), "{name}");
        }
        for name in ["next.tmp", ".a.xlsx.1570199177420", "a.xlsx.AbCdEf", "A1B20000", "sedAbC123", "tmpx1y2z3"] {
            assert!(is_draft_of(name, "a.xlsx"), "{name}");
        }
        for name in ["a.xlsx", "b.xlsx", "a (1).xlsx", "template.xlsx", "a.xlsx 2"] {
            assert!(!is_draft_of(name, "a.xlsx") && !is_backup_of(name, "a.xlsx"), "{name}");
        }
        assert!(!is_backup_of("app.log.1", "app.log") && !is_backup_of("20240101", "log"));
        for name in ["a.txt-0b9f3c1e-77aa", "x7Qp2k", "9f3c1e77.txt"] {
            assert!(is_random(name, "a.txt"), "{name}");
        }
        for name in ["Report2024.txt", "IMG_1234.txt", "a.txt-20240101", "MyOldNotes.txt", "decade.txt"] {
            assert!(!is_random(name, "a.txt"), "{name}");
        }
        assert!(
            is_too_large_for_lock_file("~$ budget.xlsx", 20_000) && !is_too_large_for_lock_file("~$budget.xlsx", 165)
        );
    }
}
