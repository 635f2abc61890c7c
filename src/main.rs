//! Entry point of the `onggi` binary. The command line is defined in `cli`; the other folders here are crates.

// This crate's `print!` and `println!` replace the standard macros.
#[macro_use]
extern crate onggi_cli_support;

mod cli;

use std::process::ExitCode;

use onggi_services::drive::contents::extractor;
use onggi_services::drive::thumbnails::maker;

use crate::cli::Cli;

fn main() -> ExitCode {
    if !has_processor_features() {
        eprintln!(
            "onggi: this processor has no SSE4.2, for which this binary was compiled (cargo install makes one without)"
        );
        return ExitCode::FAILURE;
    }
    maker::run_if_requested().or_else(extractor::run_if_requested).unwrap_or_else(Cli::main)
}

/// Returns whether the processor has the features that `.cargo/config.toml` tells the compiler to use.
/// `is_x86_feature_detected!` cannot check that, because the compiler would replace it by its own assumption.
fn has_processor_features() -> bool {
    #[cfg(all(target_arch = "x86_64", target_feature = "sse4.2"))]
    return std::arch::x86_64::__cpuid(1).ecx & (1 << 20) != 0;
    #[cfg(not(all(target_arch = "x86_64", target_feature = "sse4.2")))]
    true
}
