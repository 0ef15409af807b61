//! The Unix socket for PostgreSQL clients, with the lock file by which PostgreSQL guards its own.
//!
//! PostgreSQL respects a lock file whose first line names a living process. We also hold a lock on
//! ours, so that one from before a crash is known to be stale, whoever has its process id now.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, FileTypeExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use tokio::net::UnixListener;

/// The second line of our lock file, where PostgreSQL has its data directory.
const MARK: &str = "cnosdb";
const LOCK_BYTES_MAX: u64 = 4_096;

/// Removes the socket and its lock file when it is dropped.
pub(crate) struct SocketFiles {
    paths: Vec<PathBuf>,
    _lock: File,
}

impl Drop for SocketFiles {
    fn drop(&mut self) {
        for path in self.paths.iter().rev() {
            if let Err(error) = fs::remove_file(path) {
                tracing::warn!(path = %path.display(), %error, "a file of the socket was not removed");
            }
        }
    }
}

/// Listens in a folder, under the name that clients derive from the port.
///
/// # Errors
/// A socket that another server has, or a folder that cannot be written.
pub(crate) fn listen(folder: &Path, port: u16) -> Result<(UnixListener, SocketFiles), String> {
    let path = folder.join(format!(".s.PGSQL.{port}"));
    bind(&path).map_err(|error| {
        format!(
            "listen on {}: {error}; choose another pg.socket_dir, or another port in pg.addr",
            path.display()
        )
    })
}

fn bind(path: &Path) -> io::Result<(UnixListener, SocketFiles)> {
    let is_stale = match UnixStream::connect(path) {
        Ok(_) => return Err(taken()),
        Err(error) => error.kind() == io::ErrorKind::ConnectionRefused,
    };
    let lock_path = path.with_added_extension("lock");
    let mut files = SocketFiles { _lock: lock(&lock_path)?, paths: vec![lock_path] };
    if is_stale && fs::symlink_metadata(path)?.file_type().is_socket() {
        fs::remove_file(path)?;
    }
    let listener = UnixListener::bind(path)?;
    files.paths.push(path.to_owned());
    // Every user of this machine reaches loopback too. The folder's permissions can keep them out.
    fs::set_permissions(path, Permissions::from_mode(0o777))?;
    Ok((listener, files))
}

fn lock(path: &Path) -> io::Result<File> {
    let flags =
        OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC | OFlags::NONBLOCK;
    let file = File::from(rustix::fs::open(path, flags, Mode::RUSR | Mode::WUSR)?);
    file.try_lock().map_err(|_| taken())?;
    let text = io::read_to_string((&file).take(LOCK_BYTES_MAX))?;
    let mut lines = text.lines();
    let holder =
        lines.next().and_then(|line| Pid::from_raw(line.parse::<i32>().ok()?.checked_abs()?));
    if lines.next() != Some(MARK)
        && holder.is_some_and(|pid| test_kill_process(pid) != Err(Errno::SRCH))
    {
        return Err(taken());
    }
    file.set_len(0)?;
    file.write_all_at(format!("{}\n{MARK}\n", std::process::id()).as_bytes(), 0)?;
    Ok(file)
}

fn taken() -> io::Error {
    io::Error::other("another server has this socket")
}
