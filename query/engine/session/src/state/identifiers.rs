//! Splits a client's text into tokens, and truncates long identifiers as PostgreSQL does.
//!
//! Objects may have longer names, from line protocol or from older releases, so an identifier stays
//! whole if an object of the tenant has it.
//! The tables that a dump creates for a view are named after it, so their prefix does not count.

use std::cell::LazyCell;
use std::collections::HashSet;

use datafusion::sql::sqlparser::tokenizer::TokenWithSpan;
use meta::View;
use model::TableSchema;
use sql::parser::lexical::{check_numbers, shorten_identifiers};
use sql::statement::Statement;
use values::error::Result;
use values::quoting::{IDENTIFIER_BYTES_MAX, truncated};

use crate::state::Session;
use crate::state::notice::Notice;

const NAME_TOO_LONG: &str = "42622";

impl Session {
    /// Reads all statements of a text.
    pub fn parse(&self, text: &str) -> Result<Vec<Statement>> {
        sql::parser::parse_tokens(self.tokens(text)?, text)
    }

    /// Splits a text into tokens.
    pub fn tokens(&self, text: &str) -> Result<Vec<TokenWithSpan>> {
        self.database.plans().count(runtime::database::plans::Phase::Parse);
        let mut tokens = sql::parser::tokens(text)?;
        check_numbers(&tokens, text)?;
        let existing = LazyCell::new(|| self.long_names());
        shorten_identifiers(&mut tokens, &mut |name| {
            if existing.contains(name.as_str()) {
                return;
            }
            let short = table_of_view(name)
                .filter(|table| existing.contains(table) || View::may_create_its_table(text))
                .unwrap_or_else(|| truncated(name).to_owned());
            if short != *name {
                let message = format!("identifier \"{name}\" will be truncated to \"{short}\"");
                self.notice(Notice { sqlstate: NAME_TOO_LONG, ..Notice::plain(message) });
                *name = short;
            }
        });
        Ok(tokens)
    }

    /// Returns the names of the tenant's objects that PostgreSQL would truncate.
    pub(crate) fn long_names(&self) -> HashSet<String> {
        let (catalog, tenant) = (self.catalog(), self.identity().tenant);
        let mut names: Vec<&String> = Vec::new();
        if let Some(own) = catalog.tenant_by_id(tenant) {
            names.extend(own.roles.keys().chain([&own.name]));
            names.extend(own.members.keys().filter_map(|id| Some(&catalog.user_by_id(*id)?.name)));
        }
        for database in catalog.databases(tenant) {
            names.push(&database.name);
            names.extend(database.enums.iter().map(|one| &one.name));
            names.extend(database.routines.iter().map(|one| &one.name));
            catalog.relations(database.id).for_each(|table| add_names(table, &mut names));
            for view in catalog.views(database.id) {
                names.extend(view.columns.iter().map(|(name, _)| name).chain([&view.name]));
            }
        }
        names.into_iter().filter(|name| name.len() > IDENTIFIER_BYTES_MAX).cloned().collect()
    }
}

/// Returns the name of a view's table, with only the name of the view truncated.
fn table_of_view(name: &str) -> Option<String> {
    let with = |prefix: &str| Some(format!("{prefix}{}", truncated(name.strip_prefix(prefix)?)));
    View::TABLE_PREFIXES.into_iter().find_map(with)
}

fn add_names<'a>(table: &'a TableSchema, names: &mut Vec<&'a String>) {
    names.extend(
        table.columns.iter().map(|one| &one.name).chain([&table.name]).chain(&table.key_name),
    );
    names.extend(table.checks().iter().map(|one| &one.name));
    let Some(table) = table.definition() else { return };
    names.extend(table.columns.iter().map(|one| &one.name));
    names.extend(table.indexes.iter().map(|one| &one.name));
    names.extend(table.foreign_keys.iter().map(|one| &one.name));
    names.extend(table.triggers.iter().map(|one| &one.name));
}
