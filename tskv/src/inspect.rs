//! What the files of a stopped node say, for people: tables of text. Nothing is changed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{VnodeId, series_key};
use rowstore::{RowFile, SpaceSize};

use crate::RecordedChange as Recorded;
use crate::command::{Change, Command, Prepare, Resolve};
use crate::disk::{Disk, read_file};
use crate::error::{Context, Error, Result};
use crate::index::{Segment, segment_path};
use crate::prepared;
use crate::rows::files;
use crate::summary::{self, VersionEdit};
use crate::tombstone::{self, Deleted};
use crate::tsm::{TableStates, TsmFile};
use crate::version::{file_path, prepared_path, row_file_path, tombstone_path};
use crate::vnode::Progress;
use wal::LogDamage;

/// A table of text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    /// The names of its columns.
    pub columns: Vec<&'static str>,
    /// Its rows, each as long as there are columns.
    pub rows: Vec<Vec<String>>,
}

/// What is wrong with a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub path: PathBuf,
    /// Where in it, if that is known.
    pub offset: Option<u64>,
    /// What is wrong.
    pub reason: String,
}

impl Damage {
    fn of(path: &Path, error: &Error) -> Self {
        match error {
            Error::Corrupt { path, offset, reason } => {
                Self { path: path.clone(), offset: Some(*offset), reason: reason.clone() }
            }
            other => Self { path: path.to_path_buf(), offset: None, reason: other.to_string() },
        }
    }
}

impl From<LogDamage> for Damage {
    fn from(LogDamage { path, offset, reason, entry }: LogDamage) -> Self {
        let reason = match entry {
            Some((vnode, index)) => format!("{reason}: entry {index} of vnode {vnode}"),
            None => reason,
        };
        Self { path, offset: Some(offset), reason }
    }
}

/// Lists the row groups of a TSM file, each column with its encoding; then its groups of window states.
///
/// # Errors
/// `Corrupt`, naming file and offset.
pub fn tsm(disk: &dyn Disk, path: &Path) -> Result<Table> {
    let file = TsmFile::open(disk, path)?;
    let columns = vec![
        "table",
        "rows",
        "series",
        "series_min",
        "series_max",
        "time_min",
        "time_max",
        "column",
        "type",
        "encoding",
        "bytes",
        "nulls",
    ];
    let mut rows = Vec::new();
    for group in file.groups() {
        for page in file.pages(group)? {
            rows.push(vec![
                group.table.to_string(),
                group.rows.to_string(),
                group.series_count.to_string(),
                group.series.0.to_string(),
                group.series.1.to_string(),
                group.times.min.to_string(),
                group.times.max.to_string(),
                page.column.map_or_else(|| page.kind.to_owned(), |id| id.to_string()),
                page.value_type.map_or_else(String::new, |of| of.sql().to_owned()),
                page.encoding.map_or_else(
                    || "?".to_owned(),
                    |code| encodings::name(page.value_type.is_none(), code).to_owned(),
                ),
                page.bytes.to_string(),
                page.nulls.to_string(),
            ]);
        }
    }
    rows.extend(file.table_states().iter().flat_map(state_groups));
    Ok(Table { columns, rows })
}

/// Lists state groups in the columns of row groups; `rows` are those that the states stand for.
fn state_groups(states: &TableStates) -> impl Iterator<Item = Vec<String>> {
    states.layers.iter().flat_map(move |layer| {
        let tags = layer.set().map(|set| set.tags.iter().map(ToString::to_string));
        let by = tags.map(|tags| format!(" by tags ({})", tags.collect::<Vec<_>>().join(",")));
        let name = format!("states of {} ns{}", layer.step_ns, by.unwrap_or_default());
        layer.groups().iter().map(move |group| {
            vec![
                states.table.to_string(),
                group.rows.to_string(),
                String::new(),
                group.series.0.to_string(),
                group.series.1.to_string(),
                group.times.min.to_string(),
                group.times.max.to_string(),
                name.clone(),
                String::new(),
                format!("{} states", group.states),
                group.bytes().to_string(),
                String::new(),
            ]
        })
    })
}

/// Lists the spaces of a file of ordinary tables.
///
/// # Errors
/// `Corrupt`, naming file and offset.
pub fn rows(disk: &dyn Disk, path: &Path) -> Result<Table> {
    let file = RowFile::open(disk, path)?;
    let rows = file.spaces().iter().map(|SpaceSize { space, entries, deletes, bytes }| {
        let numbers = [space.table.0.into(), space.space.0.into(), *entries, *deletes, *bytes];
        numbers.iter().map(u64::to_string).collect()
    });
    Ok(Table {
        columns: vec!["table", "space", "entries", "deletes", "bytes"],
        rows: rows.collect(),
    })
}

/// Lists the series of a segment.
///
/// # Errors
/// `Corrupt`, naming file and offset.
pub fn index(disk: &dyn Disk, path: &Path) -> Result<Table> {
    let segment = Segment::open(disk, path, 0)?;
    let mut rows = Vec::new();
    for (id, key) in segment.ids().zip(segment.all_keys()?).filter(|(_, key)| !key.is_empty()) {
        let mut row = vec![id.to_string()];
        match series_key::check(&key) {
            Ok(table) => {
                let tags = series_key::tags(&key);
                let tags = tags.map(|(column, value)| format!("{column}={value}"));
                row.extend([table.to_string(), tags.collect::<Vec<_>>().join(",")]);
            }
            Err(error) => row.extend([String::new(), error.to_string()]),
        }
        rows.push(row);
    }
    Ok(Table { columns: vec!["series", "table", "tags"], rows })
}

/// Lists the deletes of a file of tombstones.
///
/// # Errors
/// `Corrupt`, naming the file.
pub fn tombstones(disk: &dyn Disk, path: &Path) -> Result<Table> {
    let rows = tombstone::read(disk, path)?.into_iter().map(|one| {
        let (kind, count, times) = match &one.rows {
            Deleted::All(times) => ("all", String::new(), Some(*times)),
            Deleted::Series(series, times) => ("series", series.len().to_string(), Some(*times)),
            Deleted::Ranges(_) => ("ranges", one.entry_count().to_string(), None),
            Deleted::Filled(_) => ("fill", String::new(), None),
            Deleted::Rows(rows) => ("rows", rows.len().to_string(), None),
        };
        let time = |of: fn(&model::TimeRange) -> i64| {
            times.as_ref().map(|times| of(times).to_string()).unwrap_or_default()
        };
        let (min, max) = (time(|times| times.min), time(|times| times.max));
        vec![one.table.to_string(), one.index.to_string(), kind.to_owned(), count, min, max]
    });
    let columns = vec!["table", "raft_index", "kind", "count", "time_min", "time_max"];
    Ok(Table { columns, rows: rows.collect() })
}

/// Lists the edits of a summary.
///
/// # Errors
/// `Corrupt`, naming file and offset.
pub fn summary(disk: &dyn Disk, path: &Path) -> Result<Table> {
    let bytes = read_file(disk, path).context("read", path)?;
    let edits = summary::edits(path, &bytes)?;
    let numbers = |list: &[u64]| {
        list.iter().map(|number| format!("{number:x}")).collect::<Vec<_>>().join(" ")
    };
    let rows = edits.list.iter().map(|(number, offset, edit)| {
        let files = edit
            .files
            .iter()
            .map(|file| format!("{:x}@{} (seen {})", file.number, file.level, file.seen));
        let files = files.chain(edit.row_files.iter().map(|number| format!("{number:x}.rows")));
        vec![
            number.to_string(),
            offset.to_string(),
            files.collect::<Vec<_>>().join(" "),
            numbers(&edit.tombstones),
            numbers(&edit.segments),
            numbers(&edit.removed),
            edit.applied.to_string(),
        ]
    });
    let rows = rows.collect();
    let columns = vec!["edit", "offset", "files", "tombstones", "segments", "removed", "applied"];
    Ok(Table { columns, rows })
}

/// Lists the records of the log, and what of it is damaged.
///
/// # Errors
/// What the disk says.
pub fn wal(disk: &Arc<dyn Disk>, folder: &Path) -> Result<Table> {
    let columns = vec!["segment", "offset", "batch", "record", "vnode", "raft_index", "bytes"];
    let mut rows = Vec::new();
    wal::each_record(&**disk, folder, &mut |found| {
        rows.push(match found {
            Ok(record) => vec![
                format!("{:x}", record.segment),
                record.offset.to_string(),
                record.batch.to_string(),
                record.kind.to_owned(),
                record.vnode.to_string(),
                record.index.map_or_else(String::new, |index| index.to_string()),
                record.bytes.to_string(),
            ],
            Err(damage) => {
                let segment = damage.path.file_stem().unwrap_or_default().to_string_lossy();
                let (vnode, index) = damage.entry.unzip();
                vec![
                    segment.trim_start_matches('0').to_owned(),
                    damage.offset.to_string(),
                    String::new(),
                    format!("damaged: {}", damage.reason),
                    vnode.map_or_else(String::new, |vnode| vnode.to_string()),
                    index.map_or_else(String::new, |index| index.to_string()),
                    String::new(),
                ]
            }
        });
    })?;
    Ok(Table { columns, rows })
}

/// Lists the vnodes below a folder: files, bytes, rows, series, what is damaged. `in_log` tells how many rows of each are
/// only in the log.
///
/// # Errors
/// What the disk says.
pub fn report(disk: &dyn Disk, folder: &Path, in_log: &BTreeMap<VnodeId, u64>) -> Result<Table> {
    let columns = vec![
        "vnode",
        "files",
        "bytes",
        "rows",
        "series",
        "segments",
        "tombstone_files",
        "applied",
        "rows_in_log",
        "damaged",
    ];
    let mut rows = Vec::new();
    let mut in_log = in_log.clone();
    for vnode in vnodes(disk, folder)? {
        let number = vnode.file_name().and_then(|name| name.to_str()?.parse().ok());
        let rows_in_log = number.and_then(|number| in_log.remove(&VnodeId(number))).unwrap_or(0);
        let (mut bytes, mut count, mut series, mut damaged) = (0, 0, 0, 0);
        let whole = match whole(disk, &vnode) {
            Ok(whole) => whole,
            Err(_) => {
                damaged += 1;
                VersionEdit::default()
            }
        };
        for entry in &whole.files {
            match TsmFile::open(disk, &file_path(&vnode, entry.number)) {
                Ok(file) => {
                    bytes += file.bytes();
                    count += file.rows_by_table().map(|(_, rows)| rows).sum::<u64>();
                }
                Err(_) => damaged += 1,
            }
        }
        for number in &whole.row_files {
            match RowFile::open(disk, &row_file_path(&vnode, *number)) {
                Ok(file) => bytes += file.bytes(),
                Err(_) => damaged += 1,
            }
        }
        for number in &whole.segments {
            match Segment::open(disk, &segment_path(&vnode, *number), *number) {
                Ok(segment) => series += segment.ids().len(),
                Err(_) => damaged += 1,
            }
        }
        rows.push(vec![
            vnode.display().to_string(),
            (whole.files.len() + whole.row_files.len()).to_string(),
            bytes.to_string(),
            count.to_string(),
            series.to_string(),
            whole.segments.len().to_string(),
            whole.tombstones.len().to_string(),
            whole.applied.to_string(),
            rows_in_log.to_string(),
            damaged.to_string(),
        ]);
    }
    // Those that have no file yet.
    for (vnode, rows_in_log) in in_log {
        let mut row = vec!["0".to_owned(); columns.len()];
        row[0] = format!("vnode {vnode}");
        row[columns.len() - 2] = rows_in_log.to_string();
        rows.push(row);
    }
    Ok(Table { columns, rows })
}

/// Reads and checks every byte of the vnodes below a folder, and of the log beside them.
///
/// # Errors
/// What the disk says.
pub fn verify(disk: &Arc<dyn Disk>, folder: &Path) -> Result<Vec<Damage>> {
    let mut damages = Vec::new();
    for vnode in vnodes(&**disk, folder)? {
        damages.extend(damages_of(&**disk, &vnode)?);
    }
    let log = folder.join(wal::FOLDER);
    if is_there(&**disk, &log) {
        wal::each_record(&**disk, &log, &mut |found| {
            damages.extend(found.err().map(Damage::from))
        })?;
    }
    Ok(damages)
}

/// Returns what is wrong with the files of a vnode.
pub(crate) fn damages_of(disk: &dyn Disk, vnode: &Path) -> Result<Vec<Damage>> {
    let whole = match whole(disk, vnode) {
        Ok(whole) => whole,
        Err(error @ Error::Corrupt { .. }) => {
            return Ok(vec![Damage::of(&vnode.join(summary::NAME), &error)]);
        }
        Err(error) => return Err(error),
    };
    let mut damages = Vec::new();
    // What the disk does not let one read is no damage of the file.
    let mut check = |path: &Path, outcome: Result<()>| match outcome {
        Ok(()) => Ok(()),
        Err(error @ Error::Corrupt { .. }) => {
            damages.push(Damage::of(path, &error));
            Ok(())
        }
        Err(Error::Io { source, context }) if source.kind() == std::io::ErrorKind::NotFound => {
            damages.push(Damage { path: path.to_path_buf(), offset: None, reason: context });
            Ok(())
        }
        Err(other) => Err(other),
    };
    for entry in &whole.files {
        let path = file_path(vnode, entry.number);
        check(&path, TsmFile::open(disk, &path).and_then(|file| file.verify()))?;
    }
    for number in &whole.segments {
        let path = segment_path(vnode, *number);
        check(&path, Segment::open(disk, &path, *number).and_then(|segment| segment.verify()))?;
    }
    for number in &whole.row_files {
        let path = row_file_path(vnode, *number);
        check(&path, files::verify(disk, &path))?;
    }
    for file in whole.records.iter().flat_map(|log| &log.files) {
        let path = records::file_path(vnode, file.number);
        check(&path, records::read_all(disk, &path, drop).map_err(Error::from))?;
    }
    for number in &whole.prepared {
        let path = prepared_path(vnode, *number);
        check(&path, prepared::file::verify(disk, &path))?;
    }
    for number in &whole.tombstones {
        let path = tombstone_path(vnode, *number);
        check(&path, tombstone::read(disk, &path).map(drop))?;
    }
    Ok(damages)
}

/// Returns all edits of a vnode's summary as one.
pub(crate) fn whole(disk: &dyn Disk, vnode: &Path) -> Result<VersionEdit> {
    let path = vnode.join(summary::NAME);
    match read_file(disk, &path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(VersionEdit::default()),
        other => Ok(summary::edits(&path, &other.context("read", &path)?)?.whole),
    }
}

/// Lists the vnodes below a folder that have written rows to files: where each lies, and up to where its files hold the
/// log. One whose summary is damaged is left out.
///
/// # Errors
/// What the disk says.
pub fn flushed(disk: &dyn Disk, folder: &Path) -> Result<Vec<(VnodeId, PathBuf, Progress)>> {
    let flushed = vnodes(disk, folder)?.into_iter().filter_map(|vnode| {
        let number = vnode.file_name()?.to_str()?.parse().ok()?;
        let VersionEdit { applied, raft_state, .. } = whole(disk, &vnode).ok()?;
        let progress = Progress { applied, raft_state };
        (!progress.raft_state.is_empty()).then_some((VnodeId(number), vnode, progress))
    });
    Ok(flushed.collect())
}

/// The time of a command in the log, and its part in a two-phase commit.
#[derive(Clone, Copy, Debug)]
pub struct CommandSummary {
    /// When it was written, by the clock of its sender.
    pub time_ns: i64,
    /// The transaction that it prepares.
    pub prepare: Option<Prepare>,
    /// The transaction that it commits or aborts.
    pub resolve: Option<Resolve>,
}

/// Summarizes a command of the log.
pub fn command(bytes: &[u8]) -> Result<CommandSummary> {
    let Command { time_ns, change, .. } = Command::decode(bytes).map_err(Error::Command)?;
    let (prepare, resolve) = match change {
        Change::Prepare { part, .. } => (Some(part), None),
        Change::Resolve(resolve) => (None, Some(resolve)),
        _ => (None, None),
    };
    Ok(CommandSummary { time_ns, prepare, resolve })
}

/// Lists what the records of a file did.
pub fn changes(disk: &dyn Disk, path: &Path) -> Result<Table> {
    let (mut all, mut rows) = (Vec::new(), Vec::new());
    records::read_all(disk, path, |record| all.push(record))?;
    for record in all {
        for change in crate::recorded_changes(&record).map_err(Error::Command)? {
            let text = match change {
                Recorded::Write { points, .. } => {
                    format!("write {} rows of table {}", points.rows(), points.table)
                }
                Recorded::DeleteRows(points) => {
                    format!("delete {} rows of table {}", points.rows(), points.table)
                }
                Recorded::DeleteMatching { table, .. } => {
                    format!("delete a range of table {table}")
                }
                Recorded::Expire { table, .. } => format!("expire a range of table {table}"),
                Recorded::Copied { table } => format!("end the copied rows of table {table}"),
                Recorded::Fill { table, .. } => format!("fill a field of table {table}"),
                Recorded::Keys(keys) => format!("write {} keys of ordinary tables", keys.len()),
            };
            rows.push(vec![record.number.to_string(), record.commit.to_string(), text]);
        }
    }
    Ok(Table { columns: vec!["record", "commit", "change"], rows })
}

/// Finds the folders of vnodes: those that hold a summary, or files of rows.
pub(crate) fn vnodes(disk: &dyn Disk, folder: &Path) -> Result<Vec<PathBuf>> {
    /// Tenant, database, bucket, replica set, vnode.
    const DEPTH: usize = 6;
    let mut found = Vec::new();
    let mut folders = vec![(folder.to_path_buf(), 0)];
    while let Some((folder, depth)) = folders.pop() {
        let Ok(names) = disk.list(&folder) else { continue };
        if names.iter().any(|name| name == summary::NAME || name == "tsm") {
            found.push(folder);
        } else if depth < DEPTH {
            folders.extend(names.into_iter().map(|name| (folder.join(name), depth + 1)));
        }
    }
    found.sort();
    if found.is_empty() && !is_there(disk, folder) {
        let missing = std::io::Error::from(std::io::ErrorKind::NotFound);
        return Err(missing).context("list", folder);
    }
    Ok(found)
}

fn is_there(disk: &dyn Disk, folder: &Path) -> bool {
    disk.list(folder).is_ok()
}
