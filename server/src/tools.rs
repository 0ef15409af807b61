//! What can be done with a data directory while no server runs on it: look into files, check them, repair.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand, ValueEnum};
use cluster::StoppedLog;
use comfy_table::presets;
use tskv::disk::{Disk, OsDisk};
use tskv::inspect::{self, Damage, Table};
use tskv::repair;

use crate::catalog;
use crate::log_repair::DamagedLog;
use crate::output::print_line;

/// Where, in a data directory, what the catalog lost is kept.
const QUARANTINE: &str = "quarantine";

/// Looks into files; nothing is changed.
#[derive(Args)]
pub(crate) struct Inspect {
    #[command(subcommand)]
    what: Inspected,
    /// How the answer is written.
    #[arg(long, value_enum, default_value = "table", global = true)]
    format: Format,
}

#[derive(Subcommand)]
enum Inspected {
    /// The row groups and pages of a TSM file.
    Tsm { file: PathBuf },
    /// The tables and spaces of a file of ordinary tables.
    Rows { file: PathBuf },
    /// The records of the log, in the folder `wal` of a data directory.
    Wal { folder: PathBuf },
    /// The edits of a vnode's summary.
    Summary { file: PathBuf },
    /// The series of an index segment.
    Index { file: PathBuf },
    /// The deletes of a file of tombstones.
    Tombstone { file: PathBuf },
    /// The records of a file of changes that a reader has not read yet.
    Changes { file: PathBuf },
    /// The vnodes below a folder: files, bytes, rows, series; and rows that are only in the log, if the folder is a data
    /// directory.
    Report { folder: PathBuf },
    /// Reads and checks every byte below a folder; fails where something is damaged.
    Verify { folder: PathBuf },
}

/// Takes damaged files away, so that vnodes open again.
#[derive(Args)]
pub(crate) struct Repair {
    /// The data directory of a stopped node, or the folder of a vnode in it.
    folder: PathBuf,
    /// Only say what would be done.
    #[arg(long, conflicts_with_all = ["cut_catalog", "cut_log"])]
    dry_run: bool,
    /// Let a node with a damaged write-ahead log start with what can be read of it. The damaged log is moved to
    /// `quarantine`. Replicas that have lost entries are rebuilt from the others.
    #[arg(long)]
    cut_log: bool,
    /// Cut the log of a damaged catalog where the damage is: what was defined or changed after it is forgotten, and
    /// the rows of tables made after it are put aside at the next start. A node of several is better let join anew.
    #[arg(long)]
    cut_catalog: bool,
    /// How the answer is written.
    #[arg(long, value_enum, default_value = "table")]
    format: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    Table,
    Csv,
    Json,
}

/// Prints what a file or folder holds.
pub(crate) fn inspect(arguments: &Inspect) -> Result<(), String> {
    let disk: Arc<dyn Disk> = Arc::new(OsDisk);
    let table = match &arguments.what {
        Inspected::Tsm { file } => inspect::tsm(&*disk, file),
        Inspected::Rows { file } => inspect::rows(&*disk, file),
        Inspected::Wal { folder } => inspect::wal(&disk, folder),
        Inspected::Summary { file } => inspect::summary(&*disk, file),
        Inspected::Index { file } => inspect::index(&*disk, file),
        Inspected::Tombstone { file } => inspect::tombstones(&*disk, file),
        Inspected::Changes { file } => inspect::changes(&*disk, file),
        Inspected::Report { folder } => return report(&disk, folder, arguments.format),
        Inspected::Verify { folder } => return verify(&disk, folder, arguments.format),
    };
    print(&table.map_err(|error| error.to_string())?, arguments.format)?;
    Ok(())
}

fn report(disk: &Arc<dyn Disk>, folder: &Path, format: Format) -> Result<(), String> {
    let log = StoppedLog::read(Arc::clone(disk), folder).map_err(|error| error.to_string())?;
    let rows = log.map_or_else(|| Ok(BTreeMap::new()), |log| log.rows());
    let rows = rows.map_err(|error| error.to_string())?;
    let table = inspect::report(&**disk, folder, &rows).map_err(|error| error.to_string())?;
    print(&table, format)?;
    Ok(())
}

fn verify(disk: &Arc<dyn Disk>, folder: &Path, format: Format) -> Result<(), String> {
    let mut damages = inspect::verify(disk, folder).map_err(|error| error.to_string())?;
    damages.extend(catalog_damages(folder)?);
    let rows = damages.iter().map(|damage| told(damage, None)).collect();
    print(&Table { columns: vec!["file", "offset", "reason"], rows }, format)?;
    match damages.len() {
        0 => Ok(()),
        count => {
            let folder = folder.display();
            Err(format!("damage found: {count}. See \"cnosdb repair --dry-run {folder}\""))
        }
    }
}

/// Lists what is damaged of the catalog in a data directory.
fn catalog_damages(data_dir: &Path) -> Result<impl Iterator<Item = Damage>, String> {
    let damages =
        meta::verify(&data_dir.join(catalog::FOLDER)).map_err(|error| error.to_string())?;
    let damage = |meta::Damage { path, offset, reason }| Damage { path, offset, reason };
    Ok(damages.into_iter().map(damage))
}

/// Repairs, and prints what was done.
pub(crate) fn mend(arguments: &Repair) -> Result<(), String> {
    let disk: Arc<dyn Disk> = Arc::new(OsDisk);
    // Held until all is done.
    let lock = claim(&arguments.folder)?;
    let quarantine = arguments.folder.join(QUARANTINE);
    let mut rows = Vec::new();
    if arguments.cut_catalog {
        let cut = meta::cut(&arguments.folder.join(catalog::FOLDER), &quarantine);
        let cut = cut.map_err(|error| error.to_string())?;
        let row = |log: &PathBuf| {
            let reason = format!("damaged, or after damage; whole in {}", quarantine.display());
            vec![log.display().to_string(), String::new(), reason, "cut".to_owned()]
        };
        rows.extend(cut.iter().map(row));
        if !cut.is_empty() {
            cluster::note_cut_catalog(&*disk, &arguments.folder)
                .map_err(|error| error.to_string())?;
        }
    }
    // The option that lets the server start.
    let mut option = None;
    let left = repair::Action::Left.name();
    let of_catalog: Vec<Damage> = catalog_damages(&arguments.folder)?.collect();
    if of_catalog.iter().any(|damage| damage.path.extension().is_some_and(|one| one == "log")) {
        option = Some("--cut-catalog");
    }
    rows.extend(of_catalog.iter().map(|damage| told(damage, Some(left))));
    if let Some(log) = DamagedLog::find(&disk, &arguments.folder)? {
        let action = if arguments.cut_log {
            format!("cut; the log is now {}", log.cut()?)
        } else {
            option = option.or(Some("--cut-log"));
            left.to_owned()
        };
        rows.extend(log.rows(&action));
    }
    let repairs = repair::repair(&disk, &arguments.folder, arguments.dry_run);
    drop(lock);
    let repairs = repairs.map_err(|error| error.to_string())?;
    rows.extend(repairs.iter().map(|one| told(&one.damage, Some(one.action.name()))));
    rows.extend(put_aside(&*disk, &quarantine)?);
    print(&Table { columns: vec!["file", "offset", "reason", "action"], rows }, arguments.format)?;
    let unrepaired = repairs.iter().filter(|one| one.action == repair::Action::Left).count();
    match (option, of_catalog.len() + unrepaired) {
        (Some(option), _) => {
            let folder = arguments.folder.display();
            Err(format!(
                "the server does not start with this damage. \"cnosdb repair {option} {folder}\" lets it start with the \
                 rest"
            ))
        }
        (None, 0) => Ok(()),
        (None, count) => Err(format!(
            "damaged files left as they are: {count}. See docs/operate/troubleshooting.md"
        )),
    }
}

/// Lists what nodes put aside, as the catalog has lost it.
fn put_aside(disk: &dyn Disk, quarantine: &Path) -> Result<Vec<Vec<String>>, String> {
    if !quarantine.is_dir() {
        return Ok(Vec::new());
    }
    let vnodes = inspect::report(disk, quarantine, &BTreeMap::new());
    let vnodes = vnodes.map_err(|error| error.to_string())?;
    let row = |vnode: Vec<String>| {
        let reason = format!("the catalog has lost this vnode of {} rows in files", vnode[3]);
        vec![vnode[0].clone(), String::new(), reason, "in quarantine".to_owned()]
    };
    let mut rows: Vec<_> = vnodes.rows.into_iter().map(row).collect();
    let names = disk.list(quarantine).map_err(|error| error.to_string())?;
    for name in names {
        let reason = if name.starts_with("wal") {
            "log entries of vnodes that the catalog has lost: see inspect wal".to_owned()
        } else if name.starts_with("damaged_wal") {
            "a log that was damaged: see inspect wal".to_owned()
        } else {
            continue;
        };
        let folder = quarantine.join(name).display().to_string();
        rows.push(vec![folder, String::new(), reason, "in quarantine".to_owned()]);
    }
    Ok(rows)
}

/// Takes the data directory that a folder lies in for this process alone, as a server does.
pub(crate) fn claim(folder: &Path) -> Result<Option<File>, String> {
    let folder = folder.canonicalize().map_err(|error| format!("{}: {error}", folder.display()))?;
    let Some(lock) = folder.ancestors().map(|one| one.join("lock")).find(|lock| lock.is_file())
    else {
        // A copy of a vnode, say: nobody else knows of it.
        return Ok(None);
    };
    let at = |error: &dyn std::fmt::Display| format!("{}: {error}", lock.display());
    let file = File::options().write(true).open(&lock).map_err(|error| at(&error))?;
    file.try_lock().map_err(|_| at(&"a server works in this data directory: stop it first"))?;
    Ok(Some(file))
}

fn told(damage: &Damage, action: Option<&str>) -> Vec<String> {
    let offset = damage.offset.map_or_else(String::new, |offset| offset.to_string());
    let mut row = vec![damage.path.display().to_string(), offset, damage.reason.clone()];
    row.extend(action.map(str::to_owned));
    row
}

pub(crate) fn print(table: &Table, format: Format) -> Result<(), String> {
    match format {
        Format::Table => {
            let mut drawn = comfy_table::Table::new();
            drawn.load_preset(presets::ASCII_MARKDOWN).set_header(&table.columns);
            drawn.add_rows(&table.rows);
            print_line(drawn)
        }
        Format::Csv => {
            print_line(table.columns.join(","))?;
            for row in &table.rows {
                let cells: Vec<String> = row.iter().map(|cell| quoted(cell)).collect();
                print_line(cells.join(","))?;
            }
            Ok(())
        }
        Format::Json => {
            let rows = table.rows.iter().map(|row| {
                let cells = table.columns.iter().zip(row);
                let cells = cells.map(|(name, cell)| ((*name).to_owned(), cell.clone().into()));
                serde_json::Value::Object(cells.collect())
            });
            print_line(serde_json::Value::Array(rows.collect()))
        }
    }
}

fn quoted(cell: &str) -> String {
    if cell.contains(['"', ',', '\n']) {
        return format!("\"{}\"", cell.replace('"', "\"\""));
    }
    cell.to_owned()
}
