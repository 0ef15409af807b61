//! Finds what a name in an expression means: a column of this query or of one around it, an alias, or a whole row.

use std::sync::Arc;

use datafusion::common::Span;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast;
use model::sqlstate::{AMBIGUOUS_COLUMN, UNDEFINED_COLUMN, UNDEFINED_TABLE};
use sql::parser::fold;
use values::error::{Error, Result, nearest};

use crate::analyzer::Analyzer;
use crate::catalog::{Mention, Resolved};
use crate::errors::AMBIGUOUS_ALIAS;
use crate::scope::{Entry, Level, Named, means};
use crate::typed::Typed;

/// Functions that are called without parentheses, and that the parser takes for names.
const KEYWORDS: [&str; 3] = ["current_role", "current_schema", "localtime"];

fn ambiguous(name: &str) -> Error {
    Error::new(AMBIGUOUS_COLUMN, format!("column reference \"{name}\" is ambiguous"))
}

/// Returns the only column that an identifier means.
fn only<'n>(
    columns: impl IntoIterator<Item = &'n Named>,
    is_meant: impl Fn(&str) -> bool,
) -> Result<Option<&'n Named>> {
    let mut found = columns.into_iter().filter(|column| is_meant(&column.name));
    match (found.next(), found.next()) {
        (Some(first), Some(_)) => Err(ambiguous(&first.name)),
        (first, _) => Ok(first),
    }
}

fn alias(level: &Level, name: &ast::Ident) -> Option<Typed> {
    let is_meant = means(name);
    level.aliases.iter().find(|(alias, _)| is_meant(alias)).map(|(_, value)| value.clone())
}

impl Analyzer<'_> {
    /// Returns a column of the level that is `up` levels around the present one.
    pub(crate) fn reference(&self, named: &Named, up: usize) -> Typed {
        let value = self.plain_reference(named, up);
        self.stored_record(named, &value).unwrap_or(value)
    }

    fn plain_reference(&self, named: &Named, up: usize) -> Typed {
        if up == 0 {
            return named.value();
        }
        let field = named.ty.field(&named.column.name);
        Typed::new(
            Expr::OuterReferenceColumn(Arc::new(field), named.column.clone()),
            named.ty.clone(),
        )
    }

    fn levels(&self) -> impl Iterator<Item = (usize, &Level)> {
        self.context.levels.iter().rev().enumerate()
    }

    /// Finds the item of FROM that a qualifier means, and how many levels around it is.
    pub(crate) fn entry(&self, qualifier: &[ast::Ident]) -> Result<Option<(usize, &Entry)>> {
        for (up, level) in self.levels() {
            let mut found = level.scope.entries.iter().filter(|entry| entry.is_called(qualifier));
            match (found.next(), found.next()) {
                (Some(first), Some(_)) => {
                    return Err(Error::new(
                        AMBIGUOUS_ALIAS,
                        format!("table reference \"{}\" is ambiguous", first.name()),
                    ));
                }
                (Some(only), None) => return Ok(Some((up, only))),
                (None, _) => {}
            }
        }
        Ok(None)
    }

    pub(crate) fn required_entry(&self, qualifier: &[ast::Ident]) -> Result<(usize, &Entry)> {
        let found = match (self.entry(qualifier)?, qualifier) {
            (None, [_, .., table]) if self.is_alias(table) => {
                self.entry(std::slice::from_ref(table))?
            }
            (found, _) => found,
        };
        found.ok_or_else(|| {
            let name = qualifier.last().map(fold).unwrap_or_default();
            Error::new(UNDEFINED_TABLE, format!("missing FROM-clause entry for table \"{name}\""))
        })
    }

    /// Analyzes a name with its qualifiers, and with the fields of a record that may follow it.
    pub(crate) fn column(&mut self, names: &[ast::Ident]) -> Result<Typed> {
        for length in (1..=names.len().min(4)).rev() {
            let (own, fields) = names.split_at(length);
            let Some((name, qualifier)) = own.split_last() else { break };
            let found = if qualifier.is_empty() {
                match self.unqualified(name) {
                    // In `a.x`, an ambiguous column `a` yields to the relation `a`.
                    Err(_) if !fields.is_empty() && self.is_alias(name) => None,
                    found => found?,
                }
            } else {
                self.qualified(qualifier, name)?
            };
            if let Some(mut value) =
                found.filter(|value| fields.is_empty() || value.ty.form.is_nested())
            {
                if let Expr::Column(column) = &mut value.expr {
                    column.spans.0.extend(Span::try_from_sqlparser_span(own[0].span));
                }
                return fields
                    .iter()
                    .try_fold(value, |record, field| self.written_field(record, field));
            }
        }
        if let [_, .., table, name] = names
            && self.is_alias(table)
        {
            return self.column(&[table.clone(), name.clone()]);
        }
        self.not_a_column(names)
    }

    /// Returns whether a name is an alias. It may stand behind a database, as the table of a write does in RETURNING.
    fn is_alias(&self, name: &ast::Ident) -> bool {
        self.entry(std::slice::from_ref(name))
            .ok()
            .flatten()
            .is_some_and(|(_, entry)| entry.path.len() == 1)
    }

    pub(super) fn unqualified(&self, name: &ast::Ident) -> Result<Option<Typed>> {
        let innermost = self.context.levels.last();
        for (up, level) in self.levels() {
            let hidden = level.scope.entries.iter().flat_map(|entry| &entry.ctid);
            if let Some(named) = only(level.scope.columns.iter().chain(hidden), means(name))? {
                if let Some((Some(entry), _)) = level.scope.find(&named.column)
                    && let Some(relation) = entry.path.last()
                {
                    self.report(&Resolved::BareColumn { name, relation });
                }
                return Ok(Some(self.reference(self.mention(named, Mention::Name), up)));
            }
        }
        Ok(innermost.and_then(|level| alias(level, name)))
    }

    /// Looks further out if the nearest relation of that name lacks the column.
    fn qualified(&self, qualifier: &[ast::Ident], name: &ast::Ident) -> Result<Option<Typed>> {
        for (up, level) in self.levels() {
            let entries = || level.scope.entries.iter().filter(|entry| entry.is_called(qualifier));
            if let Some(named) = only(
                entries().flat_map(|entry| entry.columns.iter().chain(&entry.ctid)),
                means(name),
            )? {
                return Ok(Some(self.reference(self.mention(named, Mention::Name), up)));
            }
        }
        Ok(None)
    }

    /// Analyzes a name that no column has.
    fn not_a_column(&mut self, names: &[ast::Ident]) -> Result<Typed> {
        let Some((ident, qualifier)) = names.split_last() else {
            return Err(Error::syntax("a name is expected"));
        };
        let name = fold(ident);
        let entry = match (
            qualifier,
            self.context.levels.last().map(|level| level.scope.entries.as_slice()),
        ) {
            ([], Some([only])) => Some(only),
            ([], _) => None,
            _ => Some(self.required_entry(qualifier)?.1),
        };
        if let Some(table) = entry.and_then(|entry| entry.system_table.clone()) {
            // Tools read the rows that changed since a transaction that they remember, so `xmin` is the present one.
            match name.as_str() {
                // The version of the catalog.
                "xmin" => return self.expand("xid_age(0)::xid", Vec::new()),
                "tableoid" => return self.expand("$1::regclass::oid", vec![Typed::quoted(&table)]),
                _ => {}
            }
        }
        if qualifier.is_empty() && ident.quote_style.is_none() && KEYWORDS.contains(&name.as_str())
        {
            return self.function(&name, Vec::new());
        }
        if qualifier.is_empty() && self.entry(names)?.is_some() {
            return self.whole_row(names);
        }
        let message = match qualifier.last() {
            Some(table) => format!("column {}.{name} does not exist", fold(table)),
            None => format!("column \"{name}\" does not exist"),
        };
        let known = self
            .levels()
            .flat_map(|(_, level)| &level.scope.columns)
            .map(|named| named.name.as_str());
        let error = Error::new(UNDEFINED_COLUMN, message);
        Err(match nearest(&name, known).filter(|near| *near != name) {
            Some(near) => error.hint(format!("perhaps you meant \"{near}\"")),
            None => error,
        })
    }
}
