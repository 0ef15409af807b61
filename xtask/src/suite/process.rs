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
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    // The state follows the program's name, which is in parentheses and may contain spaces.
    let mut fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    if fields.next() != Some("Z") {
        return Ok(None);
    }
    // utime, stime, cutime and cstime
    sum_of_ticks(fields.skip(10).take(4)).map(Some)
}

/// Returns how long all processors together have been free for tests: `nice`, `idle` and `iowait`.
pub(super) fn idle_time() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/stat")?;
    sum_of_ticks([2, 4, 5].into_iter().filter_map(|column| stat.split_whitespace().nth(column)))
}

/// Kills a process and all below it. Jobs have no process groups, so that Ctrl-C reaches them.
pub(super) fn kill_tree(pid: u32) -> Result<()> {
    let children = Command::new("pgrep").args(["-P", &pid.to_string()]).output()?.stdout;
    Command::new("kill").args(["-KILL", &pid.to_string()]).output()?;
    String::from_utf8_lossy(&children).lines().flat_map(str::parse).try_for_each(kill_tree)
}

fn sum_of_ticks<'a>(fields: impl Iterator<Item = &'a str>) -> Result<Duration> {
    let ticks: Result<u64> = fields.map(|field| field.parse::<u64>().map_err(Error::other)).sum();
    Ok(Duration::from_millis(ticks? * TICK_MS))
}
