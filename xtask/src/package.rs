//! Packages: a Debian package, an archive, a wheel and an npm package of the two binaries.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The glibc that `scripts/build-portable.sh` builds for: RHEL 8 and Debian 10 have it.
pub(crate) const PORTABLE_GLIBC: GlibcVersion = (2, 28);
const BINARIES: [&str; 2] = ["cnosdb", "cnosdb-cli"];
const CONTROL: &str = "Package: cnosdb
Version: {version}
Architecture: {architecture}
Maintainer: CnosDB <cnosdb@localhost>
Installed-Size: {kib}
Depends: {libraries}, libgcc-s1, passwd, init-system-helpers
Recommends: ca-certificates, tzdata
Section: database
Priority: optional
Description: time-series SQL database that speaks PostgreSQL
 Stores what machines and sensors measure, takes it in by SQL, line protocol and
 Prometheus, and answers any client of PostgreSQL. Runs alone or as a cluster.
";

type GlibcVersion = (u32, u32);

/// The shared libraries that binaries need.
struct Requirements {
    glibc: String,
    needs_libstdcxx: bool,
}

/// Makes the packages of the binaries in a folder. Returns their paths, in the order of the header.
pub(crate) fn make(
    binaries: &Path,
    out: &Path,
    glibc_max: Option<GlibcVersion>,
) -> Result<[PathBuf; 4], String> {
    let version = env!("CARGO_PKG_VERSION");
    let required = requirements(binaries, glibc_max)?;
    let stripped = out.join("bin");
    fs::create_dir_all(&stripped).map_err(|error| format!("{}: {error}", stripped.display()))?;
    for binary in BINARIES {
        let [built, symbols, small] =
            [binaries.join(binary), out.join(format!("{binary}.debug")), stripped.join(binary)]
                .map(|path| path.to_string_lossy().into_owned());
        run("objcopy", &["--only-keep-debug", &built, &symbols])?;
        run("objcopy", &["--strip-all", "--add-gnu-debuglink", &symbols, &built, &small])?;
    }
    let deb = debian(&stripped, out, version, &required)?;
    let archive = archive(&stripped, out, version)?;
    let (wheel, npm) = wheel_and_npm(&stripped, out, version, &required.glibc)?;
    Ok([deb, archive, wheel, npm])
}

fn wheel_and_npm(
    binaries: &Path,
    out: &Path,
    version: &str,
    glibc: &str,
) -> Result<(PathBuf, PathBuf), String> {
    let (from, to) = (binaries.to_string_lossy(), out.to_string_lossy());
    let paths = output(Path::new("packaging/wheel_and_npm.py"), &[&from, &to, version, glibc])?;
    let (wheel, npm) = paths.trim_end().split_once('\n').ok_or("two packages were expected")?;
    Ok((wheel.into(), npm.into()))
}

fn debian(
    binaries: &Path,
    out: &Path,
    version: &str,
    required: &Requirements,
) -> Result<PathBuf, String> {
    let root = out.join("deb");
    clear(&root)?;
    for binary in BINARIES {
        copy(&binaries.join(binary), &root.join("usr/bin").join(binary))?;
        let shells = [
            ("bash", format!("usr/share/bash-completion/completions/{binary}")),
            ("zsh", format!("usr/share/zsh/vendor-completions/_{binary}")),
            ("fish", format!("usr/share/fish/vendor_completions.d/{binary}.fish")),
        ];
        for (shell, place) in shells {
            write(&root.join(place), &output(&binaries.join(binary), &["completions", shell])?)?;
        }
        let pages = root.join("usr/share/man/man1");
        fs::create_dir_all(&pages).map_err(|error| error.to_string())?;
        output(&binaries.join(binary), &["man", &pages.to_string_lossy()])?;
    }
    run("sh", &["-c", "gzip -n -9 \"$0\"/*", &root.join("usr/share/man/man1").to_string_lossy()])?;
    copy(
        Path::new("packaging/cnosdb.service"),
        &root.join("usr/lib/systemd/system/cnosdb.service"),
    )?;
    copy(Path::new("LICENSE"), &root.join("usr/share/doc/cnosdb/copyright"))?;
    copy(Path::new("NOTICE"), &root.join("usr/share/doc/cnosdb/NOTICE"))?;
    let settings = output(&binaries.join("cnosdb"), &["config"])?;
    let settings = settings.replace("\"./data\"", "\"/var/lib/cnosdb\"");
    write(&root.join("etc/cnosdb/cnosdb.toml"), &settings)?;
    write(&root.join("DEBIAN/conffiles"), "/etc/cnosdb/cnosdb.toml\n")?;
    for script in ["postinst", "prerm", "postrm"] {
        copy(&Path::new("packaging/debian").join(script), &root.join("DEBIAN").join(script))?;
    }
    let architecture = output(Path::new("dpkg"), &["--print-architecture"])?;
    let architecture = architecture.trim();
    let size = output(Path::new("du"), &["-sk", &root.to_string_lossy()])?;
    let kib = size.split_whitespace().next().unwrap_or_default();
    let control = CONTROL.replace("{version}", version).replace("{kib}", kib);
    let libstdcxx = if required.needs_libstdcxx { ", libstdc++6 (>= 12)" } else { "" };
    let libraries = format!("libc6 (>= {}){libstdcxx}", required.glibc);
    let control = control.replace("{libraries}", &libraries);
    write(&root.join("DEBIAN/control"), &control.replace("{architecture}", architecture))?;
    let deb = out.join(format!("cnosdb_{version}_{architecture}.deb"));
    let (from, to) = (root.to_string_lossy().into_owned(), deb.to_string_lossy().into_owned());
    run("dpkg-deb", &["--root-owner-group", "-Zxz", "--build", &from, &to])?;
    Ok(deb)
}

fn archive(binaries: &Path, out: &Path, version: &str) -> Result<PathBuf, String> {
    let name = format!("cnosdb-{version}-{}-linux", std::env::consts::ARCH);
    let root = out.join(&name);
    clear(&root)?;
    for binary in BINARIES {
        copy(&binaries.join(binary), &root.join("bin").join(binary))?;
        for (shell, ending) in [("bash", "bash"), ("zsh", "zsh"), ("fish", "fish")] {
            let place = root.join("completions").join(format!("{binary}.{ending}"));
            write(&place, &output(&binaries.join(binary), &["completions", shell])?)?;
        }
    }
    write(&root.join("cnosdb.toml"), &output(&binaries.join("cnosdb"), &["config"])?)?;
    for file in ["LICENSE", "NOTICE", "README.md", "packaging/cnosdb.service"] {
        let name = Path::new(file).file_name().unwrap_or_default();
        copy(Path::new(file), &root.join(name))?;
    }
    let archive = out.join(format!("{name}.tar.xz"));
    let to = archive.to_string_lossy().into_owned();
    let owner = ["--owner=0", "--group=0", "--sort=name"];
    let folder = out.to_string_lossy().into_owned();
    run("tar", &[&["-C", &folder, "-cJf", &to], &owner[..], &[&name]].concat())?;
    Ok(archive)
}

/// Reads what the binaries need. With a limit, it refuses those that such a system could not start.
fn requirements(binaries: &Path, glibc_max: Option<GlibcVersion>) -> Result<Requirements, String> {
    let headers = BINARIES.map(|binary| {
        output(Path::new("objdump"), &["-p", &binaries.join(binary).to_string_lossy()])
    });
    let headers: String = headers.into_iter().collect::<Result<_, _>>()?;
    let versions = headers.split("GLIBC_").skip(1).filter_map(|rest| {
        let end = rest.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(rest.len());
        let mut parts = rest[..end].split('.').map(str::parse::<u32>);
        Some((parts.next()?.ok()?, parts.next()?.ok()?))
    });
    let newest = versions.fold(PORTABLE_GLIBC, Ord::max);
    let glibc = format!("{}.{}", newest.0, newest.1);
    if let Some(glibc_max) = glibc_max {
        let at = binaries.display();
        if newest > glibc_max {
            return Err(format!("{at}: the binaries need glibc {glibc}"));
        }
        if let Some(found) =
            ["libstdc++", "RPATH", "RUNPATH"].iter().find(|one| headers.contains(*one))
        {
            return Err(format!("{at}: the binaries depend on this machine's {found}"));
        }
    }
    Ok(Requirements { glibc, needs_libstdcxx: headers.contains("libstdc++") })
}

fn clear(folder: &Path) -> Result<(), String> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(format!("{}: {error}", folder.display()))
        }
        _ => Ok(()),
    }
}

fn copy(from: &Path, to: &Path) -> Result<(), String> {
    make_folder(to)?;
    fs::copy(from, to).map_err(|error| format!("{}: {error}", from.display()))?;
    Ok(())
}

fn write(to: &Path, text: &str) -> Result<(), String> {
    make_folder(to)?;
    fs::write(to, text).map_err(|error| format!("{}: {error}", to.display()))
}

fn make_folder(of: &Path) -> Result<(), String> {
    let folder = of.parent().unwrap_or(Path::new("."));
    fs::create_dir_all(folder).map_err(|error| format!("{}: {error}", folder.display()))
}

fn run(program: &str, arguments: &[&str]) -> Result<(), String> {
    output(Path::new(program), arguments).map(|_| ())
}

/// Runs a program; returns what it prints.
fn output(program: &Path, arguments: &[&str]) -> Result<String, String> {
    let told = || format!("{} {}", program.display(), arguments.join(" "));
    let done = Command::new(program).args(arguments).output();
    let done = done.map_err(|error| format!("{}: {error}", told()))?;
    if done.status.success() {
        return Ok(String::from_utf8_lossy(&done.stdout).into_owned());
    }
    Err(format!("{}: {}", told(), String::from_utf8_lossy(&done.stderr).trim()))
}
