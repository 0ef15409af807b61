//! The order of the manual: links and names lead somewhere, and pages and directories stay small.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;

use crate::{root, sources};

const PAGES_OF_A_DIRECTORY_MAX: usize = 20;
const FOR_CONTRIBUTORS: [&str; 3] = ["decisions", "formats", "internals"];

/// Returns all pages of the docs with their texts.
fn pages() -> Vec<(PathBuf, String)> {
    let listed =
        Command::new("git").current_dir(root()).args(["ls-files", "*.md"]).output().unwrap();
    let names = String::from_utf8(listed.stdout).unwrap();
    let page = |name: &str| {
        let page = root().join(name);
        let text = std::fs::read_to_string(&page).unwrap();
        (page, text)
    };
    names.lines().map(page).collect()
}

#[test]
fn files_that_the_docs_name_are_there() {
    let mut seen = 0;
    for (page, text) in pages() {
        for name in text.split('`').skip(1).step_by(2) {
            if name.contains("/src/") && !name.contains([' ', '*', '{']) {
                assert!(
                    std::fs::metadata(root().join(name)).is_ok(),
                    "{} names {name}",
                    page.display()
                );
                seen += 1;
            }
        }
    }
    assert!(seen > 20, "{seen} names were found");
}

fn has_heading(page: &std::path::Path, anchor: &str) -> bool {
    let text = std::fs::read_to_string(page).unwrap();
    text.lines().filter(|line| line.starts_with('#')).any(|heading| {
        let words = heading.trim_start_matches(['#', ' ']).to_lowercase().replace(' ', "-");
        words.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).eq(anchor.chars())
    })
}

#[test]
fn links_of_the_docs_lead_somewhere() {
    let mut seen = 0;
    for (page, text) in pages() {
        let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            let is_there = std::fs::metadata(&target).is_ok()
                && (anchor.is_empty() || has_heading(&target, anchor));
            assert!(is_there, "{} links to {link}", page.display());
            seen += 1;
        }
    }
    assert!(seen > 100, "{seen} links were found");
}

#[test]
fn the_architecture_page_is_a_map_of_at_most_120_lines() {
    let page = std::fs::read_to_string(root().join("docs/architecture.md")).unwrap();
    let lines = page.lines().count();
    assert!(lines <= 120, "docs/architecture.md has {lines} lines: move details to docs/internals");
}

#[test]
fn prose_of_the_architecture_and_the_internals_fits_in_120_columns() {
    let checked = ["docs/architecture.md", "docs/internals"].map(|name| root().join(name));
    let mut pages = pages();
    pages.retain(|(page, _)| checked.iter().any(|path| page.starts_with(path)));
    assert!(pages.len() > 5, "{} pages were found", pages.len());
    for (page, text) in pages {
        let mut is_code = false;
        for (number, line) in text.lines().enumerate() {
            is_code ^= line.trim_start().starts_with("```");
            // A row of a table cannot be wrapped.
            let is_prose = !is_code && !line.trim_start().starts_with('|');
            let columns = line.chars().count();
            assert!(!is_prose || columns <= 120, "{}:{}: {columns}", page.display(), number + 1);
        }
    }
}

#[test]
fn every_sqlstate_is_on_the_page_of_errors() {
    let page = std::fs::read_to_string(root().join("docs/reference/errors.md")).unwrap();
    let mut codes = BTreeSet::new();
    for (path, text) in sources() {
        if path.components().any(|part| part.as_os_str() == "tests") {
            continue;
        }
        for (at, _) in text.match_indices("Error::new(") {
            let code = text[at..].split('"').nth(1).unwrap_or_default();
            if code.len() == 5
                && code.contains(|c: char| c.is_ascii_digit())
                && code.chars().all(|c| c.is_ascii_digit() || c.is_ascii_uppercase())
            {
                codes.insert(code.to_owned());
            }
        }
    }
    let named = std::fs::read_to_string(root().join("common/model/src/sqlstate.rs")).unwrap();
    codes.extend(named.split('"').skip(1).step_by(2).map(str::to_owned));
    let missing: Vec<&String> = codes.iter().filter(|code| !page.contains(*code)).collect();
    assert!(codes.len() > 40 && missing.is_empty(), "docs/reference/errors.md lacks {missing:?}");
}

#[test]
fn no_directory_of_the_users_manual_has_more_than_20_pages() {
    let (docs, mut counts) = (root().join("docs"), BTreeMap::new());
    for (page, _) in pages() {
        if let Ok(directory) = page.parent().unwrap().strip_prefix(&docs)
            && !FOR_CONTRIBUTORS.iter().any(|name| directory.starts_with(name))
        {
            *counts.entry(directory.to_owned()).or_insert(0) += 1;
        }
    }
    let are_small = counts.values().all(|count| *count <= PAGES_OF_A_DIRECTORY_MAX);
    assert!(counts.len() > 5 && are_small, "{counts:?}");
}

#[test]
fn pages_that_the_sources_name_are_there() {
    let is_of_path = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    let mut seen = 0;
    for (path, text) in sources() {
        let words = text.split(|c| !is_of_path(c)).map(|word| word.trim_end_matches('.'));
        for name in words.filter(|word| word.starts_with("docs/") && word.ends_with(".md")) {
            assert!(std::fs::metadata(root().join(name)).is_ok(), "{path:?} names {name}");
            seen += 1;
        }
    }
    assert!(seen > 50, "{seen} names were found");
}
