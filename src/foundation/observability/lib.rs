//! Observability: logs, metrics, traces and recent requests of the process. The other modules decide what is logged and
//! counted.

pub mod access;
pub mod audit;
pub mod export;
pub mod logging;
pub mod metrics;
pub mod recent;
mod text_lines;
pub mod traces;
pub mod traffic;
