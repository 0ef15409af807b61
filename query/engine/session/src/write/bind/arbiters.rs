//! Finds the unique indexes that the target of ON CONFLICT names.

use datafusion::sql::sqlparser::ast::{self, Expr};
use model::ordinary::{Index, IndexKey};
use sql::ast::quoted;
use sql::parser::fold;
use sql::parser::insert::inference;
use sql::visit::change_expressions;
use sql::written::read_expression;
use values::error::{Error, Result};
use writer::Table;
use writer::series::is_key;

use super::assignments::column_name;
use crate::state::Session;

/// Returns the indexes of a target. A statement that is only described has no session, and may get none.
pub(super) fn arbiters<'a>(
    table: &Table<'a>,
    target: &ast::ConflictTarget,
    updates: bool,
    session: Option<&Session>,
) -> Result<Vec<&'a Index>> {
    let (keys, predicate) = match target {
        ast::ConflictTarget::Columns(names) => {
            if let Some(only) = only_key(table, names) {
                return Ok(vec![only]);
            }
            (names.iter().cloned().map(Expr::Identifier).collect(), None)
        }
        ast::ConflictTarget::OnConstraint(name) => match inference(name)? {
            Some(inferred) => inferred,
            None => return Ok(vec![constraint(table, &column_name(table, name)?)?]),
        },
    };
    let (wanted, all) = ((keys.as_slice(), predicate.as_ref()), table.unique_indexes().collect());
    let (mut found, mut others) = partition(table, all, wanted, &normalized)?;
    let is_computed = |index: &Index| {
        index.predicate.is_some()
            || index.keys.iter().any(|key| matches!(key, IndexKey::Expression(_)))
    };
    // DO UPDATE finds all conflicts before it frees a key, so a further index could make it fail where 0.2.0 does not.
    others.retain(|index| found.is_empty() || (!updates && is_computed(index)));
    if !others.is_empty() && matches!(target, ast::ConflictTarget::OnConstraint(_)) {
        // An index from a dump has the implicit casts written out.
        let Some(session) = session else { return Ok(found) };
        let spell = |one: Expr| {
            normalized(
                session
                    .names()
                    .canonical(table.schema.id, &unqualified(one.clone()))
                    .unwrap_or(one),
            )
        };
        found.extend(partition(table, others, wanted, &spell)?.0);
    }
    if found.is_empty() {
        let message =
            "there is no unique or exclusion constraint matching the ON CONFLICT specification";
        let error = Error::new("42P10", message);
        let key = table.schema.columns.iter().filter(|column| is_key(column));
        let key: Vec<_> = key.map(|column| column.name.as_str()).collect();
        return Err(match (table.schema.is_plain_series(), table.schema.keyless) {
            (true, true) => error.hint("the table has no key"),
            (true, false) => error.hint(format!("it is ({})", key.join(", "))),
            (false, _) => error,
        });
    }
    Ok(found)
}

/// Returns the table's only unique index, if it has just these columns. That needs no syntax trees.
fn only_key<'a>(table: &Table<'a>, names: &[ast::Ident]) -> Option<&'a Index> {
    let mut indexes = table.unique_indexes();
    let index = indexes.next().filter(|one| one.predicate.is_none() && indexes.next().is_none())?;
    let is_named = |(key, name): (&IndexKey, &ast::Ident)| {
        let column = table.definition.column(&fold(name));
        matches!((key, column), (IndexKey::Column(id, _), Some((_, named))) if *id == named.id)
    };
    (index.keys.len() == names.len() && index.keys.iter().zip(names).all(is_named)).then_some(index)
}

fn constraint<'a>(table: &Table<'a>, name: &str) -> Result<&'a Index> {
    let definition = table.definition;
    let mut constraints = definition.indexes.iter().filter(|index| index.kind.is_constraint());
    constraints.find(|index| index.name == name).ok_or_else(|| {
        let checks = definition.checks.iter().map(|check| &check.name);
        if checks
            .chain(definition.foreign_keys.iter().map(|key| &key.name))
            .any(|other| other == name)
        {
            return Error::new("42809", "constraint in ON CONFLICT clause has no associated index");
        }
        Error::new(
            "42704",
            format!("constraint \"{name}\" for table \"{}\" does not exist", table.name()),
        )
    })
}

/// Returns the indexes with these keys, in any order, whose condition the predicate repeats; and the others.
fn partition<'a>(
    table: &Table<'_>,
    indexes: Vec<&'a Index>,
    (keys, predicate): (&[Expr], Option<&Expr>),
    spell: &dyn Fn(Expr) -> Expr,
) -> Result<(Vec<&'a Index>, Vec<&'a Index>)> {
    let keys: Vec<Expr> = keys.iter().cloned().map(spell).collect();
    for key in &keys {
        if let Expr::Identifier(name) = key
            && table.definition.column(&name.value).is_none()
        {
            return Err(Error::new("42703", format!("column \"{}\" does not exist", name.value)));
        }
    }
    // A term may have no spelling, or become two as BETWEEN does.
    let terms = |condition: Option<Expr>| -> Vec<Expr> {
        condition.into_iter().flat_map(conjuncts).map(spell).flat_map(conjuncts).collect()
    };
    let is_within = |these: &[Expr], those: &[Expr]| these.iter().all(|one| those.contains(one));
    let (said, mut found, mut others) = (terms(predicate.cloned()), Vec::new(), Vec::new());
    for index in indexes {
        let own = index.keys.iter().map(|key| match key {
            IndexKey::Column(id, _) => {
                Ok(Expr::Identifier(quoted(table.columns.field(table.position(*id)?).name())))
            }
            IndexKey::Expression(text) => read_expression(text).map(spell),
        });
        let own = own.collect::<Result<Vec<_>>>()?;
        let needed = index.predicate.as_deref().map(read_expression).transpose()?;
        if is_within(&own, &keys) && is_within(&keys, &own) && is_within(&terms(needed), &said) {
            found.push(index);
        } else {
            others.push(index);
        }
    }
    Ok((found, others))
}

fn conjuncts(condition: Expr) -> Vec<Expr> {
    match condition {
        Expr::BinaryOp { left, op: ast::BinaryOperator::And, right } => {
            [conjuncts(*left), conjuncts(*right)].concat()
        }
        Expr::Nested(inner) => conjuncts(*inner),
        other => vec![other],
    }
}

/// Removes what two spellings of an expression may differ in: parentheses, quotes, table names, casts to text.
fn normalized(expression: Expr) -> Expr {
    if let Expr::Identifier(name) = &expression {
        return Expr::Identifier(quoted(&fold(name)));
    }
    changed(unqualified(expression), |part| match part {
        Expr::Nested(inner) | Expr::Cast { expr: inner, data_type: ast::DataType::Text, .. } => {
            *part = inner.as_ref().clone();
        }
        Expr::Identifier(name) => *name = quoted(&fold(name)),
        Expr::Function(function) => {
            function.name = vec![ast::Ident::new(function.name.to_string().to_lowercase())].into();
        }
        _ => {}
    })
}

fn unqualified(expression: Expr) -> Expr {
    changed(expression, |part| {
        if let Expr::CompoundIdentifier(names) = part
            && let Some(column) = names.pop()
        {
            *part = Expr::Identifier(column);
        }
    })
}

fn changed(mut expression: Expr, mut call: fn(&mut Expr)) -> Expr {
    change_expressions(&mut expression, &mut call);
    expression
}
