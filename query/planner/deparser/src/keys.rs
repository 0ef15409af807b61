//! The keys of GROUP BY, DISTINCT ON, ORDER BY and windows. A key is written as its expression,
//! also where the query gave the name or the place of a column.

use datafusion::sql::sqlparser::ast::{self, Expr};
use sql::ast::bare;
use sql::exclusion::Exclusion;
use sql::parser::fold;
use typing::SqlType;
use values::pg_type as pg;

use crate::deparser::{Deparser, require};
use crate::layout::{Text, text};
use crate::literals::spelled;
use crate::select::Item;
use crate::value::{Shape, Value};

/// Returns the index of the column that a key gives by its name or its place.
pub(crate) fn named_column<T>(key: &Expr, columns: &[(String, T)]) -> Option<usize> {
    match bare(key) {
        Expr::Identifier(name) => columns.iter().position(|(own, _)| *own == fold(name)),
        Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), span: _ }) => {
            digits.parse::<usize>().ok()?.checked_sub(1).filter(|at| *at < columns.len())
        }
        _ => None,
    }
}

pub(crate) fn direction(key: &ast::OrderByExpr) -> Option<&'static str> {
    let ast::OrderByExpr { expr: _, options: ast::OrderByOptions { asc, nulls_first }, with_fill } =
        key;
    with_fill.is_none().then_some(match (asc, nulls_first) {
        (Some(false), Some(false)) => " DESC NULLS LAST",
        (Some(false), _) => " DESC",
        (_, Some(true)) => " NULLS FIRST",
        _ => "",
    })
}

impl Deparser<'_> {
    fn key(&self, value: Value) -> Option<Text> {
        let value = self.assigned(value, &SqlType::of(pg::TEXT))?;
        Some(match &value.shape {
            // A bare number would be a place.
            Shape::Constant(constant) => {
                text![spelled(constant.as_deref(), &value.ty).0, "::", self.type_name(&value.ty)?]
            }
            Shape::Column(_) | Shape::BareKey(_) | Shape::WholeRow => value.text,
            Shape::Call | Shape::Conversion => value.text.enclosed(),
            _ => value.text.enclosed_if(self.style.is_pretty),
        })
    }

    pub(crate) fn keys(&self, values: Vec<Value>) -> Option<Text> {
        let mut keys = Vec::new();
        for value in values {
            let key = self.key(value)?;
            if !keys.contains(&key) {
                keys.push(key);
            }
        }
        Some(Text::list(keys))
    }

    pub(crate) fn sort_keys(
        &self,
        values: Vec<Value>,
        written: &[ast::OrderByExpr],
    ) -> Option<Text> {
        let pairs = values.into_iter().zip(written);
        let keys = pairs.map(|(value, written)| Some(self.key(value)?.then(direction(written)?)));
        Some(Text::list(keys.collect::<Option<Vec<_>>>()?))
    }

    /// Returns the values of keys that may name items of the select list.
    pub(crate) fn output_keys<'t>(
        &mut self,
        trees: impl ExactSizeIterator<Item = &'t Expr>,
        items: &[Item],
    ) -> Option<Vec<Value>> {
        let count = trees.len();
        let key = |tree: &Expr| {
            let value = match named_column(tree, items) {
                Some(at) => items[at].1.clone(),
                None => self.expr(tree)?,
            };
            // An item of that name would capture it.
            if let Shape::BareKey(id) = value.shape {
                let name = self.names.column(id);
                require(items.iter().all(|(own, item)| !own.starts_with(name) || *item == value))?;
            }
            value.text.may_repeat(count).then_some(value)
        };
        trees.map(key).collect()
    }

    pub(crate) fn group_by(&mut self, trees: &[Expr], items: &[Item]) -> Option<Text> {
        if !trees.iter().any(is_grouping_set) {
            return self.group_keys(trees, items).and_then(|values| self.keys(values));
        }
        let mut parts = Vec::new();
        for tree in trees {
            let (word, sets) = match tree {
                Expr::GroupingSets(sets) => ("GROUPING SETS ", sets),
                Expr::Rollup(sets) => ("ROLLUP", sets),
                Expr::Cube(sets) => ("CUBE", sets),
                other => {
                    let values = self.group_keys(std::slice::from_ref(other), items)?;
                    parts.push(if values.is_empty() { text!["()"] } else { self.keys(values)? });
                    continue;
                }
            };
            let mut written = Vec::new();
            for set in sets {
                let values = self.group_keys(set, items)?;
                let is_list = values.len() != 1 || matches!(tree, Expr::GroupingSets(_));
                written.push(self.keys(values)?.enclosed_if(is_list));
            }
            parts.push(text![word, Text::list(written).enclosed()]);
        }
        Some(Text::list(parts))
    }

    fn group_keys(&mut self, trees: &[Expr], items: &[Item]) -> Option<Vec<Value>> {
        let mut values = Vec::new();
        for tree in trees {
            match bare(tree) {
                Expr::Tuple(fields) => values.extend(self.group_keys(fields, items)?),
                Expr::Identifier(name) if self.scope().visible.has(&fold(name)) => {
                    values.push(self.expr(tree)?)
                }
                _ => values.extend(self.output_keys(std::iter::once(tree), items)?),
            }
            require(values.last().is_none_or(|last| last.text.may_repeat(trees.len())))?;
        }
        Some(values)
    }

    /// Writes the definitions of WINDOW, and notes them for the calls.
    pub(crate) fn named_windows(&mut self, windows: &[ast::NamedWindowDefinition]) -> Option<Text> {
        for ast::NamedWindowDefinition(name, window) in windows {
            let ast::NamedWindowExpr::WindowSpec(window) = window else { return None };
            let named = (self.catalog.quoted(&fold(name)), self.window(window)?);
            self.scope().windows.push(named);
        }
        Some(Text::list(
            self.scope().windows.iter().cloned().map(|(name, window)| text![name, " AS ", window]),
        ))
    }

    pub(crate) fn over(&mut self, window: &ast::WindowType) -> Option<Text> {
        let text = match window {
            ast::WindowType::NamedWindow(name) => {
                return Some(self.catalog.quoted(&fold(name)).into());
            }
            ast::WindowType::WindowSpec(window) => self.window(window)?,
        };
        let named = self.scope().windows.iter().find(|(_, own)| *own == text);
        Some(named.map_or(text, |(name, _)| name.as_str().into()))
    }

    fn window(&mut self, window: &ast::WindowSpec) -> Option<Text> {
        let ast::WindowSpec { window_name, partition_by, order_by, window_frame } = window;
        let (exclusion, base) = match window_name.as_ref().and_then(Exclusion::in_name) {
            Some((exclusion, base)) => (exclusion.words(), base),
            None => ("", window_name.clone()),
        };
        let (partition, order) =
            (self.exprs(partition_by)?, self.exprs(order_by.iter().map(|key| &key.expr))?);
        let frame = match window_frame {
            Some(frame) => self.frame(frame)?,
            None => Text::default(),
        };
        let parts = [
            text![base.map(|base| self.catalog.quoted(&fold(&base))).unwrap_or_default()],
            self.keys(partition)?.after("PARTITION BY "),
            self.sort_keys(order, order_by)?.after("ORDER BY "),
            frame,
            text![exclusion],
        ];
        Some(Text::joined(" ", parts.into_iter().filter(|part| !part.is_empty())).enclosed())
    }

    fn frame(&mut self, frame: &ast::WindowFrame) -> Option<Text> {
        let ast::WindowFrame { units, start_bound, end_bound } = frame;
        let mut bound = |bound: &ast::WindowFrameBound| {
            let (offset, side) = match bound {
                ast::WindowFrameBound::Preceding(Some(offset)) => (offset, " PRECEDING"),
                ast::WindowFrameBound::Following(Some(offset)) => (offset, " FOLLOWING"),
                other => return Some(text![other.to_string()]),
            };
            // The parser takes any string for an interval, also `'1'` beside a number.
            if let Expr::Interval(interval) = &**offset {
                require(sql::ast::literal_text(&interval.value)?.trim().parse::<f64>().is_err())?;
            }
            Some(text![self.expr(offset)?, side])
        };
        Some(match end_bound {
            Some(end) => {
                text![units.to_string(), " BETWEEN ", bound(start_bound)?, " AND ", bound(end)?]
            }
            None => text![units.to_string(), " ", bound(start_bound)?],
        })
    }
}

fn is_grouping_set(tree: &Expr) -> bool {
    match bare(tree) {
        Expr::Tuple(fields) => fields.iter().all(is_grouping_set),
        other => matches!(other, Expr::GroupingSets(_) | Expr::Rollup(_) | Expr::Cube(_)),
    }
}
