//! `\h`: statements, clauses and functions, in the words of the manual's reference, which is compiled in.

use std::collections::BTreeSet;

const STATEMENTS: &str = include_str!("../../docs/sql/statements.md");
const FUNCTIONS: &str = include_str!("../../docs/sql/function-list.md");
/// The pages whose sections are searched, by their paths in `docs`.
const PAGES: [(&str, &str); 5] = [
    ("sql/statements.md", STATEMENTS),
    ("sql/functions.md", include_str!("../../docs/sql/functions.md")),
    ("sql/signals.md", include_str!("../../docs/sql/signals.md")),
    ("design/hypertables.md", include_str!("../../docs/design/hypertables.md")),
    ("show/jobs.md", include_str!("../../docs/show/jobs.md")),
];

/// Returns what `\h` prints: the names of all statements, or what the manual says about some words.
pub(crate) fn of(wanted: &str) -> String {
    let words: Vec<&str> = wanted.split([' ', '(', ')', ';']).filter(|it| !it.is_empty()).collect();
    if words.is_empty() {
        let names = Vec::from_iter(statements()).join(", ");
        return format!(
            "\\h NAME explains a function, a clause or one of these statements:\n{names}"
        );
    }
    // `DELETE FROM t` is explained as `DELETE`.
    let mut topics = (1..=words.len()).rev().map(|count| words[..count].join(" ").to_lowercase());
    topics.find_map(|topic| explain(&topic)).unwrap_or_else(|| {
        format!("no help for {}; \\h lists the statements, and \\df the functions", words.join(" "))
    })
}

/// Returns the first words of all statements, as the headings of the reference name them.
pub(crate) fn statements() -> BTreeSet<&'static str> {
    let names = sections(STATEMENTS).flat_map(|(heading, _)| heading.split(", "));
    // These two are actions of ALTER.
    let names = names.filter(|name| !["RENAME TO", "SET SCHEMA"].contains(name));
    names.filter(|name| !name.contains(char::is_lowercase)).collect()
}

/// A row of the list of functions.
pub(crate) struct Function {
    pub(crate) signature: &'static str,
    pub(crate) result: String,
    cells: Vec<&'static str>,
}

impl Function {
    pub(crate) fn named(name: &str) -> Option<Self> {
        FUNCTIONS.lines().find_map(|line| {
            let row = line.strip_prefix("| ")?.strip_suffix(" |")?;
            let cells: Vec<_> = row.split(" | ").collect();
            // The first cell has the signature, and then its synonyms.
            let mut names = cells.first()?.split('`').skip(1).step_by(2).peekable();
            let signature = *names.peek()?;
            names
                .find(|it| it.split('(').next().is_some_and(|it| it.eq_ignore_ascii_case(name)))?;
            Some(Self { signature, result: plain(cells.get(1)?), cells })
        })
    }

    fn explain(&self) -> String {
        let Self { signature, result, cells } = self;
        let [link, _, example, gives] = cells[..] else {
            return format!("{signature}\n  {result}");
        };
        let (example, gives) = (plain(example), plain(gives));
        let page = link.split("](").nth(1).and_then(|it| it.split(')').next()).unwrap_or_default();
        let page = format!("docs/sql/{page}").replace("sql/../", "");
        let needs = if link.ends_with('†') {
            "\n  Needs:   CREATE EXTENSION timescaledb_toolkit"
        } else {
            ""
        };
        format!(
            "{signature}\n  Result:  {result}{needs}\n  Example: {example}\n  Gives:   {gives}\n  More:    {page}"
        )
    }
}

/// Explains a function and the sections that are named after a topic. Failing that, it takes the
/// sections whose heading has a word with that beginning, and then points to those that mention it.
fn explain(topic: &str) -> Option<String> {
    let all = || {
        PAGES
            .into_iter()
            .flat_map(|(page, text)| sections(text).map(move |section| (page, section)))
    };
    let under = |is_wanted: &dyn Fn(&str) -> bool| -> Vec<String> {
        all()
            .filter(|(_, (heading, _))| heading.to_lowercase().split(", ").any(is_wanted))
            .map(|(page, (heading, body))| format!("{heading} (docs/{page})\n\n{}", opening(body)))
            .collect()
    };
    let mut found = under(&|name| name.split(" of ").next() == Some(topic));
    found.extend(Function::named(topic).map(|function| function.explain()));
    if found.is_empty() {
        found = under(&|name| format!(" {name}").contains(&format!(" {topic}")));
    }
    if found.is_empty() {
        found = all()
            .filter(|(_, (_, body))| mentions(body, topic))
            .map(|(page, (heading, _))| format!("See \"{heading}\" in docs/{page}."))
            .collect();
    }
    (!found.is_empty()).then(|| found.join("\n\n"))
}

/// Returns the heading and the body of each section.
fn sections(page: &str) -> impl Iterator<Item = (&str, &str)> {
    page.split("\n## ").skip(1).filter_map(|section| section.split_once("\n\n"))
}

/// Returns whether the code in a text has a name.
fn mentions(markdown: &str, name: &str) -> bool {
    let code = markdown.split('`').skip(1).step_by(2);
    code.flat_map(|code| code.split([' ', '(', '\n'])).any(|word| word.eq_ignore_ascii_case(name))
}

/// Returns a section up to the end of its first block of code, which is the syntax or an example.
fn opening(body: &str) -> String {
    let mut parts = body.split("```");
    let prose = parts.next().unwrap_or_default().lines().filter(|line| !line.starts_with("|--"));
    let code = parts.next().unwrap_or_default().lines().skip(1).map(|line| format!("  {line}"));
    prose.map(plain).chain(code).collect::<Vec<_>>().join("\n").trim_end().to_owned()
}

/// Removes the marks of code and the targets of links.
fn plain(markdown: &str) -> String {
    let (mut text, mut rest) = (String::new(), markdown);
    while let Some((before, after)) = rest.split_once("](")
        && let Some((before, label)) = before.rsplit_once('[')
        && let Some((_, after)) = after.split_once(')')
    {
        text.extend([before, label]);
        rest = after;
    }
    (text + rest).replace('`', "").replace("\\|", "|")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_clauses_and_functions_are_explained() {
        for (wanted, expected) in [
            ("", "TRUNCATE SHARDS"),
            ("create tab", "  CREATE TABLE [IF NOT EXISTS]"),
            ("delete from x", "  DELETE FROM table"),
            ("apply rejects", "  APPLY REJECTS ON"),
            ("asof", "MATCH_CONDITION (m.time >= r.time)"),
            ("time_bucket()", "Example: SELECT time_bucket("),
            ("st_azimuth", "More:    docs/sql/geography.md#functions"),
            ("levenshtein", "levenshtein("),
            ("ifnull", "nvl(expression1, expression2)"),
            ("create_hypertable", "in docs/design/hypertables.md"),
            ("größe", "no help for größe"),
        ] {
            assert!(of(wanted).contains(expected), "{wanted}: {}", of(wanted));
        }
    }

    #[test]
    fn each_listed_statement_has_help_without_markup() {
        for name in statements() {
            let help = of(name);
            assert!(help.contains("docs/sql/statements.md") && !help.contains('`'), "{help}");
        }
    }
}
