//! Settings that an earlier release had. `cnosdb config` wrote them all, so a file that names one
//! still starts the server, which logs the upgrade step.

/// Each name, with its upgrade step.
const REMOVED: &[(&str, &str)] = &[
    (
        "cluster.stale_catalog",
        "remove it. A node that has lost its lease on the catalog refuses logins and statements",
    ),
    ("http.strict_types", "remove it. A strict write stores nothing if a value has the wrong type"),
    ("query.dialect", "remove it, and see CHANGELOG.md for the casts that keep the old results"),
];

/// Takes the removed settings out of a file. Returns a line for the log about each.
pub(super) fn take_from(file: &mut toml::Table) -> Vec<String> {
    let take = |(name, step): &(&str, &str)| {
        let (section, key) = name.split_once('.')?;
        file.get_mut(section)?.as_table_mut()?.remove(key)?;
        Some(format!("the setting {name} was removed and has no effect: {step}"))
    };
    REMOVED.iter().filter_map(take).collect()
}
