//! The office editor that an operator has configured, and its discovery document, which says which files it opens and
//! at which addresses.
//!
//! Invariant: tokens are only sent to addresses with HTTPS, or on the loopback interface.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Uri;
use onggi_config::office::OfficeConfig;
use onggi_config::setting::{Origin, SafeUrl, Setting};
use onggi_formats::percent::segment;
use onggi_outbound::{ANSWER_TIME_MAX, JsonClient, root_cause};
use onggi_services::BoxError;
use parking_lot::Mutex;
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};

const CACHE_LIFETIME: Duration = Duration::from_secs(10 * 60);
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// The largest discovery document. OnlyOffice repeats a long address for each action of each type.
const DOCUMENT_BYTES_MAX: usize = 8 << 20;

/// The configured editor. One instance serves all disks of a process. It is cheap to clone.
#[derive(Clone)]
pub struct Editor {
    config: Arc<OfficeConfig>,
    cache: Arc<Mutex<DiscoveryCache>>,
}

#[derive(Default)]
struct DiscoveryCache {
    actions: Option<Arc<Actions>>,
    refresh_at: Option<Instant>,
}

/// The editor's actions, by lower-case file extension.
pub type Actions = BTreeMap<String, ActionsOfType>;

#[derive(Debug, Default)]
pub struct ActionsOfType {
    edit: Option<Action>,
    view: Option<Action>,
}

#[derive(Debug)]
pub struct Action {
    /// The action's address, with optional parameters like `<ui=UI_LLCC&>`.
    template: String,
    /// The editor's origin, which is safe to put into a content security policy.
    pub origin: String,
}

impl Editor {
    /// Returns the editor, or `None` if none is configured.
    pub fn new(config: &OfficeConfig) -> Option<Self> {
        config.url.as_ref().map(|_| Self { config: Arc::new(config.clone()), cache: Arc::default() })
    }

    pub fn drive_url(&self) -> Option<&str> {
        self.config.drive_url.as_ref().map(|url| url.0.trim_end_matches('/'))
    }

    /// Returns the editor's actions, from a cache if possible. Returns `None` until the editor has answered once.
    pub async fn actions(&self) -> Option<Arc<Actions>> {
        {
            let mut cache = self.cache.lock();
            if cache.refresh_at.is_some_and(|refresh_at| Instant::now() < refresh_at) {
                return cache.actions.clone();
            }
            // While one request refreshes the cache, the others use the cached actions.
            cache.refresh_at = cache.actions.as_ref().map(|_| Instant::now() + ANSWER_TIME_MAX);
        }
        let discovered = self.discover().await;
        let mut cache = self.cache.lock();
        cache.refresh_at = Some(Instant::now() + if discovered.is_ok() { CACHE_LIFETIME } else { RETRY_AFTER });
        match discovered {
            Ok(actions) => cache.actions = Some(Arc::new(actions)),
            Err(error) => tracing::warn!(why = root_cause(&*error), "cannot read the discovery document of office.url"),
        }
        cache.actions.clone()
    }

    async fn discover(&self) -> Result<Actions, BoxError> {
        let base = self.config.url.as_ref().map_or("", |url| url.0.trim_end_matches('/'));
        let client = JsonClient::new(self.config.ca.as_deref())?;
        let document = client.fetch(&format!("{base}/hosting/discovery"), DOCUMENT_BYTES_MAX).await?;
        parse(std::str::from_utf8(&document)?)
    }
}

fn parse(document: &str) -> Result<Actions, BoxError> {
    let mut reader = Reader::from_str(document);
    let mut actions = Actions::new();
    loop {
        let element = match reader.read_event()? {
            Event::Start(element) | Event::Empty(element) if element.local_name().as_ref() == "action" => element,
            Event::Eof if actions.is_empty() => return Err("it names no type of file with an address in HTTPS".into()),
            Event::Eof => return Ok(actions),
            _ => continue,
        };
        let [name, extension, template] = ["name", "ext", "urlsrc"].map(|name| attribute(&element, name));
        let is_wanted = !extension.is_empty() && ["edit", "view", "view_comment"].contains(&name.as_str());
        if let Some(action) = Action::new(template)
            && is_wanted
        {
            let type_actions = actions.entry(extension.to_lowercase()).or_default();
            if name == "edit" { &mut type_actions.edit } else { &mut type_actions.view }.get_or_insert(action);
        }
    }
}

/// Returns the value of an attribute, or an empty string if it is missing.
fn attribute(element: &BytesStart<'_>, name: &str) -> String {
    let found = element.try_get_attribute(name).ok().flatten();
    found.and_then(|found| Some(unescape(&found.value).ok()?.into_owned())).unwrap_or_default()
}

impl ActionsOfType {
    /// Returns the action, and whether it saves. Collabora has only `edit` for most types, also for reading.
    pub fn choose(&self, may_write: bool) -> Option<(&Action, bool)> {
        match &self.edit {
            Some(edit) if may_write => Some((edit, true)),
            edit => Some((self.view.as_ref().or(edit.as_ref())?, false)),
        }
    }
}

impl Action {
    fn new(template: String) -> Option<Self> {
        let uri: Uri = SafeUrl::parse(template.split(['?', '<']).next()?).ok()?.0.parse().ok()?;
        let origin = format!("{}://{}", uri.scheme_str()?, uri.authority()?);
        let default_port = if uri.scheme_str()? == "https" { ":443" } else { ":80" };
        let origin = Origin::parse(origin.strip_suffix(default_port).unwrap_or(&origin)).ok()?.0;
        Some(Self { template, origin })
    }

    /// Returns the editor's address for opening the file at `source`.
    pub fn address(&self, source: &str, language: &str) -> String {
        let mut parts = self.template.split('<');
        let mut address = parts.next().unwrap_or_default().to_owned();
        let mut add = |name: &str, value: &str| {
            if !address.ends_with(['?', '&']) {
                address.push(if address.contains('?') { '&' } else { '?' });
            }
            address += &format!("{name}={}", segment(value));
        };
        let mut source_name = "WOPISrc";
        for (name, placeholder) in parts.filter_map(|part| part.split(['&', '>']).next()?.split_once('=')) {
            match placeholder {
                "UI_LLCC" | "DC_LLCC" => add(name, language),
                "WOPI_SOURCE" => source_name = name,
                _ => {}
            }
        }
        add("lang", language);
        add(source_name, source);
        address
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn the_addresses_of_both_editors() {
        let optional = "&lt;rs=DC_LLCC&amp;&gt;&lt;thm=THEME_ID&amp;&gt;&lt;wopisrc=WOPI_SOURCE&amp;&gt;&amp;";
        let document = format!(
            r#"<wopi-discovery><net-zone name="external-http"><app name="writer">
            <action default="true" ext="odt" name="edit" urlsrc="https://cool.example:443/browser/1f/cool.html?"/>
            <action ext="pdf" name="view_comment" urlsrc="https://cool.example/browser/1f/cool.html?"/>
            <action ext="" name="edit" urlsrc="https://cool.example/browser/1f/cool.html?"/>
            <action name="view" ext="DOCX" urlsrc="https://only.example/hosting/wopi/word/view?{optional}"/>
            <action name="edit" ext="docx" urlsrc="https://only.example/hosting/wopi/word/edit?a=1&amp;{optional}"></action>
            <action name="edit" ext="plain" urlsrc="http://open.example/edit?"/>
            <action name="edit" ext="script" urlsrc="javascript:alert(1)"/>
            <action name="edit" ext="policy" urlsrc="https://a;script-src/edit?"/>
            </app></net-zone></wopi-discovery>"#
        );
        let mut lines = String::new();
        for (extension, type_actions) in parse(&document).unwrap() {
            for (action, saves) in [true, false].map(|may_write| type_actions.choose(may_write).unwrap()) {
                lines += &format!("{extension} {saves} {} {}\n", action.origin, action.address("https://d/1", "ko"));
            }
        }
        expect![[r#"
            docx true https://only.example https://only.example/hosting/wopi/word/edit?a=1&rs=ko&lang=ko&wopisrc=https%3A%2F%2Fd%2F1
            docx false https://only.example https://only.example/hosting/wopi/word/view?rs=ko&lang=ko&wopisrc=https%3A%2F%2Fd%2F1
            odt true https://cool.example https://cool.example:443/browser/1f/cool.html?lang=ko&WOPISrc=https%3A%2F%2Fd%2F1
            odt false https://cool.example https://cool.example:443/browser/1f/cool.html?lang=ko&WOPISrc=https%3A%2F%2Fd%2F1
            pdf false https://cool.example https://cool.example/browser/1f/cool.html?lang=ko&WOPISrc=https%3A%2F%2Fd%2F1
            pdf false https://cool.example https://cool.example/browser/1f/cool.html?lang=ko&WOPISrc=https%3A%2F%2Fd%2F1
        "#]]
        .assert_eq(&lines);
        assert!(parse("<html>Sign in</html>").is_err());
    }
}
