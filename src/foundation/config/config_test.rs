//! Tests of the configuration: precedence of the sources, error messages, and the reference page.

use std::path::Path;

use expect_test::{Expect, expect, expect_file};
use onggi_metadata::membership::disk_kind::DiskKind;

use super::storage::Compression;
use super::{Config, Inputs, reference};

/// Loads a configuration from the text of a file, `NAME=VALUE` variables and `path=value` flags.
fn load(file: &str, environment: &[&str], flags: &[&str]) -> Result<Config, String> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("onggi.toml");
    std::fs::write(&path, file).unwrap();
    let pair = |text: &&str| text.split_once('=').map(|(a, b)| (a.to_string(), b.to_string())).unwrap();
    let inputs = Inputs {
        file: Some(path.clone()),
        environment: environment.iter().map(pair).collect(),
        flags: flags.iter().map(pair).map(|(path, text)| (format!("--set {path}"), path, text)).collect(),
    };
    Config::load(&inputs).map_err(|error| error.to_string().replace(&path.display().to_string(), "onggi.toml"))
}

fn check_error(file: &str, environment: &[&str], flags: &[&str], expected: Expect) {
    expected.assert_eq(&load(file, environment, flags).unwrap_err());
}

#[test]
fn flag_beats_environment_beats_file_beats_default() {
    let port = |file, environment: &[&str], flags: &[&str]| load(file, environment, flags).unwrap().s3.listen.port();
    let file = "[s3]\nlisten = \"127.0.0.1:1001\"\n";
    let environment = ["ONGGI_S3_LISTEN=127.0.0.1:1002"];
    assert_eq!(port("", &[], &[]), 9000);
    assert_eq!(port(file, &[], &[]), 1001);
    assert_eq!(port(file, &environment, &[]), 1002);
    assert_eq!(port(file, &environment, &["s3.listen=127.0.0.1:1003"]), 1003);
}

#[test]
fn a_limit_for_repairs_also_holds_while_idle_unless_that_has_its_own() {
    let idle_mib = |file, flags: &[&str]| load(file, &[], flags).unwrap().storage.repair_idle_bytes_per_second.0 >> 20;
    let file = "[storage]\nrepair_bytes_per_second = \"32MiB\"\n";
    assert_eq!(idle_mib("", &[]), 256);
    assert_eq!(idle_mib(file, &[]), 32);
    assert_eq!(idle_mib(file, &["storage.repair_idle_bytes_per_second=100MiB"]), 100);
}

#[test]
fn the_longest_path_sets_the_kind_of_a_disk_and_a_path_without_effect_is_refused() {
    let file =
        "data_dir = \"/d/1/data\"\n[storage]\nmore_data_dirs = [\"/d/10/data\", \"/e\"]\nmetadata_dirs = [\"/d/m\"]\n";
    let storage = load(file, &[], &["storage.hdd_dirs=/d", "storage.ssd_dirs=/d/1"]).unwrap().storage;
    assert_eq!(
        ["/d/1/data", "/d/10/data", "/d/m", "/e"].map(|data_dir| storage.kind_of(Path::new(data_dir))),
        [Some(DiskKind::Ssd), Some(DiskKind::Hdd), Some(DiskKind::Metadata), None]
    );
    let error = load(file, &[], &["storage.hdd_dirs=/e", "storage.ssd_dirs=/e/,/f"]).unwrap_err();
    assert!(error.contains("2 problem(s)") && error.contains("below /f:") && error.contains("/e is in"), "{error}");
}

#[test]
fn a_tiebreaker_has_only_its_metadata_disk() {
    let disks = |flags: &[&str]| load("", &[], flags).unwrap().data_dirs();
    let metadata = "storage.metadata_dirs=/none/m";
    let join = "cluster.join=n1.example:9002";
    assert_eq!(disks(&[metadata, join]), [Path::new("/none/m")]);
    assert_eq!(disks(&[metadata, join, "data_dir=/none/m"]), [Path::new("/none/m")]);
    assert!(load("", &[], &[metadata, "data_dir=/none/m"]).unwrap_err().contains("cannot found a cluster"));
    assert_eq!(disks(&[metadata, join, "data_dir=/none/d"]), [Path::new("/none/d"), Path::new("/none/m")]);
    assert_eq!(disks(&[metadata]), [Path::new("./onggi-data"), Path::new("/none/m")], "a founder needs a data disk");

    let member = tempfile::tempdir().unwrap();
    std::fs::write(member.path().join("drive.json"), "").unwrap();
    let metadata = format!("storage.metadata_dirs={}", member.path().display());
    assert_eq!(disks(&[metadata.as_str()]), [member.path()], "a restart needs no `join`");
}

#[test]
fn a_machine_that_has_lost_the_default_directory_is_no_tiebreaker() {
    let member = tempfile::tempdir().unwrap();
    let lost = std::path::absolute("onggi-data").unwrap();
    let host_file = format!(r#"{{"drives": [{{"path": "{}"}}]}}"#, lost.display());
    std::fs::create_dir(member.path().join("peer")).unwrap();
    std::fs::write(member.path().join("peer/host.json"), host_file).unwrap();
    std::fs::write(member.path().join("drive.json"), "").unwrap();
    let metadata = format!("storage.metadata_dirs={}", member.path().display());
    let disks = load("", &[], &[metadata.as_str()]).unwrap().data_dirs();
    assert_eq!(disks, [Path::new("./onggi-data"), member.path()]);
}

#[test]
fn compression_is_on_off_or_all() {
    let parsed = |value: &str| {
        load(&format!("[storage]\ncompression = {value}\n"), &[], &[]).map(|config| config.storage.compression)
    };
    assert_eq!(parsed("\"all\""), Ok(Compression::All));
    assert_eq!(parsed("false"), Ok(Compression::Off));
    assert!(parsed("\"zstd\"").unwrap_err().contains("expected `on`, `all` or `off`"));
}

#[test]
fn every_kind_of_toml_value_is_read() {
    let config = load(
        "data_dir = \"/srv/onggi\"\n[s3]\ntls = true\ndomains = [\"a.example\", \"b.example\"]\n[gateway]\nrequests_max = 7\n",
        &[],
        &[],
    )
    .unwrap();
    assert_eq!(config.node.data_dir.to_str(), Some("/srv/onggi"));
    assert!(config.s3.tls);
    assert_eq!(config.s3.domains, ["a.example", "b.example"]);
    assert_eq!(config.gateway.requests_max.get(), 7);
}

#[test]
fn every_line_of_the_installed_file_is_valid() {
    let file = include_str!("../../../docs/operate/examples/onggi.toml");
    let is_setting = |line: &str| line.split_once(" = ").is_some_and(|(key, _)| !key.contains(' '));
    let uncommented = file.lines().map(|line| line.strip_prefix("# ").filter(|rest| is_setting(rest)).unwrap_or(line));
    let everything = uncommented.collect::<Vec<_>>().join("\n");
    assert_ne!(everything, file.trim_end());
    for text in [file, &everything] {
        assert_eq!(load(text, &[], &[]).map(|_| ()), Ok(()));
    }
}

#[test]
fn every_problem_is_reported_at_once_with_its_key_and_source() {
    check_error(
        "[s3]\nlisten = 9000\nlistn = \"x\"\n[gateway]\nidle_timeout = { a = 1 }\n",
        &["ONGGI_WEB_LISTEN=:9001", "ONGGI_S3_TSL=true"],
        &["gateway.requests_max=0"],
        expect![[r#"
            the configuration has 4 problem(s):
              - `gateway.idle_timeout` in onggi.toml: expected a string, number, boolean or list
              - ONGGI_S3_TSL: unknown setting; did you mean ONGGI_S3_TLS?
              - `web.listen` from ONGGI_WEB_LISTEN: invalid value `:9001`: expected an IP address and a port, like `127.0.0.1:9000` or `[::]:9000`
              - `gateway.requests_max` from --set gateway.requests_max: invalid value `0`: expected a whole number of at least 1"#]],
    );
    check_error(
        "[s3]\nlistn = \"x\"\n[nonsense]\na = 1\n",
        &[],
        &[],
        expect![[r#"
            the configuration has 2 problem(s):
              - `nonsense.a` in onggi.toml: unknown setting; see `onggi config-reference`
              - `s3.listn` in onggi.toml: unknown setting; did you mean `s3.listen`?"#]],
    );
}

#[test]
fn plain_http_off_loopback_is_refused_unless_asked_for() {
    check_error(
        "",
        &[],
        &["s3.listen=0.0.0.0:9000"],
        expect![[r#"
            the configuration has 1 problem(s):
              - `s3.listen` is 0.0.0.0:9000, which other machines can reach, but TLS is off: set `s3.tls = true` (--tls), or `s3.plain_http = true` if a proxy terminates TLS"#]],
    );
    assert!(load("", &[], &["s3.listen=0.0.0.0:9000", "s3.tls=true"]).is_ok());
    assert!(load("", &[], &["s3.listen=0.0.0.0:9000", "s3.plain_http=true"]).is_ok());
}

#[test]
fn settings_that_clash_are_refused() {
    check_error(
        "",
        &["ONGGI_TLS_CERTIFICATE=a.pem", "ONGGI_WEB_LISTEN=127.0.0.1:9000", "ONGGI_GATEWAY_IDLE_TIMEOUT=0s"],
        &[],
        expect![[r#"
            the configuration has 3 problem(s):
              - `tls.certificate` is set without `tls.private_key`: set both or neither
              - `gateway.idle_timeout` must not be zero, because a client could keep a connection forever
              - `s3.listen` and `web.listen` are both 127.0.0.1:9000: set one of them to another port"#]],
    );
}

#[test]
fn only_listed_proxies_are_trusted() {
    check_error(
        "",
        &["ONGGI_GATEWAY_FORWARDED_HEADER=x-real-ip"],
        &["gateway.trusted_proxies=10.0.0.5, balancer"],
        expect![[r#"
            the configuration has 2 problem(s):
              - `gateway.forwarded_header` from ONGGI_GATEWAY_FORWARDED_HEADER: invalid value `x-real-ip`: expected `x-forwarded-for` or `forwarded`
              - `gateway.trusted_proxies` from --set gateway.trusted_proxies: invalid value `10.0.0.5, balancer`: expected a network, like `10.1.0.0/16` or `2001:db8::/32`, or an IP address"#]],
    );
    check_error(
        "",
        &[],
        &["web.proxy_protocol=true"],
        expect![[r#"
            the configuration has 1 problem(s):
              - `web.proxy_protocol` requires `gateway.trusted_proxies`: name the load balancers there"#]],
    );
    assert!(load("", &[], &["web.proxy_protocol=true", "gateway.trusted_proxies=10.0.0.5"]).is_ok());
}

#[test]
fn invalid_zone_weight_and_peer_address_are_reported() {
    check_error(
        "[cluster]\nzone = \"a b\"\nweight = 20000\n",
        &["ONGGI_CLUSTER_PEER_LISTEN=0.0.0.0:9002"],
        &[],
        expect![[r#"
            the configuration has 3 problem(s):
              - `cluster.weight` must be at most 10000
              - `cluster.zone`: a zone has at most 64 letters, digits or - _ . / :
              - `cluster.peer_listen` is 0.0.0.0:9002, which other machines cannot connect to: set `cluster.peer_advertise` to the HOST:PORT at which they reach this machine"#]],
    );
    check_error(
        "",
        &["ONGGI_CLUSTER_PEER_ADVERTISE=10.0.0.1"],
        &["cluster.join=a:1,b"],
        expect![[r#"
            the configuration has 2 problem(s):
              - `cluster.peer_advertise` from ONGGI_CLUSTER_PEER_ADVERTISE: invalid value `10.0.0.1`: an address is written HOST:PORT, like `node2.example:9002` or `[fd00::2]:9002`
              - `cluster.join` from --set cluster.join: invalid value `a:1,b`: an address is written HOST:PORT, like `node2.example:9002` or `[fd00::2]:9002`"#]],
    );
    let config = load("", &[], &["cluster.join=a:1, [fd00::2]:9002", "cluster.peer_advertise=[fd00::1]:9002"]).unwrap();
    assert_eq!(
        config.cluster.join.iter().map(|member| member.0.as_str()).collect::<Vec<_>>(),
        ["a:1", "[fd00::2]:9002"]
    );
    assert_eq!(config.cluster.peer_advertise.unwrap().host(), "[fd00::1]");
}

#[test]
fn a_variable_that_is_no_setting_is_refused() {
    check_error(
        "",
        &["ONGGI_LISTEN=0.0.0.0:9000", "ONGGI_DATADIR=/srv", "ONGGI_COLOUR=blue"],
        &[],
        expect![[r#"
            the configuration has 3 problem(s):
              - ONGGI_LISTEN: unknown setting; did you mean ONGGI_S3_LISTEN?
              - ONGGI_DATADIR: unknown setting; did you mean ONGGI_DATA_DIR?
              - ONGGI_COLOUR: unknown setting; see `onggi config-reference`, or unset the variable"#]],
    );
}

#[test]
fn changed_settings_are_named_by_their_keys() {
    let one = load("", &[], &[]).unwrap();
    let other = load("[s3]\nregion = \"x\"\n[observability]\nlog = \"warn\"\n", &[], &[]).unwrap();
    assert_eq!(one.differences(&other), ["s3.region", "observability.log"]);
    assert!(one.differences(&one).is_empty());
}

#[test]
fn unrelated_variables_are_ignored() {
    let others = [
        "PATH=/bin",
        "ONGGI_ROOT_SECRET_KEY=x",
        "ONGGI_DRIVE_HOME=/x",
        "ONGGI_LANGUAGE=ko",
        "ONGGI_NOTIFICATION_TOKEN=x",
        "ONGGI_TEST_SEED=1",
        "ONGGI_S3_SERVICE_HOST=10.0.0.1",
        "ONGGI_S3_PORT_9000_TCP=x",
    ];
    assert!(load("", &others, &[]).is_ok());
}

#[test]
fn a_file_that_was_asked_for_must_be_there() {
    let inputs = Inputs { file: Some("/nonexistent/onggi.toml".into()), ..Inputs::default() };
    let error = Config::load(&inputs).unwrap_err().to_string();
    assert!(error.contains("cannot read /nonexistent/onggi.toml"), "{error}");
}

#[test]
fn the_reference_page_is_up_to_date() {
    expect_file!["../../../docs/reference/configuration.md"].assert_eq(&reference::markdown());
    let page = reference::markdown();
    let mut variables = Config::keys().into_iter().map(|key| key.environment_variable());
    assert_eq!(variables.find(|variable| !page.contains(&format!("`{variable}`"))), None, "its section is missing");
}
