use anyhow::{Context, Result};
use onggi_cluster::metadata::account::iam::KeyRights;

use crate::setup::Document;

fn parse(text: &str) -> Result<Document> {
    Document::parse(text, &mut |source| (source == "file:app").then(|| "from-a-file\n".to_owned()).context("not there"))
}

#[test]
fn values_come_from_the_document_or_from_its_references() {
    let document = parse(
        "[users.ana]\nquota = “1GiB”\n[iam_users.app]\nowner = 'ana'\n\
         [keys.app]\niam_user = 'app'\nsecret = { file = 'app' }\nexpires = 2020-01-31\n\
         [buckets.logs]\ntags = { env = 'prod' }",
    )
    .unwrap();
    assert_eq!(document.users[0].quota_bytes, Some(Some(1 << 30)));
    let key = &document.keys[0];
    assert_eq!((key.pair.secret.expose(), key.owner.as_str()), ("from-a-file", "ana"));
    assert_eq!(key.rights, Some(Some(KeyRights::IamUser("app".to_owned()))));
    assert_eq!(key.expires_ms, Some(Some(1_580_515_200_000)));
}

#[test]
fn a_fault_names_its_line_and_no_secret() {
    for (text, expected) in [
        ("\n[bucket.logs]", "line 2, `bucket`: unknown key"),
        ("[buckets.logs]\n\nversionning = true", "line 3, `versionning`: unknown key"),
        ("[buckets.www.example]", "a name with dots needs quotes"),
        ("[keys.app]\nsecret = hunter2hunter2", "line 2: "),
        ("[keys.app]\nsecret = 'hunter2hunter2", "line 2: "),
        ("[keys.app]\nsecret = ['hunter2hunter2']", "line 2, `secret`: expected a text"),
        ("[keys.app]\nsecret = { env = 'hunter2' }", "line 2, `secret`: not there"),
        ("[keys.app]\nsecret = 'hunter2'", "line 1, `app`: `secret` must have 8"),
        ("[keys.app]\nsecret = 'hunter2hunter2'\nbuckets = []", "line 3, `buckets`: the list is empty"),
        ("[keys.app]\nsecret = 'hunter2hunter2'\nexpires = '90d'", "line 3, `expires`: expected a date"),
        ("[users.ana]\npassword = 'hunter2'", "line 1, `ana`: the password must have at least"),
        ("[users.ana]\n[users.Ana]", "line 2, `Ana`: the user is declared twice"),
        ("[iam_users.app]\npolicy = '{}'", "line 2, `policy`: "),
        ("[buckets.logs]\npolicy = '[]'\npublic_read = true", "line 1, `logs`: `policy`: "),
        ("[buckets.logs]\ncors = ['https://*.*']", "line 2, `cors`: "),
        ("[buckets.logs]\nexpire_days = 0", "must be a positive integer"),
        ("[buckets.logs]\nlifecycle = '<Rule/>'", "line 2, `lifecycle`: "),
        ("[buckets.logs]\nobject_lock = 'governance 1d'\nversioning = false", "Object Lock needs versioning"),
    ] {
        let error = format!("{:#}", parse(text).unwrap_err());
        assert!(error.contains(expected) && !error.contains("hunter2"), "{text}\n{error}");
    }
}

#[test]
fn an_empty_variable_lifts_no_limit() {
    let text = "[iam_users.app]\nbuckets = ['homes']\nprefix = { env = 'HOME_OF_APP' }";
    let error = Document::parse(text, &mut |_| Ok(String::new())).unwrap_err();
    assert_eq!(error.to_string(), "line 3, `prefix`: the file or variable is empty");
}

#[test]
fn public_read_keeps_the_other_statements() {
    let after = |is_public: bool, existing: &str| {
        parse(&format!("[buckets.site]\npublic_read = {is_public}")).unwrap().buckets[0].policy_after(existing)
    };
    let deny = r#"{"Statement":{"Effect":"Deny","Principal":"*","Action":"s3:DeleteObject","Resource":"arn:aws:s3:::site/*"}}"#;
    let public = after(true, deny).unwrap();
    assert!(public.contains("s3:DeleteObject") && public.contains("s3:GetObject"), "{public}");
    assert_eq!(after(true, &public).unwrap(), public);
    let private = after(false, &public).unwrap();
    assert!(private.contains("s3:DeleteObject") && !private.contains("s3:GetObject"), "{private}");
    assert_eq!(after(false, &after(true, "").unwrap()).unwrap(), "");
    assert!(after(false, &deny.replace("Deny", "Allow")).is_err(), "it would stay public");
}
