//! Gives variables their types, and replaces wildcards and regular expressions by fields and tags.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::check::Query;
use super::functions::Function;
use super::points::zero;
use super::read::Table;
use crate::error::{Error, Result, invalid};
use crate::expression::{Call, DataType, Expr, Variable, Wildcard};
use crate::operators::apply;
use crate::statement::Field;

/// The number of fields of a statement and its subqueries once its wildcards are expanded.
const FIELDS_MAX: usize = 10_000;
/// The text of a field that a wildcard or pattern makes many of.
const REPEATED_BYTES_MAX: usize = 16 << 10;

/// The names that the sources of a query have.
#[derive(Default)]
struct Names {
    fields: BTreeMap<String, DataType>,
    tags: BTreeSet<String>,
    /// The tags and fields that `top` and `bottom` of subqueries add, which wildcards leave out.
    ranked: BTreeMap<String, DataType>,
}

/// `count` is the number of fields that were expanded so far.
pub(super) fn expand(query: &mut Query<'_>, tables: &[Table], count: &mut usize) -> Result<()> {
    query.subqueries.iter_mut().try_for_each(|subquery| expand(subquery, tables, count))?;
    let names = Names::of(query, tables);
    let fields = query.fields.iter_mut().map(|field| &mut field.expr);
    for expr in fields.chain(&mut query.condition) {
        expr.walk_mut(&mut |expr| {
            if let Expr::Variable(variable) = expr {
                variable.data_type = names.type_of(variable);
            }
        });
    }
    let columns = names.columns(&query.dimensions);
    let longest_name = columns.iter().map(|column| column.name.len()).max().unwrap_or(0);
    let mut fields = Vec::new();
    for field in std::mem::take(&mut query.fields) {
        let repeats = field.expr.contains(|one| matches!(one, Expr::Wildcard(_) | Expr::Regex(_)));
        let own_bytes = || field.alias.len() + field.expr.to_string().len();
        if repeats && longest_name + own_bytes() > REPEATED_BYTES_MAX {
            let message = format!("a wildcard repeats more than {REPEATED_BYTES_MAX} bytes");
            return Err(Error::Limit(message));
        }
        fields.extend(expand_field(field, &columns)?);
        if *count + fields.len() > FIELDS_MAX {
            return Err(Error::Limit(format!("query selects more than {FIELDS_MAX} fields")));
        }
    }
    *count += fields.len().max(1);
    query.fields = fields;
    let mut tags = BTreeSet::new();
    for dimension in &query.dimensions {
        match dimension {
            Expr::Variable(variable) => tags.extend([&variable.name]),
            Expr::Regex(pattern) => {
                tags.extend(names.tags.iter().filter(|tag| pattern.is_match(tag)))
            }
            _ => tags.extend(&names.tags),
        }
    }
    query.dimensions = tags.into_iter().map(|tag| Expr::variable(tag)).collect();
    Ok(())
}

impl Query<'_> {
    /// Returns the tags that GROUP BY names.
    pub(super) fn tags(&self) -> impl Iterator<Item = &String> {
        self.dimensions.iter().filter_map(|dimension| match dimension {
            Expr::Variable(variable) => Some(&variable.name),
            _ => None,
        })
    }

    /// Returns the fields, each `top` or `bottom` followed by its tags.
    pub(super) fn columns(&self) -> Vec<Field> {
        let with_tags = |field: &Field| {
            let tags = ranked_tags(&field.expr).iter();
            let tags = tags.map(|tag| Field { expr: tag.clone(), alias: String::new() });
            std::iter::once(field.clone()).chain(tags).collect::<Vec<_>>()
        };
        self.fields.iter().flat_map(with_tags).collect()
    }
}

/// Returns the middle arguments of `top(field, tag, …, count)` or `bottom`.
pub(super) fn ranked_tags(expr: &Expr) -> &[Expr] {
    match expr {
        Expr::Call(Call { name, arguments }) if name == "top" || name == "bottom" => {
            &arguments[1..arguments.len() - 1]
        }
        _ => &[],
    }
}

/// Returns the names of columns. Aliases stay as they are; other repeated names are numbered.
pub(super) fn column_names(columns: &[Field]) -> Vec<String> {
    let aliases = columns.iter().filter(|column| !column.alias.is_empty());
    let mut next_numbers: HashMap<_, _> = aliases.map(|column| (column.alias.clone(), 1)).collect();
    let name = |column: &Field| {
        let base = column.name();
        let mut name = base.clone();
        while column.alias.is_empty() && next_numbers.contains_key(&name) {
            let number = next_numbers.entry(base.clone()).or_insert(1);
            name = format!("{base}_{number}");
            *number += 1;
        }
        next_numbers.entry(name.clone()).or_insert(1);
        name
    };
    columns.iter().map(name).collect()
}

/// Returns the type of an expression whose variables have theirs.
///
/// As in InfluxDB, a quotient of integers and a mathematical function of an integer count as
/// integers, so an outer query truncates them.
pub(super) fn type_of(expr: &Expr) -> Result<DataType> {
    match expr {
        Expr::Variable(variable) => Ok(variable.data_type),
        Expr::Paren(inner) => type_of(inner),
        Expr::Call(call) => {
            let types = call.arguments.iter().map(type_of).collect::<Result<Vec<_>>>()?;
            let first = types.first().copied().unwrap_or(DataType::Unknown);
            Ok(Function::of(call).map_or(first, |function| function.result_type(first)))
        }
        Expr::Binary(left, operator, right) => {
            let fail = |message: String| invalid(format!("type error: {expr}: {message}"));
            let symbol = operator.symbol();
            let (signed, unsigned) = match (type_of(left)?, type_of(right)?) {
                (DataType::Unknown, known) | (known, DataType::Unknown) => return Ok(known),
                (DataType::Integer, DataType::Unsigned) => (left, right),
                (DataType::Unsigned, DataType::Integer) => (right, left),
                (left, right) => {
                    return match apply(&zero(left), *operator, &zero(right)).data_type() {
                        DataType::Unknown => fail(format!(
                            "incompatible types: {} and {}",
                            left.name(),
                            right.name()
                        )),
                        known => Ok(known),
                    };
                }
            };
            match (signed.is_literal(), unsigned.is_literal()) {
                (_, true) => {
                    fail(format!("cannot use {symbol} with an integer and unsigned literal"))
                }
                (false, _) => fail(format!(
                    "cannot use {symbol} between an integer and unsigned, an explicit cast is required"
                )),
                (true, _) => Ok(DataType::Unsigned),
            }
        }
        other => Ok(other.constant().unwrap_or_default().data_type()),
    }
}

impl Names {
    fn of(query: &Query<'_>, tables: &[Table]) -> Self {
        fn add(known: &mut BTreeMap<String, DataType>, name: String, data_type: DataType) {
            let known = known.entry(name).or_insert(data_type);
            *known = data_type.min(*known);
        }
        let mut names = Self::default();
        let is_source =
            |table: &&Table| query.measurements.iter().any(|one| table.is_named_by(one));
        for table in tables.iter().filter(is_source) {
            names.tags.extend(table.tags.iter().cloned());
            for (name, data_type) in &table.fields {
                add(&mut names.fields, name.clone(), *data_type);
            }
        }
        for subquery in &query.subqueries {
            names.tags.extend(subquery.tags().cloned());
            for field in &subquery.fields {
                add(
                    &mut names.fields,
                    field.name(),
                    type_of(&field.expr).unwrap_or(DataType::Unknown),
                );
                for tag in ranked_tags(&field.expr) {
                    if let Expr::Variable(tag) = tag {
                        add(&mut names.ranked, tag.name.clone(), tag.data_type);
                    }
                }
            }
        }
        names
    }

    fn type_of(&self, variable: &Variable) -> DataType {
        let name = &variable.name;
        let tag = if self.tags.contains(name) { DataType::Tag } else { DataType::Unknown };
        let known = self.fields.get(name).into_iter().chain(self.ranked.get(name));
        match (variable.data_type, known.copied().fold(tag, DataType::min)) {
            (DataType::Field, DataType::Tag) => DataType::Field,
            (DataType::Field | DataType::Unknown, found) => found,
            (stated, _) => stated,
        }
    }

    /// Returns what `*` stands for: the fields, and the tags that the query does not group by.
    fn columns(&self, dimensions: &[Expr]) -> Vec<Variable> {
        let is_grouped = |tag: &str| {
            dimensions.iter().any(|dimension| match dimension {
                Expr::Variable(variable) => variable.name == tag,
                _ => true,
            })
        };
        let tags = self.tags.iter().filter(|tag| !self.fields.is_empty() && !is_grouped(tag));
        let all = self.fields.iter().chain(tags.map(|tag| (tag, &DataType::Tag)));
        let mut columns: Vec<_> = all
            .map(|(name, data_type)| Variable { name: name.clone(), data_type: *data_type })
            .collect();
        columns.sort();
        columns
    }
}

fn expand_field(field: Field, columns: &[Variable]) -> Result<Vec<Field>> {
    let plain =
        |column: &Variable| Field { expr: Expr::Variable(column.clone()), alias: String::new() };
    match &field.expr {
        pattern @ (Expr::Wildcard(_) | Expr::Regex(_)) => {
            Ok(columns.iter().filter(|column| selects(pattern, column)).map(plain).collect())
        }
        Expr::Call(call) => expand_call(&field, call, columns),
        other if other.contains(|expr| matches!(expr, Expr::Wildcard(_))) => {
            invalid(format!("unsupported expression with wildcard: {other}"))
        }
        other if other.contains(|expr| matches!(expr, Expr::Regex(_))) => {
            invalid(format!("unsupported expression with regex field: {other}"))
        }
        _ => Ok(vec![field]),
    }
}

fn expand_call(field: &Field, mut call: &Call, columns: &[Variable]) -> Result<Vec<Field>> {
    while let Some(Expr::Call(inner)) = call.arguments.first() {
        call = inner;
    }
    let pattern = match call.arguments.first() {
        Some(Expr::Wildcard(Wildcard::Tags)) => {
            return invalid(format!("unable to use tag wildcard in {}()", call.name));
        }
        Some(pattern @ (Expr::Wildcard(_) | Expr::Regex(_))) => pattern,
        _ => return Ok(vec![field.clone()]),
    };
    let function = Function::of(call).ok();
    let fits = |column: &&Variable| {
        let data_type = column.data_type;
        let accepted =
            function.as_ref().map_or(data_type.is_number(), |one| one.accepts(data_type));
        accepted && data_type <= DataType::Boolean && selects(pattern, column)
    };
    let applied = |column: &Variable| {
        let mut expr = field.expr.clone();
        expr.walk_mut(&mut |expr| {
            if expr == pattern {
                *expr = Expr::Variable(column.clone());
            }
        });
        Field { expr, alias: format!("{}_{}", field.name(), column.name) }
    };
    Ok(columns.iter().filter(fits).map(applied).collect())
}

fn selects(pattern: &Expr, column: &Variable) -> bool {
    match pattern {
        Expr::Wildcard(Wildcard::Fields) => column.data_type != DataType::Tag,
        Expr::Wildcard(Wildcard::Tags) => column.data_type == DataType::Tag,
        Expr::Regex(pattern) => pattern.is_match(&column.name),
        _ => true,
    }
}
