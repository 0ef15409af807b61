//! `scripts/source_times.py` with the real cargo, on clones of a program that prints two texts.

#![allow(clippy::disallowed_methods, reason = "nothing here must survive a crash")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

struct Checkout(PathBuf);

impl Checkout {
    /// One text is in a library, and the other in a file outside of its crate.
    fn new(folder: &Path, name: &str, [inner, outer]: [&str; 2]) -> Self {
        let root = folder.join(name);
        fs::create_dir_all(root.join("app/src")).unwrap();
        let main = r#"fn main() { print!("{}{}", app::TEXT, include_str!("../../outer.txt")) }"#;
        for (path, content) in [
            ("Cargo.toml", "[workspace]\nmembers = ['app']\nresolver = '3'"),
            ("app/Cargo.toml", "[package]\nname = 'app'\nedition = '2024'"),
            ("app/src/lib.rs", &format!("pub const TEXT: &str = {inner:?};")),
            ("app/src/main.rs", main),
            ("outer.txt", outer),
        ] {
            fs::write(root.join(path), content).unwrap();
        }
        let checkout = Self(root);
        checkout.run("git", &["init"]);
        checkout.run("git", &["add", "."]);
        checkout
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Output {
        let mut command = Command::new(program);
        command.current_dir(&self.0).env("CARGO_TARGET_DIR", self.0.with_file_name("target"));
        let output = command.args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        output
    }

    /// Builds as CI does. Returns what the program prints, and whether its library was compiled.
    fn build(&self) -> (String, bool) {
        let script = crate::root().join("scripts/source_times.py").display().to_string();
        self.run(&script, &["restore"]);
        let Output { stdout, stderr, .. } = self.run("cargo", &["run", "--offline", "--verbose"]);
        self.run(&script, &["save"]);
        let is_compiled = String::from_utf8(stderr).unwrap().contains("--crate-type lib");
        (String::from_utf8(stdout).unwrap(), is_compiled)
    }
}

#[test]
fn a_new_clone_compiles_what_has_changed_and_no_more() {
    let folder = tempfile::tempdir().unwrap();
    let clone = |name, texts| Checkout::new(folder.path(), name, texts);
    let older = clone("older", ["c", "y"]);
    assert_eq!(clone("first", ["a", "x"]).build(), ("ax".to_owned(), true));
    assert_eq!(clone("outer", ["a", "y"]).build(), ("ay".to_owned(), false));
    assert_eq!(older.build(), ("cy".to_owned(), true));
}

#[test]
fn a_build_of_other_sources_in_between_is_not_reused() {
    let folder = tempfile::tempdir().unwrap();
    let clone = |name, texts| Checkout::new(folder.path(), name, texts);
    clone("first", ["a", "x"]).build();
    clone("other", ["b", "x"]).run("cargo", &["build", "--offline"]);
    assert_eq!(clone("again", ["a", "x"]).build().0, "ax");
}
