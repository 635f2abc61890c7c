use std::ffi::OsString;

use expect_test::expect;
use onggi_config::Config;

use crate::Start;

fn start(command: &str, variables: &[(&str, &str)]) -> Option<anyhow::Result<Start>> {
    let arguments: Vec<OsString> = command.split(' ').map(Into::into).collect();
    let variables = || variables.iter().map(|(name, value)| (name.to_string(), value.to_string()));
    Start::parse(&arguments, ["onggi server", "minio server"].contains(&command), variables)
}

/// Returns the settings that differ from Onggi's defaults and the warnings, or else the refusal.
fn check(command: &str, variables: &[(&str, &str)]) -> String {
    let start = match start(command, variables).unwrap() {
        Ok(start) => start,
        Err(error) => return format!("{error:#}"),
    };
    let config = Config::load(&start.inputs).unwrap();
    let changed = config.settings().into_iter().zip(Config::keys()).filter(|(key, default)| key.value != default.value);
    changed.map(|(key, _)| format!("{} = {}\n", key.path(), key.value)).chain(start.ignored).collect()
}

const LOCAL: &str = "minio server /none --address 127.0.0.1:1";

#[test]
fn only_minio_command_lines_are_recognized() {
    for own in ["onggi server", "onggi server --data-dir d", "onggi admin status", "minio admin status"] {
        assert!(start(own, &[]).is_none(), "{own}");
    }
    for of_minio in ["onggi server /none", "onggi minio server /none", "/bin/minio --quiet server /none --compat"] {
        assert!(start(&format!("{of_minio} --address 127.0.0.1:1"), &[]).unwrap().is_ok(), "{of_minio}");
    }
    assert!(check("minio server", &[]).contains("MINIO_VOLUMES"));
    assert!(check("minio server /none --ftp address=:21", &[]).contains("--ftp"));
}

#[test]
fn the_arguments_of_sftp_are_translated_ignored_or_refused() {
    let sftp = "--sftp=ssh-private-key=/k --sftp address=127.0.0.1:3 --sftp mac-algos=hmac-sha1";
    let settings = check(&format!("{LOCAL} {sftp}"), &[]);
    for part in ["sftp.listen = 127.0.0.1:3\n", "sftp.host_key_files = /k\n", "--sftp mac-algos is ignored"] {
        assert!(settings.contains(part), "{settings}");
    }
    assert!(check(&format!("{LOCAL} --sftp ssh-private-key=/k"), &[]).contains(":8022\n"));
    assert!(check(&format!("{LOCAL} --sftp trusted-user-ca-key=/ca"), &[]).contains("not implemented"));
}

#[test]
fn further_flags_are_translated_ignored_or_refused() {
    let settings = check(&format!("{LOCAL} -idle-timeout 1m30s --log-compress --memlimit=1GiB --quiet=true"), &[]);
    for part in ["gateway.idle_timeout = 90s\n", "--log-compress is ignored", "--memlimit is ignored"] {
        assert!(settings.contains(part), "{settings}");
    }
    assert!(check(LOCAL, &[("MINIO_INTERFACE", "eth1")]).starts_with("MINIO_INTERFACE is not implemented"));
}

#[test]
fn minios_settings_are_defaults_for_its_variables() {
    let disk = tempfile::tempdir().unwrap();
    let system = disk.path().join(".minio.sys");
    let config = r#"{"site": {"_": [{"key": "region", "value": "eu-1"}]},
        "api": {"_": [{"key": "root_access", "value": "off"}]}}"#;
    std::fs::create_dir_all(system.join("config")).unwrap();
    std::fs::write(system.join("format.json"), r#"{"format":"fs"}"#).unwrap();
    std::fs::write(system.join("config/config.json"), config).unwrap();
    let command = format!("minio server {} --address 127.0.0.1:1", disk.path().display());
    assert!(check(&command, &[]).starts_with("MINIO_API_ROOT_ACCESS stands for a setting of `mc admin config`"));
    let access = ("MINIO_API_ROOT_ACCESS", "on");
    assert!(check(&command, &[access]).contains("s3.region = eu-1"));
    assert!(check(&command, &[access, ("MINIO_REGION", "own")]).contains("s3.region = own"));
}

#[test]
fn a_kms_key_that_is_added_after_the_takeover_gets_advice_on_importing_the_rest() {
    let disk = tempfile::tempdir().unwrap();
    for (folder, file) in [(".minio.sys", "format.json"), (".onggi", "master-key")] {
        std::fs::create_dir(disk.path().join(folder)).unwrap();
        std::fs::write(disk.path().join(folder).join(file), r#"{"format":"fs"}"#).unwrap();
    }
    let command = format!("minio server {} --address 127.0.0.1:1", disk.path().display());
    let key = format!("kiln:{}=", "A".repeat(43));
    assert!(check(&command, &[("MINIO_KMS_SECRET_KEY", key.as_str())]).contains("--from-directory"));
}

#[test]
fn arguments_and_variables_become_settings() {
    let variables = [
        ("MINIO_DOMAIN", "a.example,b.example"),
        ("MINIO_REGION_NAME", "eu-1"),
        ("MINIO_SERVER_URL", "https://s3.example/"),
        ("MINIO_API_CORS_ALLOW_ORIGIN", "https://*.example"),
        ("ONGGI_S3_REGION", "own"),
        ("MINIO_UPDATE", "off"),
        ("MINIO_KMS_SECRET_KEY", ""),
        ("MINIO_SCANNER_SPEED", "slow"),
    ];
    let command = "minio server /none{1...4} --address 127.0.0.1:1 --console-address=127.0.0.1:2";
    expect![[r#"
        data_dir = /none1/.onggi
        s3.listen = 127.0.0.1:1
        s3.plain_http = true
        s3.domains = a.example,b.example
        s3.region = own
        s3.public_url = https://s3.example
        s3.sigv2_headers = true
        s3.cors_origins = https://*.example
        s3.public_acls = false
        s3.always_list_buckets = true
        web.listen = 127.0.0.1:2
        web.plain_http = true
        storage.more_data_dirs = /none2/.onggi,/none3/.onggi,/none4/.onggi
        storage.failures_to_tolerate = 2
        cluster.peer_listen = 127.0.0.1:0
        observability.access_log = false
        MINIO_SCANNER_SPEED has no equivalent, and is ignored"#]]
    .assert_eq(&check(command, &variables));
}

#[test]
fn the_variables_of_the_image_do_not_move_the_data_or_the_ports() {
    let image =
        [("ONGGI_DATA_DIR", "/data"), ("ONGGI_S3_LISTEN", "0.0.0.0:9000"), ("ONGGI_WEB_LISTEN", "0.0.0.0:9001")];
    let settings = check(&format!("{LOCAL} -console-address 127.0.0.1:2"), &image);
    for line in ["data_dir = /none/.onggi\n", "s3.listen = 127.0.0.1:1\n", "web.listen = 127.0.0.1:2\n"] {
        assert!(settings.contains(line), "{settings}");
    }
    assert!(check(LOCAL, &image).contains("web.listen = 0.0.0.0:9001\n"));
}

#[test]
fn root_gets_no_default_or_invalid_password() {
    let data = tempfile::tempdir().unwrap();
    std::fs::write(data.path().join("drive.json"), "").unwrap();
    let command = format!("onggi server {} --address 127.0.0.1:1", data.path().display());
    assert!(check(&command, &[]).contains("would get MinIO's default password"));
    let own = [("ONGGI_ROOT_ACCESS_KEY", "operator"), ("ONGGI_ROOT_SECRET_KEY", "a-password")];
    assert_eq!(start(&command, &own).unwrap().unwrap().endpoints.setup.root.access_key, "operator");
    let short = [("MINIO_ROOT_USER", "operator"), ("MINIO_ROOT_PASSWORD", "pässwd")];
    assert!(check(LOCAL, &short).contains("at least 8 characters"));
}

#[test]
fn an_unsupported_security_setting_stops_the_start() {
    for (name, value) in [
        ("MINIO_KMS_KES_ENDPOINT", "https://kes.example"),
        ("MINIO_KMS_SECRET_KEY", "key:c2hvcnQ="),
        ("MINIO_AUDIT_WEBHOOK_ENABLE_LOG", "on"),
        ("MINIO_API_ROOT_ACCESS", "off"),
        ("MINIO_STORAGE_CLASS_STANDARD", "EC:2"),
        ("MINIO_ROOT_PASSWORD", "without-a-user"),
        ("MINIO_ROOT_PASSWORD_FILE", "/none/password"),
    ] {
        assert!(start(LOCAL, &[(name, value)]).unwrap().is_err(), "{name}");
        assert!(check(LOCAL, &[(name, value)]).contains(name), "{name}");
    }
}

#[test]
fn a_host_finds_itself_in_the_list() {
    let pools = "http://127.0.0.1:900{1...4}/d{1...2} http://127.0.0.{2...3}:9002/e";
    let settings = check(&format!("minio server {pools} --address 127.0.0.1:9002"), &[]);
    for line in ["data_dir = /d1/.onggi", "more_data_dirs = /d2/.onggi", "peer_advertise = 127.0.0.1:19002"] {
        assert!(settings.contains(&format!("{line}\n")), "{settings}");
    }
    for (list, refusal) in [
        ("http://127.0.0.1:900{3...6}/d", "no host of the list"),
        ("https://127.0.0.1:900{1...4}/d", "must begin with http://"),
        ("http://127.0.0.1:900{1...4}/d /e", "or none"),
        ("http://127.0.0.1:900{1...4}", "like http://"),
    ] {
        assert!(check(&format!("minio server {list} --address 127.0.0.1:9002"), &[]).contains(refusal), "{list}");
    }
}

#[test]
fn only_a_list_of_two_hosts_becomes_a_mirror() {
    let list = |hosts: u8| format!("minio server http://127.0.0.1:900{{1...{hosts}}}/d --address 127.0.0.1:9002");
    assert!(check(&list(2), &[]).contains("cluster.mirror_after = 0ms\n"));
    assert!(check(&list(3), &[]).contains("cluster.mirror_after = 3650d\n"));
    assert!(check(&list(3), &[("ONGGI_CLUSTER_MIRROR_AFTER", "1h")]).contains("cluster.mirror_after = 1h\n"));
    let settings = check(&list(2), &[("MINIO_STORAGE_CLASS_STANDARD", "EC:4")]);
    assert!(settings.contains("STANDARD is ignored") && !settings.contains("storage.code"), "{settings}");
}

#[test]
fn minios_parity_counts_disks() {
    let translated = |directories: &str, class: &str| {
        let command = format!("minio server {directories} --address 127.0.0.1:9002");
        let settings = check(&command, &[("MINIO_STORAGE_CLASS_STANDARD", class)]);
        let is_about_parity =
            |line: &&str| ["failures_to", "storage.code", "CLASS"].iter().any(|word| line.contains(word));
        settings.lines().filter(is_about_parity).map(|line| format!("{line}\n")).collect::<String>()
    };
    let three = "storage.failures_to_tolerate = 3\nstorage.code = auto+3\n";
    let four_by_four = "http://127.0.0.1:900{1...4}/d{1...4}";
    assert_eq!(translated("/none{1...8}", "EC:3"), three);
    assert_eq!(translated(four_by_four, "EC:3"), three);
    assert_eq!(translated("http://127.0.0.1:900{1...7}/d", "EC:3"), three);
    assert_eq!(translated(four_by_four, "EC:2"), "", "the defaults survive two disks");
    expect![[r#"
        storage.code = auto+4
        MINIO_STORAGE_CLASS_STANDARD: large objects get 4 parity shards, but small objects and metadata survive the loss of at most 2 disks
    "#]]
    .assert_eq(&translated("http://127.0.0.1:900{1...8}/d{1...4}", "EC:4"));
    assert!(translated("/none{1...12}", "EC:5").contains("Set EC:4"));
}

#[test]
fn no_compat_makes_etags_opaque() {
    assert!(check(&format!("{LOCAL} --no-compat"), &[]).contains("s3.etag = opaque\n"));
    for flag in ["--compat", "--no-compat=false"] {
        assert_eq!(check(&format!("{LOCAL} {flag}"), &[]), check(LOCAL, &[]));
    }
}

#[test]
fn encrypted_objects_are_compressed_only_if_minio_compressed_them() {
    let enable = |value: &'static str| ("MINIO_COMPRESSION_ENABLE", value);
    let allow = ("MINIO_COMPRESSION_ALLOW_ENCRYPTION", "on");
    assert!(check(LOCAL, &[enable("off"), allow]).contains("storage.compression = off\n"));
    assert!(check(LOCAL, &[enable("on"), allow]).contains("storage.compression = all\n"));
    assert_eq!(check(LOCAL, &[enable("on")]), check(LOCAL, &[]));
    let settings = check(LOCAL, &[allow, ("MINIO_COMPRESSION_EXTENSIONS", ".log")]);
    assert!(!settings.contains("storage.compression"), "{settings}");
    assert!(settings.contains("has no effect") && settings.contains("EXTENSIONS is ignored"), "{settings}");
}

#[test]
fn secrets_of_other_services_stay_in_memory() {
    let certs = tempfile::tempdir().unwrap();
    std::fs::create_dir(certs.path().join("CAs")).unwrap();
    let pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----";
    for name in ["CAs/a.crt", "CAs/b.crt"] {
        std::fs::write(certs.path().join(name), pem).unwrap();
    }
    let variables = [
        ("MINIO_IDENTITY_OPENID_CONFIG_URL_A", "https://id.example/application/o/s3/.well-known/openid-configuration"),
        ("MINIO_IDENTITY_OPENID_CLIENT_ID_A", "minio"),
        ("MINIO_IDENTITY_OPENID_CLIENT_SECRET_A", "of the client"),
        ("MINIO_BROWSER_REDIRECT_URL", "https://page.example:443/"),
        ("MINIO_AUDIT_WEBHOOK_ENABLE", "on"),
        ("MINIO_AUDIT_WEBHOOK_ENDPOINT", "https://audit.example"),
        ("MINIO_AUDIT_WEBHOOK_AUTH_TOKEN", "of the webhook"),
    ];
    let started = start(&format!("{LOCAL} --certs-dir {}", certs.path().display()), &variables).unwrap().unwrap();
    let Config { oidc, audit, .. } = Config::load(&started.inputs).unwrap();
    let read = |path: Option<std::path::PathBuf>| {
        std::fs::read_to_string(path.filter(|path| path.starts_with("/proc/self/fd")).unwrap()).unwrap()
    };
    assert_eq!(read(oidc.client_secret_file), "of the client");
    assert_eq!(read(audit.token_file), "of the webhook");
    assert_eq!(read(audit.ca).matches("AAAA").count(), 2);
    assert_eq!(oidc.issuer.unwrap().0, "https://id.example/application/o/s3/");
    assert_eq!(oidc.web_origin.unwrap().0, "https://page.example");
    assert!(audit.reads && started.ignored.len() == 2, "{:?}", started.ignored);
}

#[test]
fn half_a_certificate_does_not_end_in_plain_http() {
    let certs = tempfile::tempdir().unwrap();
    std::fs::write(certs.path().join("public.crt"), "").unwrap();
    let settings = check(&format!("{LOCAL} --certs-dir {}", certs.path().display()), &[]);
    assert!(settings.contains("s3.tls = true") && !settings.contains("plain_http"), "{settings}");
}

#[test]
fn minios_own_data_is_not_served_as_an_empty_store() {
    let data = tempfile::tempdir().unwrap();
    std::fs::create_dir(data.path().join(".minio.sys")).unwrap();
    assert!(check(&format!("minio server {}", data.path().display()), &[]).contains("holds MinIO's data"));
}

#[test]
fn an_environment_file_is_read_as_editors_save_it() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "\u{feff}export MINIO_REGION=\"eu-1\"\r\n# MINIO_DOMAIN=a.example\r\n").unwrap();
    let settings = check(LOCAL, &[("MINIO_CONFIG_ENV_FILE", file.path().to_str().unwrap())]);
    assert!(settings.contains("s3.region = eu-1\n") && !settings.contains("domains"), "{settings}");
}
