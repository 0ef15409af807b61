//! WITH, and SEARCH and CYCLE of its recursive queries.

use datafusion::sql::sqlparser::ast;
use sql::parser::fold;
use sql::parser::traversals::{BREADTH, CYCLE, DEPTH};
use sql::traversal::Traversal;
use typing::{RECORD, SqlType};

use crate::deparser::{Deparser, require};
use crate::layout::{Piece, STEP, Text, text};
use crate::query::Titles;
use crate::types::or_text;

/// Returns the columns of a query under the names that WITH gives them.
fn renamed(columns: &[(String, SqlType)], names: &[String]) -> Vec<(String, SqlType)> {
    let columns = columns.iter().enumerate();
    columns.map(|(at, (own, ty))| (names.get(at).unwrap_or(own).clone(), or_text(ty))).collect()
}

fn names_of(alias: &ast::TableAlias) -> Option<(String, Vec<String>)> {
    let ast::TableAlias { explicit: _, name, columns, at: None } = alias else { return None };
    let columns = columns.iter().map(|ast::TableAliasColumnDef { name, data_type }| {
        data_type.is_none().then(|| fold(name))
    });
    Some((fold(name), columns.collect::<Option<_>>()?))
}

impl Deparser<'_> {
    pub(crate) fn with(&mut self, with: &ast::With) -> Option<Text> {
        let ast::With { with_token: _, recursive, cte_tables } = with;
        if *recursive {
            // Each name hides a table in all these queries. Without columns it cannot be read yet.
            let names = cte_tables.iter().map(|query| (fold(&query.alias.name), Vec::new()));
            self.scope().queries.extend(names);
        }
        let queries = cte_tables.iter().map(|query| self.named_query(query, *recursive));
        let queries = Text::list(queries.collect::<Option<Vec<_>>>()?).indented(STEP);
        Some(text![if *recursive { " WITH RECURSIVE " } else { " WITH " }, queries, Piece::Line])
    }

    /// Lets the recursive query that is being walked read itself.
    pub(crate) fn declare_recursion(&mut self, columns: &[(String, SqlType)]) -> Option<()> {
        let scope = self.scopes.iter_mut().rfind(|scope| scope.recursion.is_some())?;
        let (name, names) = scope.recursion.take()?;
        scope.queries.push((name, renamed(columns, &names)));
        Some(())
    }

    fn named_query(&mut self, written: &ast::Cte, is_recursive: bool) -> Option<Text> {
        let ast::Cte { alias, query, from, materialized, closing_paren_token: _ } = written;
        require(from.is_none())?;
        let (name, names) = names_of(alias)?;
        let Traversal { clauses, query } =
            Traversal::of(query).unwrap_or(Traversal { clauses: &[], query });
        self.scope().recursion = is_recursive.then(|| (name.clone(), names.clone()));
        let query = self.query_of(query, is_recursive)?;
        self.scope().recursion = None;
        let mut columns = renamed(&query.columns, &names);
        let mut text = text![
            self.catalog.quoted(&name),
            self.name_list(&names).enclosed_if(!names.is_empty()),
            materialized.as_ref().map_or_else(|| " AS ".to_owned(), |how| format!(" AS {how} ")),
            text![Piece::Line, self.query_text(query, Titles::OWN)?, Piece::Line].enclosed(),
        ];
        for clause in clauses {
            text.push(self.traversal(clause, &mut columns)?);
        }
        self.scope().queries.push((name, columns));
        Some(text)
    }

    /// Writes SEARCH or CYCLE, and adds its columns.
    fn traversal(
        &mut self,
        clause: &ast::Cte,
        columns: &mut Vec<(String, SqlType)>,
    ) -> Option<Text> {
        let ((kind, names), record) = (names_of(&clause.alias)?, SqlType::of(RECORD));
        match (kind.as_str(), names.as_slice(), &*clause.query.body) {
            (DEPTH | BREADTH, [keys @ .., place], _) => {
                let (order, ty) =
                    if kind == DEPTH { ("DEPTH", record.array()) } else { ("BREADTH", record) };
                columns.push((place.clone(), ty));
                let (keys, place) = (self.name_list(keys), self.catalog.quoted(place));
                Some(text![" SEARCH ", order, " FIRST BY ", keys, " SET ", place])
            }
            (CYCLE, [keys @ .., mark, path], ast::SetExpr::Values(marks)) => {
                let marks = self.exprs(&marks.rows.first()?.content)?;
                let (marks, ty) = self.unified(marks)?;
                columns.extend([(mark.clone(), ty), (path.clone(), record.array())]);
                let marks = Some(Text::joined(" DEFAULT ", marks))
                    .filter(|marks| *marks != text!["true", " DEFAULT ", "false"]);
                let marks = marks.unwrap_or_default().after(" TO ");
                let [mark, path] = [mark, path].map(|name| self.catalog.quoted(name));
                Some(text![" CYCLE ", self.name_list(keys), " SET ", mark, marks, " USING ", path])
            }
            _ => None,
        }
    }
}
