//! The names of the schedules of rule files: `name@file#hash`.
//!
//! Prometheus knows a rule across reloads by its file, group, name and labels, and rules that share
//! all four by their order. The name of the schedule says the same, so the catalog needs no more.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use super::yaml::{Group, Rule};

/// The most bytes for a rule's name and for a file's. With them a schedule's name has at most 63,
/// beyond which the server would cut off its hash.
const RULE_BYTES_MAX: usize = 33;
const FILE_BYTES_MAX: usize = 20;
const HASH_DIGITS: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Alert,
    Rule,
}

impl Kind {
    /// Returns its word in statements and in SHOW SCHEDULES.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Alert => "alert",
            Self::Rule => "rule",
        }
    }
}

/// The rules of one name in one file, such as a warning and a critical alert.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Family {
    pub(super) kind: Kind,
    name: String,
    pub(super) file: String,
}

impl Family {
    pub(super) fn new(kind: Kind, name: &str, file: &str) -> Self {
        Self { kind, name: part(name, RULE_BYTES_MAX), file: file.to_owned() }
    }

    /// Returns the family of a schedule, if it came from a file.
    pub(super) fn of_schedule(kind: &str, schedule_name: &str) -> Option<Self> {
        let kind = [Kind::Alert, Kind::Rule].into_iter().find(|it| it.name() == kind)?;
        let (rest, hash) = schedule_name.rsplit_once('#')?;
        let (name, file) = rest.split_once('@')?;
        let is_hash = hash.len() == HASH_DIGITS && hash.bytes().all(|it| it.is_ascii_hexdigit());
        is_hash.then(|| Self::new(kind, name, file))
    }
}

/// Counts the rules that only their order tells apart.
#[derive(Default)]
pub(super) struct Names(BTreeMap<(Kind, String), usize>);

impl Names {
    /// Returns the name of the schedule of the next rule.
    // FORMAT: docs/formats/alerts.md, v2
    pub(super) fn next(&mut self, family: &Family, group: &Group, rule: &Rule) -> String {
        let labels = rule.labels_in(group);
        let pairs = labels.iter().flat_map(|(name, value)| [*name, *value]);
        let hash = fnv_1a([group.name.as_str()].into_iter().chain(pairs));
        let named = |hash: u32| format!("{}@{}#{hash:0HASH_DIGITS$x}", family.name, family.file);
        let earlier_count = self.0.entry((family.kind, named(hash))).or_default();
        let name = named(hash.wrapping_add(*earlier_count as u32));
        *earlier_count += 1;
        name
    }
}

/// Returns the name of a file without its directory, which differs from checkout to checkout.
pub(super) fn file_name(path: &Path) -> String {
    part(&path.file_name().unwrap_or_default().to_string_lossy(), FILE_BYTES_MAX)
}

/// Returns the name of a file with its directories, so that `./a/x.yml` and `a//x.yml` are one.
pub(super) fn file_path(path: &Path) -> String {
    let path: PathBuf = path.components().filter(|it| *it != Component::CurDir).collect();
    // `part` would confuse `a/x.yml` with `a_x.yml`.
    part(&path.to_string_lossy().replace('/', ":"), FILE_BYTES_MAX)
}

/// Returns a text as a part of a name. One that is too long ends with a hash of the whole.
fn part(text: &str, bytes_max: usize) -> String {
    let plain = text.replace(['/', '@'], "_");
    if plain.len() <= bytes_max {
        return plain;
    }
    let ending = format!("~{:06x}", fnv_1a([text].into_iter()) >> 8);
    format!("{}{ending}", &plain[..plain.floor_char_boundary(bytes_max - ending.len())])
}

fn fnv_1a<'a>(texts: impl Iterator<Item = &'a str>) -> u32 {
    let bytes = texts.flat_map(|text| text.bytes().chain([0xff]));
    bytes.fold(0x811c_9dc5, |hash, it| (hash ^ u32::from(it)).wrapping_mul(0x0100_0193))
}
