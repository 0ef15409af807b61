//! Where a password comes from: `PGPASSWORD`, the password file, or whoever sits at the terminal.

use std::io::{IsTerminal, Read, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// What Ctrl-C types.
const CTRL_C: u8 = 3;

/// Whom a password is for.
pub(crate) struct Login<'a> {
    pub(crate) host: &'a str,
    /// Whether a line for `localhost` counts too: for a Unix socket, and if no host was given.
    pub(crate) is_local: bool,
    pub(crate) port: u16,
    pub(crate) dbname: &'a str,
    pub(crate) user: &'a str,
}

/// Returns the password that is written down for a login: in `PGPASSWORD`, else in the password file.
pub(crate) fn known(login: &Login<'_>, file: Option<&str>) -> Option<String> {
    let variable = std::env::var("PGPASSWORD").ok().filter(|password| !password.is_empty());
    variable.or_else(|| in_file(login, file))
}

fn in_file(login: &Login<'_>, file: Option<&str>) -> Option<String> {
    let path = match file {
        Some(path) => PathBuf::from(path),
        None => std::env::home_dir()?.join(".pgpass"),
    };
    let text = std::fs::read_to_string(&path).ok()?;
    if is_open_to_others(&path) {
        let path = path.display();
        eprintln!("password file \"{path}\" has group or world access; run chmod 0600 {path}");
        return None;
    }
    let local = Login { host: "localhost", ..*login };
    text.lines().find_map(|line| {
        password_in(line, login).or_else(|| password_in(line, &local).filter(|_| login.is_local))
    })
}

#[cfg(unix)]
fn is_open_to_others(path: &std::path::Path) -> bool {
    use std::os::unix::fs::PermissionsExt;
    std::fs::metadata(path).is_ok_and(|found| found.permissions().mode() & 0o077 != 0)
}

#[cfg(not(unix))]
fn is_open_to_others(_: &std::path::Path) -> bool {
    false
}

/// Reads a line `host:port:database:user:password`, in which `*` stands for any and a backslash keeps a colon.
fn password_in(line: &str, login: &Login<'_>) -> Option<String> {
    if line.starts_with('#') {
        return None;
    }
    let mut fields = vec![String::new()];
    let mut rest = line.chars();
    while let Some(c) = rest.next() {
        match c {
            ':' if fields.len() < 5 => fields.push(String::new()),
            '\\' => fields.last_mut()?.extend(rest.next()),
            c => fields.last_mut()?.push(c),
        }
    }
    let port = login.port.to_string();
    let [host, for_port, dbname, user, password] = <[String; 5]>::try_from(fields).ok()?;
    let wanted =
        [(host, login.host), (for_port, &port), (dbname, login.dbname), (user, login.user)];
    wanted.iter().all(|(field, value)| field == "*" || field == value).then_some(password)
}

/// Asks at the terminal, without showing what is typed; `None` where there is none, or Ctrl-C is pressed.
pub(crate) fn ask(user: &str) -> Option<String> {
    if !std::io::stdin().is_terminal() {
        return None;
    }
    eprint!("Password for user {user}: ");
    std::io::stderr().flush().ok();
    // Ctrl-C ends the line instead of the program, which would leave the terminal without echo.
    let before = stty(&["-g"])?;
    stty(&["-echo", "-isig", "eol", "^C"])?;
    let typed = typed();
    let restored = stty(&[before.trim()]);
    eprintln!();
    restored.and(typed)
}

/// Changes the terminal; returns what is printed.
fn stty(arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("stty");
    let done = command.args(arguments).stdin(Stdio::inherit()).output().ok()?;
    done.status.success().then(|| String::from_utf8_lossy(&done.stdout).into_owned())
}

/// Reads up to the end of a line; `None` where Ctrl-C ends it.
fn typed() -> Option<String> {
    let mut line = Vec::new();
    for byte in std::io::stdin().lock().bytes() {
        match byte.ok()? {
            b'\n' => break,
            CTRL_C => return None,
            byte => line.push(byte),
        }
    }
    String::from_utf8(line).ok()
}

/// Reads the password that was asked for by an option: at the terminal, or the first line of what is piped in.
pub(crate) fn wanted(user: &str) -> Option<String> {
    if std::io::stdin().is_terminal() {
        return ask(user);
    }
    let mut line = String::new();
    let read = std::io::stdin().read_line(&mut line);
    read.ok().map(|_| line.trim_end_matches(['\r', '\n']).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_password_file_has_fields_and_wildcards() {
        let login = Login { host: "db", is_local: false, port: 5432, dbname: "plant", user: "ann" };
        let cases = [
            ("db:5432:plant:ann:secret", Some("secret")),
            ("*:*:*:ann:a\\:b:c", Some("a:b:c")),
            ("db:5433:plant:ann:secret", None),
            ("# db:5432:plant:ann:secret", None),
            ("db:5432:plant", None),
        ];
        for (line, password) in cases {
            assert_eq!(password_in(line, &login).as_deref(), password, "{line}");
        }
    }
}
