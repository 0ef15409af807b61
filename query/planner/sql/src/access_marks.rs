//! Marks by which the server tells the analyzer how a query uses an item of FROM, and so which
//! policies apply to it.
//!
//! A mark is a hint of the table in square brackets, which the parser never makes of an identifier.
//! Its text is no SQL either, so the text of a marked query finds no cached plan of a client's query.

use datafusion::sql::sqlparser::ast::{self, Expr, TableFactor};
use model::{TableId, UserId};
use values::error::Result;

use crate::relations::each_table;
use crate::visit::SyntaxNode;

const QUOTE: char = '[';

/// How an item of FROM is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessMark {
    /// A locking clause applies to it.
    Locked,
    /// It is read with the privileges of a user.
    ReadBy(UserId),
    /// An UPDATE or DELETE, whose privileges were checked, finds its rows in it.
    Changed { write: RestrictedWrite, is_delete: bool },
}

/// A write that policies, the options of a view or the grants on columns restrict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestrictedWrite {
    pub table: TableId,
    /// The role whose policies apply: the current one, or the owner of a view.
    pub user: UserId,
    /// The view that the statement names.
    pub view: Option<TableId>,
    /// Whether its clauses read columns, so that the policies for SELECT apply too.
    pub reads_rows: bool,
}

impl AccessMark {
    /// Returns the mark among the hints of a table.
    pub fn of(hints: &[Expr]) -> Option<Self> {
        hints.iter().find_map(|hint| match hint {
            Expr::Identifier(name) if name.quote_style == Some(QUOTE) => Self::read(&name.value),
            _ => None,
        })
    }

    /// Marks a table.
    pub fn put(self, table: &mut TableFactor) {
        if let TableFactor::Table { with_hints, .. } = table {
            *with_hints = vec![Expr::Identifier(ast::Ident::with_quote(QUOTE, self.text()))];
        }
    }

    /// Marks all tables within a part of a query.
    ///
    /// # Errors
    /// A name with a part that is no identifier.
    pub fn put_all(self, node: &mut impl SyntaxNode) -> Result<()> {
        each_table(node, |_, table| {
            self.put(table);
            Ok(())
        })
    }

    fn text(self) -> String {
        match self {
            Self::Locked => ";locked".to_owned(),
            Self::ReadBy(user) => format!(";reader {}", user.0),
            Self::Changed {
                write: RestrictedWrite { table, user, view, reads_rows },
                is_delete,
            } => {
                let view = view.map_or_else(|| "-".to_owned(), |view| view.0.to_string());
                format!(";changed {} {} {view} {reads_rows} {is_delete}", table.0, user.0)
            }
        }
    }

    fn read(text: &str) -> Option<Self> {
        Some(match text.split(' ').collect::<Vec<_>>()[..] {
            [";locked"] => Self::Locked,
            [";reader", user] => Self::ReadBy(UserId(user.parse().ok()?)),
            [";changed", table, user, view, reads_rows, is_delete] => {
                let write = RestrictedWrite {
                    table: TableId(table.parse().ok()?),
                    user: UserId(user.parse().ok()?),
                    view: view.parse().ok().map(TableId),
                    reads_rows: reads_rows.parse().ok()?,
                };
                Self::Changed { write, is_delete: is_delete.parse().ok()? }
            }
            _ => return None,
        })
    }
}
