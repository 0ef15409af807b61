//! A power cut: the file system forgets what was not synced, and the process goes with it.
//!
//! An ext4 image on a loop device, shut down by `EXT4_IOC_SHUTDOWN` without flushing its journal.
//! Before every third cut the disk is full, before another third it fails to sync.
//! `CNOSDB_POWER_CUTS` sets the number of cuts (docs/contribute/long-runs.md).
//!
//! Mounting needs root and loop devices. The tests are therefore ignored by default;
//! `scripts/test.sh` runs them where it can mount an image.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;
use tests::{Server, library};

use crate::writers::Writers;

const IMAGE_MIB: u32 = 512;
/// `EXT4_IOC_SHUTDOWN`, with the flag that says: do not flush the log.
const SHUTDOWN: &str = "import fcntl, os, struct, sys; \
    fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";
/// Synchronization that does nothing and says it did.
const NO_SYNC: &str = "int fsync(int f) { return 0; }\nint fdatasync(int f) { return 0; }\n\
    int sync_file_range(int f, long o, long n, unsigned g) { return 0; }\n";

/// Synchronization that fails while there is a file whose path `SYNC_FAILS` has.
const FAILING_SYNC: &str = "#define _GNU_SOURCE\n#include <errno.h>\n#include <stdlib.h>\n#include <sys/syscall.h>\n\
    #include <unistd.h>\n\
    static int fails(void) { if (access(getenv(\"SYNC_FAILS\"), F_OK)) return 0; errno = EIO; return 1; }\n\
    int fsync(int f) { return fails() ? -1 : syscall(SYS_fsync, f); }\n\
    int fdatasync(int f) { return fails() ? -1 : syscall(SYS_fdatasync, f); }\n";

/// A file system that can lose its power.
struct Disk {
    folder: TempDir,
}

fn run(program: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(program).args(arguments).output().map_err(|e| e.to_string())?;
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() { Ok(()) } else { Err(format!("{program}: {said}")) }
}

impl Disk {
    /// Makes the file system; an error says why this machine cannot.
    fn make() -> Result<Self, String> {
        let disk = Self { folder: tempfile::tempdir().unwrap() };
        std::fs::create_dir(disk.mounted()).unwrap();
        let size = format!("{IMAGE_MIB}M");
        run("truncate", &["-s", &size, text(&disk.image())])?;
        run("mkfs.ext4", &["-q", "-F", text(&disk.image())])?;
        disk.mount()?;
        Ok(disk)
    }

    fn image(&self) -> PathBuf {
        self.folder.path().join("image")
    }

    fn mounted(&self) -> PathBuf {
        self.folder.path().join("mounted")
    }

    fn data(&self) -> PathBuf {
        self.mounted().join("data")
    }

    fn mount(&self) -> Result<(), String> {
        run("mount", &["-o", "loop", text(&self.image()), text(&self.mounted())])
    }

    /// Takes all space that is left.
    fn fill(&self) {
        let mut file = std::fs::File::create(self.mounted().join("others")).unwrap();
        while file.write_all(&[1; 4096]).is_ok() {}
    }

    /// Takes the power away.
    fn cut(&self) {
        run("python3", &["-c", SHUTDOWN, text(&self.mounted())]).unwrap();
    }

    /// Gives it back.
    fn restore(&self) {
        run("umount", &[text(&self.mounted())]).unwrap();
        self.mount().unwrap();
        // Not there where it was not synced.
        drop(std::fs::remove_file(self.mounted().join("others")));
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Err(error) = run("umount", &["-l", text(&self.mounted())]) {
            println!("{error}");
        }
    }
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn cuts() -> u32 {
    std::env::var("CNOSDB_POWER_CUTS").ok().and_then(|n| n.parse().ok()).unwrap_or(10)
}

/// Cuts the power under writers, again and again. Synchronization fails while there is a file `sync_fails`. Returns
/// what was wrong first.
async fn cut_power(
    cuts: u32,
    envs: &[(&str, &str)],
    sync_fails: Option<&Path>,
) -> Result<(), String> {
    let disk = Disk::make().unwrap();
    let mut server = Server::start_with(&disk.data(), envs);
    let mut writers = Writers::new(server.port).await;
    for cut in 0..cuts {
        writers.start(&server).await;
        match (sync_fails, cut % 3) {
            (Some(_), 1) => {
                disk.fill();
                writers.finished().await;
            }
            (Some(flag), 2) => {
                std::fs::write(flag, "").unwrap();
                writers.finished().await;
                std::fs::remove_file(flag).unwrap();
            }
            _ => {}
        }
        // The processor stops with the disk: nothing is acknowledged that comes after.
        server.signal("STOP");
        disk.cut();
        server.kill();
        disk.restore();
        let Some(started) = Server::try_start(&disk.data(), envs) else {
            return Err(format!("cut {cut}: the server does not start"));
        };
        server = started;
        if let Err(wrong) = writers.check(server.port).await {
            return Err(format!("cut {cut}, {wrong}"));
        }
    }
    server.kill();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a loop device, which needs root"]
async fn power_cuts_lose_double_and_invent_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let (library, flag) = (library(folder.path(), FAILING_SYNC), folder.path().join("fails"));
    let envs = [("LD_PRELOAD", text(&library)), ("SYNC_FAILS", text(&flag))];
    if let Err(wrong) = cut_power(cuts(), &envs, Some(&flag)).await {
        panic!("{wrong}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "mounts a loop device, which needs root"]
async fn power_cuts_are_noticed_when_fsync_does_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let library = library(folder.path(), NO_SYNC);
    let outcome = cut_power(10, &[("LD_PRELOAD", text(&library))], None).await;
    assert!(outcome.is_err(), "ten cuts without fsync, none noticed");
}
