//! The files of `cluster` do not import each other in large circles.
//!
//! `lib.rs` is left out: it names all files, and nearly all of them name its `Cluster`.

use std::collections::{BTreeMap, BTreeSet};

use crate::sources;

const CIRCLE_FILES_MAX: usize = 5;

/// For each module, as `a::b`, the modules that it imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// Returns the paths of a `use`: `a::{b, c::{d, e}}` has three.
fn paths_of(tree: &str) -> Vec<String> {
    let (mut prefixes, mut path, mut paths) = (Vec::new(), String::new(), Vec::new());
    for c in tree.chars().chain([',']) {
        match c {
            '{' => prefixes.push(std::mem::take(&mut path)),
            ',' | '}' => {
                let name = std::mem::take(&mut path);
                paths.extend(name.split_whitespace().next().map(|name| prefixes.concat() + name));
                if c == '}' {
                    prefixes.pop();
                }
            }
            _ if path.is_empty() && c.is_whitespace() => {}
            _ => path.push(c),
        }
    }
    paths
}

fn imports_of_cluster() -> Imports {
    let mut files = BTreeMap::new();
    for (path, text) in sources() {
        let name = path.to_str().and_then(|path| path.strip_prefix("cluster/src/"));
        if let Some(name) = name.filter(|name| *name != "lib.rs") {
            files.insert(name.trim_end_matches(".rs").replace('/', "::"), text);
        }
    }
    let imported_by = |module: &String| {
        let parent = module.rsplit_once("::").map_or("", |(parent, _)| parent);
        // An indented `use` belongs to the tests.
        let uses = ["\nuse ", "\npub use ", "\npub(crate) use "].into_iter();
        let uses = uses.flat_map(|start| files[module].split(start).skip(1));
        let paths = uses.flat_map(|rest| paths_of(rest.split(';').next().unwrap()));
        let modules = paths.filter_map(|path| {
            let mut path = match path.split_once("::")? {
                ("crate", rest) => rest.to_owned(),
                ("super", rest) => format!("{parent}::{rest}"),
                _ => format!("{module}::{path}"),
            };
            while !files.contains_key(&path) {
                path.truncate(path.rfind("::")?);
            }
            Some(path).filter(|path| path != module)
        });
        modules.collect::<BTreeSet<_>>()
    };
    files.keys().map(|module| (module.clone(), imported_by(module))).collect()
}

fn reached_from<'a>(imports: &'a Imports, start: &str) -> BTreeSet<&'a str> {
    let (mut reached, mut next) = (BTreeSet::new(), vec![&imports[start]]);
    while let Some(modules) = next.pop() {
        for module in modules {
            if reached.insert(module.as_str()) {
                next.push(&imports[module]);
            }
        }
    }
    reached
}

fn subsystem(module: &str) -> &str {
    module.split("::").next().unwrap()
}

#[test]
fn no_circle_of_imports_in_cluster_is_large_or_spans_two_subsystems() {
    let imports = imports_of_cluster();
    assert!(imports.values().map(BTreeSet::len).sum::<usize>() > 200, "{imports:?}");
    for module in imports.keys() {
        let mut circle = reached_from(&imports, module);
        circle.retain(|other| reached_from(&imports, other).contains(module.as_str()));
        let is_local = circle.iter().all(|other| subsystem(other) == subsystem(module));
        assert!(is_local && circle.len() <= CIRCLE_FILES_MAX, "a circle of imports: {circle:?}");
    }
}

#[test]
fn the_requests_between_nodes_are_carried_by_code_that_knows_no_subsystem() {
    let imports = imports_of_cluster();
    assert_eq!(Vec::from_iter(reached_from(&imports, "rpc::service")), ["error", "rpc"]);
}
