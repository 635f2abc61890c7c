//! Checks that the command line is defined consistently and has every flag that the configuration refers to.

use clap::{CommandFactory, Parser};

use super::{Cli, with_aliases};
use onggi_config::Config;

#[test]
fn the_definition_is_sound() {
    with_aliases(Cli::command()).debug_assert();
}

#[test]
fn words_of_other_tools_are_understood() {
    for (typed, meant) in [
        ("admin user ls", "admin user list"),
        ("admin user add ann", "admin user create"),
        ("admin bucket rm jars", "admin bucket delete"),
        ("admin info", "admin status"),
    ] {
        let matches = with_aliases(Cli::command()).get_matches_from(format!("onggi {typed}").split(' '));
        let names = std::iter::successors(matches.subcommand(), |(_, matches)| matches.subcommand());
        assert_eq!(names.map(|(name, _)| name).collect::<Vec<_>>().join(" "), meant);
    }
}

#[test]
fn disk_and_machine_are_aliases_of_the_released_words() {
    for (typed, meant) in [
        ("onggi admin disk drain 3 --machine", "onggi admin node drain 3 --host"),
        ("onggi admin disk remove 3 --machine", "onggi admin node remove 3 --host"),
        ("onggi server --replace-disk /srv/a", "onggi server --replace-drive /srv/a"),
    ] {
        let parsed = |line: &str| format!("{:?}", Cli::try_parse_from(line.split(' ')).unwrap());
        assert_eq!(parsed(typed), parsed(meant));
    }
}

#[test]
fn every_flag_of_a_setting_exists() {
    let cli = Cli::command();
    let server = cli.find_subcommand("server").unwrap();
    let flags: Vec<String> =
        server.get_arguments().filter_map(|argument| argument.get_long()).map(|long| format!("--{long}")).collect();
    for key in Config::keys() {
        if let Some(flag) = key.flag {
            assert!(flags.iter().any(|known| known == flag), "{flag} of {} is no flag of `onggi server`", key.path());
        }
    }
}
