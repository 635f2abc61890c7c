//! Test support: the rules that `services` gives to regions, in their simplest form.

use onggi_cluster::Result;
use onggi_metadata::id::UserId;
use onggi_metadata::tree::EntryName;
use onggi_metadata::tree::command::AutoRename;

use crate::{NameRules, SentPolicy, TranslatedPolicy};

/// Rules for drives: every name is allowed.
pub const NAME_RULES: NameRules = NameRules {
    parse: |text| Some(name(text)),
    rename: |of, _is_folder, region| AutoRename {
        stem: of.clone(),
        label: name(region.unwrap_or_default()),
        extension: name(""),
    },
};

/// Translates policies that consist of user numbers.
pub fn translate_policy(sent: &SentPolicy, here: &dyn Fn(UserId) -> Result<UserId>) -> Result<TranslatedPolicy> {
    let numbers = sent.document.split(' ').map(|number| here(UserId(number.parse().expect("a number"))));
    let numbers: Vec<String> = numbers.map(|number| Ok(number?.0.to_string())).collect::<Result<_>>()?;
    Ok(TranslatedPolicy { document: numbers.join(" "), ..TranslatedPolicy::none() })
}

fn name(text: &str) -> EntryName {
    EntryName { name: text.to_owned(), key: text.to_lowercase() }
}
