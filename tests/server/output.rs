//! Output of commands: closed pipes, full disks, and errors as JSON.

use std::fs::File;
use std::io::PipeWriter;

use serde_json::Value;

use crate::node::{ACCESS_KEY, Node, SECRET_KEY, error_of, onggi, server};

/// A pipe whose reader is closed, as after `| head`.
fn closed_pipe() -> PipeWriter {
    std::io::pipe().unwrap().1
}

#[test]
fn commands_end_quietly_when_nobody_reads() {
    let node = Node::start(&[]);
    let admin = |arguments: &[&str]| node.admin_command(ACCESS_KEY, SECRET_KEY, arguments);
    let mut reference = onggi();
    reference.arg("config-reference");
    let watch = admin(&["cluster", "status", "--watch"]);
    for mut command in [reference, watch, admin(&["user", "list"]), admin(&["status", "--json"])] {
        let output = command.stdout(closed_pipe()).output().unwrap();
        assert_eq!((output.status.code(), error_of(&output).as_str()), (Some(0), ""), "{command:?}");
        // Other write errors are reported.
        let output = command.stdout(File::options().write(true).open("/dev/full").unwrap()).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{command:?}");
        assert!(error_of(&output).contains("No space left on device"), "{}", error_of(&output));
    }
    // A command that fails still exits with an error.
    let status = admin(&["user", "disable", "root"]).stderr(closed_pipe()).status().unwrap();
    assert_eq!(status.code(), Some(1));
}

#[test]
fn a_node_whose_log_nobody_reads_keeps_serving() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = directory.path().join("data");
    let mut command = server(&data_dir);
    command.args(["--log", "debug"]).stderr(closed_pipe());
    command.env("ONGGI_ROOT_ACCESS_KEY", ACCESS_KEY).env("ONGGI_ROOT_SECRET_KEY", SECRET_KEY);
    let node = Node::run(command, &data_dir);
    assert!(node.admin_ok(&["user", "create", "ana"]).contains("ana"));
    assert!(node.terminate().success());
}

#[test]
fn errors_are_json_on_request() {
    let node = Node::start(&[]);
    let nobody = tempfile::tempdir().unwrap();
    let home = nobody.path().to_str().unwrap();
    let admin = |arguments: &[&str]| node.admin_command(ACCESS_KEY, SECRET_KEY, arguments);
    let drive = |arguments: &[&str]| {
        let mut command = onggi();
        command.args(["drive", "--home", home]).args(arguments);
        command
    };
    for (mut command, status, code, message) in [
        (admin(&["user", "quota", "nobody", "1GiB", "--json"]), 1, "NotFound", "no such user"),
        (admin(&["--json", "user", "quota"]), 2, "usage", "required arguments"),
        (drive(&["ls", "--json"]), 1, "", "you are not signed in"),
        (drive(&["--json", "fly"]), 2, "usage", "unrecognized subcommand 'fly'"),
    ] {
        let output = command.output().unwrap();
        let error: Value = serde_json::from_slice(&output.stderr).unwrap_or_else(|_| panic!("{}", error_of(&output)));
        let error = &error["error"];
        assert_eq!((output.status.code(), error["code"].as_str().unwrap_or_default()), (Some(status), code));
        assert!(error["message"].as_str().unwrap().contains(message), "{error}");
        assert!(output.stdout.is_empty());
    }
}
