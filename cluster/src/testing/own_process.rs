//! Runs a test in a process of its own. Tokio seeds each runtime with a counter of the process, so a simulation that
//! shares its process with other tests would depend on how many of them began before it.

use std::cell::Cell;
use std::process::Command;
use std::{env, thread};

const IS_OWN_PROCESS: &str = "ONGGI_TEST_IS_OWN_PROCESS";
const SEED_OF_OWN_PROCESS: &str = "ONGGI_TEST_SEED_OF_OWN_PROCESS";

thread_local! {
    /// Whether the test of this thread has already been run in its own process.
    static HAS_RUN: Cell<bool> = const { Cell::new(false) };
}

/// Runs the whole calling test in a new process, and fails if it fails there. Only that process calls `body`. A test may
/// call this several times.
pub fn in_own_process(body: impl FnOnce()) {
    if env::var_os(IS_OWN_PROCESS).is_some() {
        return body();
    }
    if !HAS_RUN.replace(true)
        && let Err(output) = run_test(&test_name(), IS_OWN_PROCESS, "yes")
    {
        panic!("{output}");
    }
}

/// Runs the calling test in a new process for each seed, so that a seed gives the same run alone as among other seeds.
pub fn each_in_own_process(seeds: impl IntoIterator<Item = u64>, body: impl FnOnce(u64)) {
    if let Ok(seed) = env::var(SEED_OF_OWN_PROCESS) {
        return body(seed.parse().expect("is a number"));
    }
    for seed in seeds {
        if let Err(output) = run_test(&test_name(), SEED_OF_OWN_PROCESS, &seed.to_string()) {
            panic!("{output}\nfailed with ONGGI_TEST_SEED={seed}");
        }
    }
}

fn test_name() -> String {
    thread::current().name().expect("the harness names each thread after its test").to_owned()
}

/// Runs the test with this name in a new process, with one more environment variable. Returns its standard output, or
/// all its output if it has not passed.
pub fn run_test(name: &str, variable: &str, value: &str) -> Result<String, String> {
    let mut command = Command::new(env::current_exe().expect("this is a test binary"));
    command.args(["--exact", name, "--include-ignored", "--nocapture", "--test-threads=1"]).env(variable, value);
    let output = command.output().expect("starts");
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text).into_owned());
    // The harness also succeeds if no test has this name.
    let has_passed = output.status.success() && stdout.contains("test result: ok. 1 passed");
    if has_passed { Ok(stdout) } else { Err(format!("{stderr}{stdout}")) }
}
