//! SELECT and its list.

use datafusion::sql::sqlparser::ast::{self, SelectItem};
use sql::ast::parts;
use sql::column_names::{UNKNOWN, column_name, postgresql_name};
use sql::parser::fold;
use typing::SqlType;
use values::pg_type as pg;

use crate::deparser::{Deparser, require};
use crate::layout::{Piece, Text, Wrap, text};
use crate::query::Titles;
use crate::value::{Shape, Value};

/// A column of the select list, and its name.
pub(crate) type Item = (String, Value);

/// A SELECT whose list is still open: a set operation types its literals, and a view names it.
pub(crate) struct Select {
    pub(crate) distinct: Text,
    pub(crate) items: Vec<Item>,
    /// FROM and all that follows, up to ORDER BY.
    pub(crate) clauses: Text,
}

impl Deparser<'_> {
    pub(crate) fn select(
        &mut self,
        select: &ast::Select,
        order: &[ast::OrderByExpr],
    ) -> Option<Select> {
        let ast::Select {
            select_token: _,
            optimizer_hints: _,
            distinct,
            select_modifiers: None,
            top: None,
            top_before_distinct: _,
            projection,
            exclude: None,
            into: None,
            from,
            lateral_views,
            prewhere: None,
            selection,
            connect_by,
            group_by: ast::GroupByExpr::Expressions(groups, group_modifiers),
            cluster_by,
            distribute_by,
            sort_by,
            having,
            named_window,
            qualify: None,
            window_before_qualify: _,
            value_table_mode: None,
            flavor: ast::SelectFlavor::Standard,
        } = select
        else {
            return None;
        };
        require(lateral_views.is_empty() && connect_by.is_empty() && group_modifiers.is_empty())?;
        require(cluster_by.is_empty() && distribute_by.is_empty() && sort_by.is_empty())?;
        let (from, windows) = (self.sources(from)?, self.named_windows(named_window)?);
        let mut items = Vec::new();
        for item in projection {
            items.extend(self.items(item)?);
        }
        let distinct = match distinct {
            None | Some(ast::Distinct::All) => Text::default(),
            Some(ast::Distinct::Distinct) => text![" DISTINCT"],
            Some(ast::Distinct::On(keys)) => {
                let keys = self.output_keys(keys.iter(), &items)?;
                text![" DISTINCT ON ", self.keys(keys)?.enclosed()]
            }
        };
        let keys = self.output_keys(order.iter().map(|key| &key.expr), &items)?;
        let clauses = text![
            from.after(text![Piece::Clause(3), "FROM "]),
            self.optional(selection.as_ref(), pg::BOOL)?.after(text![Piece::Clause(2), "WHERE "]),
            self.group_by(groups, &items)?.after(text![Piece::Clause(2), "GROUP BY "]),
            self.optional(having.as_ref(), pg::BOOL)?.after(text![Piece::Clause(1), "HAVING "]),
            windows.after(text![Piece::Clause(2), "WINDOW "]),
            self.sort_keys(keys, order)?.after(text![Piece::Clause(2), "ORDER BY "]),
        ];
        Some(Select { distinct, items, clauses })
    }

    fn items(&mut self, item: &SelectItem) -> Option<Vec<Item>> {
        let (fields, options) = match item {
            SelectItem::UnnamedExpr(tree) => {
                let name = postgresql_name(tree).unwrap_or_else(|| column_name(tree));
                return Some(vec![(name, self.expr(tree)?)]);
            }
            SelectItem::ExprWithAlias { expr, alias } => {
                return Some(vec![(fold(alias), self.expr(expr)?)]);
            }
            SelectItem::Wildcard(options) => (&self.scope().visible.fields, options),
            SelectItem::QualifiedWildcard(
                ast::SelectItemQualifiedWildcardKind::ObjectName(name),
                options,
            ) => (&self.entry(&parts(name).ok()?)?.fields, options),
            _ => return None,
        };
        require(*options == ast::WildcardAdditionalOptions::default())?;
        fields.iter().map(|field| Some((field.name.clone(), field.value.clone()?))).collect()
    }

    pub(crate) fn select_text(&self, select: Select, titles: Titles<'_>) -> Option<Text> {
        let mut items = Vec::new();
        for (at, (name, value)) in select.items.into_iter().enumerate() {
            let name = titles.given.get(at).cloned().unwrap_or(name);
            let title = match value.shape {
                // Here `t.*` would stand for the columns.
                Shape::WholeRow => return None,
                Shape::Column(Some(id)) | Shape::BareKey(id) => Piece::Title(id, name).into(),
                _ if name == UNKNOWN && !titles.are_read => Text::default(),
                _ => text![" AS ", self.catalog.quoted(&name)],
            };
            items.push(text![self.assigned(value, &SqlType::of(pg::TEXT))?, title]);
        }
        let list = Text::wrapping(items, Wrap::IfLongOrBelow).after(" ");
        Some(text![" SELECT", select.distinct, list, select.clauses])
    }
}
