//! The stores of backups that the settings name. Their keys stay on this node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use query::NamedStore;
use serde::Deserialize;

/// The tables `[stores.NAME]`.
#[derive(Clone, Deserialize)]
pub(crate) struct Stores(BTreeMap<String, Store>);

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct Store {
    url: String,
    /// As the options of CONNECTION.
    #[serde(default)]
    connection: toml::Table,
    /// A file of further options, so that the settings need not be secret.
    keys_file: Option<String>,
    /// A file of the keys that encrypt backups.
    key_file: Option<PathBuf>,
}

impl Stores {
    /// Checks the stores and their files of keys. No error quotes a key.
    pub(crate) fn read(&self) -> Result<BTreeMap<String, NamedStore>, String> {
        let read = |(name, store): (&String, &Store)| {
            let named = store.read(name).map_err(|why| format!("stores.{name}: {why}"))?;
            Ok((name.clone(), named))
        };
        self.0.iter().map(read).collect()
    }
}

impl Store {
    fn read(&self, name: &str) -> Result<NamedStore, String> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
        if name.is_empty() || !name.bytes().all(is_plain) {
            return Err("a name has only letters, digits, _ and -".to_owned());
        }
        let (scheme, rest) = self.url.split_once("://").unwrap_or(("file", &self.url));
        let is_cloud = ["s3", "gs", "gcs", "az", "azblob"].contains(&scheme);
        if !(is_cloud || scheme == "file" && Path::new(rest).is_absolute()) {
            return Err(
                "url must be an absolute path, or begin with s3://, gcs:// or azblob://".to_owned()
            );
        }
        self.options()?;
        let (store, name) = (self.clone(), name.to_owned());
        let connection = move || store.options().map_err(|why| format!("stores.{name}: {why}"));
        let (url, key_file) = (self.url.clone(), self.key_file.clone());
        let named = NamedStore { url, connection: Arc::new(connection), key_file };
        named.encryption_keys()?;
        Ok(named)
    }

    /// Returns the options of the settings, and those that the file of keys has now.
    fn options(&self) -> Result<Vec<(String, String)>, String> {
        let mut options = self.connection.clone();
        if let Some(path) = &self.keys_file {
            let text = std::fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?;
            let keys = text.parse::<toml::Table>();
            options
                .extend(keys.map_err(|_| format!("{path} must have lines of name = \"value\""))?);
        }
        let option = |(name, value)| match value {
            toml::Value::String(text) => Ok((name, text)),
            toml::Value::Boolean(flag) => Ok((name, flag.to_string())),
            toml::Value::Integer(number) if name == "retry_seconds" => {
                Ok((name, number.to_string()))
            }
            _ => Err(format!("{name} must be a text, true or false")),
        };
        options.into_iter().map(option).collect()
    }
}
