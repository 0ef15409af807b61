//! Bundles the console with npm and esbuild, in a copy below `OUT_DIR`, so that the sources stay untouched.
//!
//! If that fails, the server is built without the console and cargo shows a warning. `CNOSDB_REQUIRE_CONSOLE=1`,
//! which scripts/env.sh sets, makes it an error.

#![allow(clippy::print_stdout, reason = "a build script talks to cargo by printing")]
#![allow(clippy::disallowed_methods, reason = "what a crash leaves here is built again")]

use std::io::{Error, ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const LOCK_FILE: &str = "package-lock.json";
const SOURCES: [&str; 5] = ["package.json", LOCK_FILE, "tsconfig.json", "bundle.mjs", "web"];
const DOCS: &str = "../../docs";
/// The pages beside `docs` that bundle.mjs adds to the manual.
const OUTER_PAGES: [&str; 4] = ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"];
const REQUIRE: &str = "CNOSDB_REQUIRE_CONSOLE";

fn main() -> Result<()> {
    for source in SOURCES {
        println!("cargo::rerun-if-changed={source}");
    }
    println!("cargo::rerun-if-changed={DOCS}");
    for page in OUTER_PAGES {
        println!("cargo::rerun-if-changed=../../{page}");
    }
    println!("cargo::rerun-if-env-changed={REQUIRE}");
    let out =
        PathBuf::from(env::var_os("OUT_DIR").ok_or_else(|| Error::other("OUT_DIR is not set"))?);
    let files = match bundle(&out) {
        Ok(files) => files,
        Err(error) if env::var(REQUIRE).is_ok_and(|value| value == "1") => {
            println!(
                "cargo::error=the web console was not built; it needs Node.js 26 or newer, and npm"
            );
            error.to_string().lines().for_each(|line| println!("cargo::error={line}"));
            Vec::new()
        }
        Err(error) => {
            println!(
                "cargo::warning=building without the web console, which needs Node.js 26 or newer, and npm"
            );
            error.to_string().lines().for_each(|line| println!("cargo::warning={line}"));
            // A missing file counts as changed, so the next build tries again.
            println!("cargo::rerun-if-changed={}", out.join("never-written").display());
            Vec::new()
        }
    };
    let entry = |path: &PathBuf| {
        format!("({:?}, include_bytes!({path:?})),", path.file_name().unwrap_or_default())
    };
    fs::write(out.join("files.rs"), format!("&[{}]", files.iter().map(entry).collect::<String>()))
}

/// Returns the paths of the bundled files.
fn bundle(out: &Path) -> Result<Vec<PathBuf>> {
    let (work, bundled) = (out.join("work"), out.join("bundled"));
    remove_directory(&work.join("web"))?;
    remove_directory(&bundled)?;
    fs::create_dir_all(&work)?;
    for source in SOURCES {
        copy(Path::new(source), &work.join(source))?;
    }
    let (lock, installed) = (fs::read(LOCK_FILE)?, work.join("node_modules/.installed-lock"));
    if fs::read(&installed).ok().as_ref() != Some(&lock) {
        let install =
            ["ci", "--omit=dev", "--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"];
        run(Command::new("npm").args(install).current_dir(&work))?;
        fs::write(installed, lock)?;
    }
    let docs = fs::canonicalize(DOCS)?;
    run(Command::new("node").arg("bundle.mjs").arg(&bundled).arg(docs).current_dir(&work))?;
    let mut files =
        fs::read_dir(bundled)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    files.sort();
    Ok(files)
}

fn run(command: &mut Command) -> Result<()> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| Error::other(format!("{program}: {error}")))?;
    if output.status.success() {
        return Ok(());
    }
    Err(Error::other(format!(
        "{program} failed: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    )))
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    if !from.is_dir() {
        // Not `fs::copy`, which would keep the mode of sources that are read-only.
        return fs::write(to, fs::read(from)?);
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        copy(&from.join(&name), &to.join(&name))?;
    }
    Ok(())
}

fn remove_directory(path: &Path) -> Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
