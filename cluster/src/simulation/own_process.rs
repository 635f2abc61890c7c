//! Runs a test in a process of its own. Tokio seeds each runtime with a counter of the process, so a simulation that
//! shares its process with other tests would depend on how many of them began before it.

use std::process::Command;
use std::{env, thread};

use crate::testing;

const IS_OWN_PROCESS: &str = "ONGGI_TEST_IS_OWN_PROCESS";

/// Runs the body of the calling test in a new process, and fails if it fails there.
pub fn in_own_process(body: impl FnOnce()) {
    if env::var_os(IS_OWN_PROCESS).is_some() {
        return body();
    }
    let test = thread::current();
    let name = test.name().expect("the harness names each thread after its test");
    if let Err(output) = run_test(name, IS_OWN_PROCESS, "yes") {
        panic!("{output}");
    }
}

/// For a test that consists of one simulation.
pub fn simulate_in_own_process(seed: u64, work: impl AsyncFnOnce() + Send) {
    in_own_process(|| testing::simulate(seed, work));
}

/// Runs the test with this name in a new process, with one more environment variable. Returns its standard output, or
/// all its output if it has not passed.
pub fn run_test(name: &str, variable: &str, value: &str) -> Result<String, String> {
    let mut command = Command::new(env::current_exe().expect("this is a test binary"));
    command.args(["--exact", name, "--nocapture", "--test-threads=1"]).env(variable, value);
    let output = command.output().expect("starts");
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text).into_owned());
    // The harness also succeeds if no test has this name.
    let has_passed = output.status.success() && stdout.contains("test result: ok. 1 passed");
    if has_passed { Ok(stdout) } else { Err(format!("{stderr}{stdout}")) }
}
