//! Joins, and the columns that USING and NATURAL merge.

use datafusion::sql::sqlparser::ast::{self, JoinConstraint, JoinOperator};
use sql::ast::parts;
use sql::parser::from_items::USING_ALIAS;
use values::pg_type as pg;

use crate::catalog::TableColumn;
use crate::deparser::{Deparser, require};
use crate::from::Source;
use crate::layout::{Piece, Text, text};
use crate::names::ColumnId;
use crate::scope::{Entry, Field, field, only};
use crate::types::common;
use crate::value::{Shape, Value};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Inner,
    Left,
    Right,
    Full,
}

fn kind_of(operator: &JoinOperator) -> Option<(Kind, &JoinConstraint)> {
    Some(match operator {
        JoinOperator::Join(on) | JoinOperator::Inner(on) | JoinOperator::CrossJoin(on) => {
            (Kind::Inner, on)
        }
        JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => (Kind::Left, on),
        JoinOperator::Right(on) | JoinOperator::RightOuter(on) => (Kind::Right, on),
        JoinOperator::FullOuter(on) => (Kind::Full, on),
        _ => return None,
    })
}

/// Returns a key of USING: the column of a side that always has its value and its type, if any has.
fn merged(kind: Kind, [left, right]: [&Field; 2]) -> Option<Field> {
    let (first, second) = (left.value.as_ref()?, right.value.as_ref()?);
    let ty = common(&[first.ty.clone(), second.ty.clone()])?;
    let value = match kind {
        Kind::Inner | Kind::Left if first.ty == ty => first.clone(),
        Kind::Inner | Kind::Right if second.ty == ty => second.clone(),
        _ => Value::new(Piece::Column(left.column).into(), ty, Shape::BareKey(left.column)),
    };
    Some(Field { value: Some(value), ..left.clone() })
}

impl Deparser<'_> {
    pub(crate) fn joins(&mut self, item: &ast::TableWithJoins) -> Option<Source> {
        let ast::TableWithJoins { relation, joins } = item;
        let mut left = self.source(relation)?;
        for ast::Join { relation, global, join_operator } in joins {
            require(!global)?;
            let before = self.scope().visible.clone();
            self.scope().visible.extend(&left.visible);
            let right = self.source(relation)?;
            left = self.join([left, right], join_operator)?;
            self.scope().visible = before;
        }
        Some(left)
    }

    fn join(&mut self, [left, right]: [Source; 2], operator: &JoinOperator) -> Option<Source> {
        let (kind, constraint) = kind_of(operator)?;
        let mut both = Source {
            text: Text::default(),
            visible: left.visible.clone(),
            relations: [&left.relations[..], &right.relations[..]].concat(),
            columns: [&left.columns[..], &right.columns[..]].concat(),
        };
        both.visible.extend(&right.visible);
        let condition = match constraint {
            JoinConstraint::None => Text::default(),
            JoinConstraint::On(tree) => {
                self.scope().visible = both.visible.clone();
                text![" ON ", self.expr_as(tree, pg::BOOL)?.text.enclosed_if(!self.style.is_pretty)]
            }
            JoinConstraint::Natural => {
                let names = left.visible.fields.iter().map(|field| field.name.clone());
                let shared = names.filter(|name| right.visible.has(name)).collect();
                self.using(&mut both, kind, [&left, &right], shared)?
            }
            JoinConstraint::Using(names) => {
                let names = names.iter().map(|name| only(parts(name).ok()?));
                self.using(&mut both, kind, [&left, &right], names.collect::<Option<_>>()?)?
            }
        };
        let words = match kind {
            Kind::Inner if condition.is_empty() => "CROSS JOIN ",
            Kind::Inner => "JOIN ",
            Kind::Left => "LEFT JOIN ",
            Kind::Right => "RIGHT JOIN ",
            Kind::Full => "FULL JOIN ",
        };
        let always = if condition.is_empty() && kind != Kind::Inner { " ON TRUE" } else { "" };
        let right = right.text.enclosed_if(self.style.is_pretty && right.relations.len() > 1);
        let text = text![left.text, Piece::Clause(5), words, right, condition, always];
        Some(Source { text: text.enclosed_if(!self.style.is_pretty), ..both })
    }

    /// Merges the columns of some names, moves them to the front, and writes the clause.
    fn using(
        &mut self,
        both: &mut Source,
        kind: Kind,
        sides: [&Source; 2],
        mut names: Vec<String>,
    ) -> Option<Text> {
        let alias = names.pop_if(|name| name.starts_with(USING_ALIAS));
        let mut keys = Vec::new();
        for name in &names {
            let pair =
                [field(&sides[0].visible.fields, name)?, field(&sides[1].visible.fields, name)?];
            let ids = pair.map(|field| field.column);
            self.names.equate(ids, name);
            both.columns.retain(|id| !ids.contains(id));
            both.visible.fields.retain(|field| field.name != *name);
            keys.push(merged(kind, pair)?);
        }
        let ids: Vec<ColumnId> = keys.iter().map(|key| key.column).collect();
        for relation in &both.relations {
            self.names.relations[*relation].keys_above.extend(&ids);
        }
        let list = Text::list(ids.iter().copied().map(Piece::Column));
        let mut text = list.enclosed_if(!ids.is_empty()).after(" USING ");
        if let Some(name) = alias.as_ref().and_then(|alias| alias.strip_prefix(USING_ALIAS)) {
            text.push(text![" AS ", self.catalog.quoted(name)]);
            both.visible.entries.push(Entry {
                name: name.to_owned(),
                fields: keys.clone(),
                row: None,
            });
        }
        both.columns.splice(..0, ids);
        both.visible.fields.splice(..0, keys);
        Some(text)
    }

    /// Makes one relation of a join with an alias.
    pub(crate) fn named_join(&mut self, join: Source, alias: &ast::TableAlias) -> Option<Source> {
        require(join.relations.len() > 1)?;
        let column = |id: &ColumnId| {
            let field = join.visible.fields.iter().find(|field| field.column == *id);
            TableColumn {
                name: self.names.column(*id).to_owned(),
                known_as: field.map(|field| field.name.clone()),
                ty: field.and_then(|field| Some(field.value.as_ref()?.ty.clone())),
            }
        };
        let columns = join.columns.iter().map(column).collect();
        let named =
            self.relation(join.text.enclosed_if(self.style.is_pretty), "", columns, Some(alias))?;
        for (id, origin) in named.columns.iter().zip(join.columns) {
            self.names.columns[*id].origin = Some(origin);
        }
        Some(named)
    }
}
