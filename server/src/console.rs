//! Turns the setting `http.console` and the cluster's secret into the settings of the web console.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use http::{ConsoleConfig, ConsoleFiles, LoginSecrets};
use replication::grpc::SECRET_BYTES_MIN;

use crate::config::Config;

pub(crate) fn config(config: &Config, pg_port: u16) -> ConsoleConfig {
    let files = match config.http.console.as_str() {
        "on" => ConsoleFiles::Embedded(cnosdb_console::FILES),
        "off" => ConsoleFiles::Off,
        directory => ConsoleFiles::Directory(directory.into()),
    };
    let secret_file = PathBuf::from(&config.cluster.secret_file);
    let secrets: LoginSecrets = Arc::new(move || read_secrets(&secret_file));
    ConsoleConfig { files, secrets: config.cluster.is_joined().then_some(secrets), pg_port }
}

/// Refuses a value of `http.console` that is neither a switch nor a directory, such as `false`.
pub(crate) fn check(setting: &str) -> Result<(), String> {
    if matches!(setting, "on" | "off") || Path::new(setting).is_dir() {
        return Ok(());
    }
    Err(format!("http.console must be \"on\", \"off\" or a directory, not \"{setting}\""))
}

/// Reads the file each time, so that logins follow a change of the secret as the nodes do.
fn read_secrets(path: &Path) -> Vec<Vec<u8>> {
    let bytes = std::fs::read(path).unwrap_or_else(|error| {
        tracing::warn!(%error, path = %path.display(), "logins fail: the cluster's secret cannot be read");
        Vec::new()
    });
    let whole = bytes.trim_ascii();
    let lines = whole.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let lines: Vec<&[u8]> = lines.filter(|line| !line.is_empty()).collect();
    let is_strong = |secret: &&[u8]| secret.len() >= SECRET_BYTES_MIN;
    // A file of random bytes may have line ends by chance.
    let secrets = if lines.iter().all(is_strong) { lines } else { vec![whole] };
    secrets.into_iter().filter(is_strong).map(<[u8]>::to_vec).collect()
}
