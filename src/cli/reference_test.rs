//! Generates the reference of the command line (docs/reference/command-line.md) from clap's definitions, and checks
//! that the page is up to date. The page depends on neither the locale nor the values of environment variables.

use clap::builder::{PossibleValue, StyledStr};
use clap::{Arg, ArgAction, Command, CommandFactory};
use expect_test::expect_file;

use super::Cli;

const HEAD: &str = "\
# Command line

This page is generated from the definitions of the commands, and a test checks that it is up to date. To generate it
again, run `UPDATE_EXPECT=1 cargo test -p onggi --bin onggi reference`.

Every command takes `--help`. An option that is also accepted by the commands below a command is listed only once.
";

#[test]
fn the_reference_page_is_up_to_date() {
    let mut cli = Cli::command().disable_help_subcommand(true);
    cli.build();
    let mut page = HEAD.to_owned();
    write_command(&mut page, &mut cli, "onggi", &[]);
    expect_file!["../../docs/reference/command-line.md"].assert_eq(&page);
}

/// Appends the sections of a command and of all commands below it. `inherited` are the global options of its parent.
fn write_command(page: &mut String, command: &mut Command, full_name: &str, inherited: &[Arg]) {
    let heading = "#".repeat(full_name.split(' ').count().clamp(2, 4));
    page.push_str(&format!("\n{heading} `{full_name}`\n"));
    if let Some(about) = command.get_long_about().or(command.get_about()) {
        page.push_str(&format!("\n{}\n", prose(about)));
    }
    page.push_str(&format!("\n```text\n{}\n```\n", command.render_usage()));
    write_subcommand_table(page, command, full_name);
    write_argument_table(page, command, inherited);

    let global: Vec<Arg> = command.get_arguments().filter(|argument| argument.is_global_set()).cloned().collect();
    for subcommand in command.get_subcommands_mut().filter(|subcommand| !subcommand.is_hide_set()) {
        let full_name = format!("{full_name} {}", subcommand.get_name());
        write_command(page, subcommand, &full_name, &global);
    }
}

fn write_subcommand_table(page: &mut String, command: &Command, full_name: &str) {
    let mut rows = Vec::new();
    for subcommand in command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set()) {
        let name = subcommand.get_name();
        let anchor = format!("{full_name} {name}").replace(' ', "-");
        let about = subcommand.get_about().map(prose).unwrap_or_default();
        rows.push(vec![format!("[`{name}`](#{anchor})"), about]);
    }
    write_table(page, &["command", "description"], &rows);
}

fn write_argument_table(page: &mut String, command: &Command, inherited: &[Arg]) {
    let mut rows = Vec::new();
    for argument in command.get_arguments() {
        let is_built_in = matches!(argument.get_action(), ArgAction::Help | ArgAction::Version);
        let is_inherited =
            argument.is_global_set() && inherited.iter().any(|global| global.get_id() == argument.get_id());
        if !argument.is_hide_set() && !is_built_in && !is_inherited {
            rows.push(vec![syntax(argument), description(argument)]);
        }
    }
    write_table(page, &["argument", "description"], &rows);
}

/// Appends a table, unless it has no rows.
fn write_table(page: &mut String, columns: &[&str], rows: &[Vec<String>]) {
    if rows.is_empty() {
        return;
    }
    page.push_str(&format!("\n| {} |\n|{}\n", columns.join(" | "), " --- |".repeat(columns.len())));
    for row in rows {
        let cells: Vec<String> = row.iter().map(|text| table_cell(text)).collect();
        page.push_str(&format!("| {} |\n", cells.join(" | ")));
    }
}

fn table_cell(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ").replace('|', "\\|")
}

fn syntax(argument: &Arg) -> String {
    match (argument.get_short(), argument.get_long()) {
        (Some(short), Some(_)) => format!("`-{short}`, `{argument}`"),
        _ => format!("`{argument}`"),
    }
}

/// Returns the help of an argument, followed by its possible values, its default and the name of its variable.
fn description(argument: &Arg) -> String {
    let mut sentences = Vec::new();
    if let Some(help) = argument.get_long_help().or(argument.get_help()) {
        sentences.push(prose(help));
    }
    let values: Vec<String> =
        argument.get_possible_values().iter().filter(|value| !value.is_hide_set()).map(possible_value).collect();
    if !values.is_empty() && !argument.is_hide_possible_values_set() {
        sentences.push(format!("Values: {}.", values.join(", ")));
    }
    let defaults: Vec<String> = argument
        .get_default_values()
        .iter()
        .filter(|value| !value.is_empty())
        .map(|value| format!("`{}`", value.to_string_lossy()))
        .collect();
    // Clap gives each switch the default `false`, which tells a reader nothing.
    if !defaults.is_empty() && argument.get_action().takes_values() && !argument.is_hide_default_value_set() {
        sentences.push(format!("Default: {}.", defaults.join(", ")));
    }
    if let Some(variable) = argument.get_env() {
        sentences.push(format!("Environment variable: `{}`.", variable.to_string_lossy()));
    }
    sentences.join(" ")
}

fn possible_value(value: &PossibleValue) -> String {
    match value.get_help() {
        Some(help) => format!("`{}` ({})", value.get_name(), escape(&help.to_string())),
        None => format!("`{}`", value.get_name()),
    }
}

/// Returns a help text as Markdown, with the final full stop that clap removes.
fn prose(help: &StyledStr) -> String {
    let mut text = escape(help.to_string().trim_end());
    if !text.ends_with(['.', '?', '!']) {
        text.push('.');
    }
    text
}

/// Escapes the characters that Markdown would read as HTML or as emphasis, except between backticks.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    let mut is_code = false;
    for character in text.chars() {
        match character {
            '`' => is_code = !is_code,
            '<' | '*' if !is_code => escaped.push('\\'),
            _ => {}
        }
        escaped.push(character);
    }
    escaped
}
