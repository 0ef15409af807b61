//! Reads from `/proc` how much processes have computed, and how idle the processors are.

use std::fs;
use std::io::{Error, Result};
use std::process::Command;
use std::time::Duration;

/// The unit of the times in `/proc`.
const TICK_MS: u64 = 10;

/// Returns the CPU time of a child that has ended, with that of the children which it waited for.
/// Returns `None` while it runs. The caller must not have waited for it yet.
pub(super) fn final_cpu_time(pid: u32) -> Result<Option<Duration>> {
    let fields = status_fields(&pid.to_string())?;
    let mut fields = fields.iter().map(String::as_str);
    if fields.next() != Some("Z") {
        return Ok(None);
    }
    // utime, stime, cutime and cstime
    sum_of_ticks(fields.skip(10).take(4)).map(Some)
}

/// Returns how long all processors together have been free for tests.
pub(super) fn idle_time() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/stat")?;
    // `nice`, `idle` and `iowait`. Niced programs give way, unless the tests are among them.
    let is_niced = status_fields("self")?.get(16).is_some_and(|nice| nice != "0");
    let columns = [2, 4, 5].into_iter().skip(usize::from(is_niced));
    sum_of_ticks(columns.filter_map(|column| stat.split_whitespace().nth(column)))
}

/// Kills a process and all below it. Jobs have no process groups, so that Ctrl-C reaches them.
pub(super) fn kill_tree(pid: u32) -> Result<()> {
    let parent = pid.to_string();
    let processes = fs::read_dir("/proc")?.flatten();
    let children: Vec<u32> = processes
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|process| status_fields(process).is_ok_and(|fields| fields.get(1) == Some(&parent)))
        .flat_map(|process| process.parse())
        .collect();
    // The shell's own `kill`, because a machine that can build need not have procps.
    Command::new("sh").args(["-c", "kill -KILL \"$0\"", &parent]).output()?;
    children.into_iter().try_for_each(kill_tree)
}

/// Returns the fields after the program's name, which is in parentheses and may contain spaces.
fn status_fields(process: &str) -> Result<Vec<String>> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    Ok(stat.rsplit(')').next().unwrap_or_default().split_whitespace().map(str::to_owned).collect())
}

fn sum_of_ticks<'a>(fields: impl Iterator<Item = &'a str>) -> Result<Duration> {
    let ticks: Result<u64> = fields.map(|field| field.parse::<u64>().map_err(Error::other)).sum();
    Ok(Duration::from_millis(ticks? * TICK_MS))
}
