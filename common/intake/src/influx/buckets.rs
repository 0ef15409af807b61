//! Reads the buckets of InfluxDB 2 from `influxd.bolt`. Users, tokens and secrets are not decoded.
//!
//! Its storage is that of InfluxDB 1.x, in which each bucket is a database that is named by the bucket's ID.

use std::collections::HashMap;

use model::input_error::{Error, Result};
use serde_json::Value;

use super::bolt::Bolt;
use super::cursor::Decoded;
use super::meta_db::{Database, read_meta_bytes};

/// The buckets of an installation.
#[derive(Clone, Debug)]
pub struct Buckets {
    /// Their databases, with the names of the buckets.
    pub databases: Vec<Database>,
    /// By ID. A name that several organizations use is `name@ID`.
    names: HashMap<String, String>,
}

impl Buckets {
    /// Reads the bytes of `influxd.bolt`.
    ///
    /// # Errors
    /// 22P04 if they are damaged.
    pub fn read(path: &str, bytes: &[u8]) -> Result<Self> {
        let damaged = |what| {
            Error::format(format!("file \"{path}\" cannot be read: {what}")).hint(
                "copy it again while InfluxDB is stopped, or export each bucket with influxd inspect export-lp",
            )
        };
        let bolt = Bolt::open(bytes).map_err(damaged)?;
        let names = names(&bolt).map_err(damaged)?;
        let storage = bolt.tree("v1_tsm1_metadata").map_err(damaged)?;
        let meta = storage.into_iter().find(|(key, _)| *key == b"meta.db");
        let (_, meta) = meta.ok_or_else(|| damaged("it describes no shards"))?;
        let named = |database: Database| {
            Some(Database { name: names.get(&database.name)?.clone(), ..database })
        };
        let databases = read_meta_bytes(path, meta)?.into_iter().filter_map(named).collect();
        Ok(Self { databases, names })
    }

    /// Replaces the ID of a bucket by its name. Any other string stays.
    pub fn rename(&self, id: &mut String) {
        if let Some(name) = self.names.get(id) {
            id.clone_from(name);
        }
    }

    /// Returns whether the name of a directory has the form of an ID.
    pub fn is_id(name: &str) -> bool {
        name.len() == 16 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
    }
}

fn names(bolt: &Bolt<'_>) -> Decoded<HashMap<String, String>> {
    let mut ids: HashMap<String, Vec<String>> = HashMap::new();
    for (_, json) in bolt.tree("bucketsv1")? {
        let bucket: Value = serde_json::from_slice(json).map_err(|_| "a bucket is not JSON")?;
        let text = |key: &str| bucket[key].as_str().ok_or("a bucket lacks its name or its ID");
        ids.entry(text("name")?.to_owned()).or_default().push(text("id")?.to_owned());
    }
    let mut names = HashMap::new();
    for (name, ids) in &ids {
        let unique = |id| if ids.len() > 1 { format!("{name}@{id}") } else { name.clone() };
        names.extend(ids.iter().map(|id| (id.clone(), unique(id))));
    }
    Ok(names)
}
