//! The options with which every admin command finds its node.

use std::path::PathBuf;

use clap::Args;

/// Options for connecting to a node.
#[derive(Debug, Args)]
pub struct ConnectionArguments {
    /// URL of the server's web port
    #[arg(long, global = true, value_name = "URL", env = "ONGGI_ENDPOINT", default_value = "https://127.0.0.1:9001")]
    pub endpoint: String,
    /// Data directory of a server on this machine, whose certificate authority and root credentials are used
    #[arg(long, global = true, value_name = "DIR", env = "ONGGI_DATA_DIR", default_value = "./onggi-data")]
    pub data_dir: PathBuf,
    /// PEM file with a certificate authority to trust, in addition to the system's [default: the one in the data
    /// directory]
    #[arg(long, global = true, value_name = "FILE", env = "ONGGI_CA")]
    pub ca: Option<PathBuf>,
    /// Print JSON instead of tables, and errors as one line of JSON on standard error
    #[arg(long, global = true)]
    pub json: bool,
}
