//! `load-rules`: makes alerts and recording rules of Prometheus' rule files.
//!
//! | module       | holds                                       |
//! |--------------|---------------------------------------------|
//! | `yaml`       | the groups and rules of a file              |
//! | `statements` | the statement that creates a rule           |
//! | `names`      | the name of a rule's schedule               |
//!
//! Invariant: nothing is dropped for a rule or a file that could not be loaded.

mod names;
mod statements;
mod yaml;

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::client::Client;
use crate::output::{print_error, print_line};
use crate::quoting;
use names::{Family, Names};

/// What is loaded, and what a Prometheus has in its own settings.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct LoadRules {
    /// Rule files, or PrometheusRule objects of Kubernetes.
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// A receiver of the alerts, from the server's settings. May be given several times.
    #[arg(long, value_name = "RECEIVER")]
    notify: Vec<String>,
    /// The interval of groups that have none.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = statements::duration)]
    interval: String,
    /// The query_offset of groups that have none.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = statements::duration)]
    query_offset: String,
    /// A label for $externalLabels, which alerts also get. May be given several times.
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    external_label: Vec<(String, String)>,
    /// $externalURL.
    #[arg(long, value_name = "URL")]
    external_url: Option<String>,
    /// Drops the rules that have left these files. Otherwise they are listed, and go on running.
    #[arg(long, conflicts_with = "print")]
    prune: bool,
    /// Knows a file by its path as given, so that files of one name in several directories stay apart.
    #[arg(long)]
    by_path: bool,
    /// Only prints the statements. Needs no server.
    #[arg(long)]
    pub(crate) print: bool,
}

/// The rules of all files, and what has gone wrong so far.
#[derive(Default)]
struct Plan {
    rules: Vec<PlannedRule>,
    /// The names of the files that were read, as in `Family::file`.
    files: BTreeSet<String>,
    /// The files whose earlier rules must stay, because something in them has no name or cannot be read.
    damaged_files: BTreeSet<String>,
    /// The names whose earlier rules must stay.
    failed_families: BTreeSet<Family>,
    error_count: usize,
}

struct PlannedRule {
    /// Its file, group and name, for people.
    place: String,
    family: Family,
    schedule_name: String,
    statement: String,
}

fn label(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// Prints the statements.
pub(crate) fn print(wanted: &LoadRules) -> Result<(), String> {
    let plan = Plan::read(wanted);
    plan.rules.iter().for_each(|rule| print_line(format_args!("{};", rule.statement)));
    plan.outcome()
}

/// Creates or replaces each rule, and then sees to those that the files no longer have.
pub(crate) async fn load(client: &Client, wanted: &LoadRules) -> Result<(), String> {
    let mut plan = Plan::read(wanted);
    let mut loaded = Vec::new();
    for rule in std::mem::take(&mut plan.rules) {
        match client.run(&rule.statement).await {
            Ok(_) => loaded.push(rule),
            Err(error) if client.is_closed() => return Err(format!("{}: {error}", rule.place)),
            Err(error) => {
                plan.report(&rule.place, &error);
                plan.failed_families.insert(rule.family);
            }
        }
    }
    for (family, name) in schedules(client).await? {
        let mut relatives = loaded.iter().filter(|rule| rule.family == family).peekable();
        let is_replaced = relatives.peek().is_some();
        if relatives.any(|rule| rule.schedule_name == name) || !plan.knows_all_of(&family) {
            continue;
        }
        let (kind, quoted) = (family.kind.name(), quoting::name(&name));
        if !is_replaced && !wanted.prune {
            print_error(format_args!(
                "{kind} {quoted} has left its file and still runs: --prune drops it"
            ));
        } else if let Err(error) = client.run(&format!("DROP {kind} IF EXISTS {quoted}")).await {
            plan.report(&format!("{kind} {quoted}"), &error);
        } else {
            print_line(format_args!("Dropped {kind} {quoted}"));
        }
    }
    let alert_count = loaded.iter().filter(|rule| rule.family.kind == names::Kind::Alert).count();
    let rule_count = loaded.len() - alert_count;
    print_line(format_args!("Loaded alerts: {alert_count}, recording rules: {rule_count}"));
    plan.outcome()
}

/// Returns the schedules of the current database that came from rule files.
async fn schedules(client: &Client) -> Result<Vec<(Family, String)>, String> {
    let current = client.rows("SELECT current_schema()").await?;
    let current = current.into_iter().flatten().next().flatten();
    let rows = client.rows("SHOW SCHEDULES").await?;
    let found = rows.iter().filter_map(|row| match &row[..] {
        [Some(name), Some(kind), database, ..] if *database == current => {
            Some((Family::of_schedule(kind, name)?, name.clone()))
        }
        _ => None,
    });
    Ok(found.collect())
}

impl Plan {
    fn read(wanted: &LoadRules) -> Self {
        let (mut plan, mut names, mut seen) = (Self::default(), Names::default(), BTreeSet::new());
        for path in wanted.files.iter().filter(|path| seen.insert(*path)) {
            let file = if wanted.by_path { names::file_path(path) } else { names::file_name(path) };
            let shown = path.display().to_string();
            let groups = yaml::read(path).unwrap_or_else(|error| {
                plan.report(&shown, &error);
                plan.damaged_files.insert(file.clone());
                Vec::new()
            });
            for group in &groups {
                for (rule, number) in group.rules.iter().flatten().zip(1_usize..) {
                    let place = format!("{shown}: group \"{}\", rule {number}", group.name);
                    let Some((kind, name)) = rule.kind_and_name() else {
                        plan.report(&place, "it needs either \"alert\" or \"record\"");
                        plan.damaged_files.insert(file.clone());
                        continue;
                    };
                    let (place, family) =
                        (format!("{place} \"{name}\""), Family::new(kind, name, &file));
                    let schedule_name = names.next(&family, group, rule);
                    match statements::create(&schedule_name, group, rule, wanted) {
                        Ok(statement) => {
                            plan.rules.push(PlannedRule {
                                place,
                                family,
                                schedule_name,
                                statement,
                            });
                        }
                        Err(error) => {
                            plan.report(&place, &error);
                            plan.failed_families.insert(family);
                        }
                    }
                }
            }
            plan.files.insert(file);
        }
        plan
    }

    /// Returns whether all present rules of a family are loaded.
    fn knows_all_of(&self, family: &Family) -> bool {
        self.files.contains(&family.file)
            && !self.damaged_files.contains(&family.file)
            && !self.failed_families.contains(family)
    }

    fn report(&mut self, place: &str, error: &str) {
        print_error(format_args!("{place}: {error}"));
        self.error_count += 1;
    }

    fn outcome(&self) -> Result<(), String> {
        match self.error_count {
            0 => Ok(()),
            count => Err(format!("Errors: {count}")),
        }
    }
}
