//! Rows as values. They are compared field by field, so that a NULL leaves open only what the other fields do not decide.

use std::collections::HashSet;

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, Operator};
use datafusion::sql::sqlparser::ast;
use expressions::functions::checkpoint;
use expressions::rules::text_casts::record_texts;
use model::sqlstate::{PROGRAM_LIMIT_EXCEEDED, UNDEFINED_COLUMN, WRONG_OBJECT_TYPE};
use sql::ast::{ROW_NUMBER, call};
use typing::{Detail, SqlType};
use values::error::{Error, Result};
use values::pg_type::TEXT;

use super::{balanced, bare, negated_if};
use crate::analyzer::{Analyzer, Nested};
use crate::catalog::Mention;
use crate::errors::{Located, refuse};
use crate::scope::Entry;
use crate::typed::Typed;

/// The columns that writes add to the rows which they query. They are no part of a whole row.
pub(super) const HIDDEN: [&str; 3] = [ROW_NUMBER, "?stored?", "?row?"];

/// The most rows of a list that a row is looked for in; each becomes a term of the condition.
const ROWS_MAX: usize = 10_000;

/// Returns the fields of `(a, b)` or `ROW(a, b)`.
pub(crate) fn row_operands(tree: &ast::Expr) -> Option<Vec<&ast::Expr>> {
    let fields = match bare(tree) {
        ast::Expr::Tuple(fields) => fields.iter().collect(),
        ast::Expr::Function(function) => call(function).filter(|(name, _)| name == "row")?.1,
        _ => return None,
    };
    Some(fields).filter(|fields: &Vec<_>| !fields.is_empty())
}

/// Returns whether the values of a type, or its elements, are records, which read as `(1,a)`.
pub(crate) fn has_records(ty: &SqlType) -> bool {
    ty.base == typing::RECORD && matches!(ty.element().form, DataType::Struct(_))
}

pub(super) fn is_row(tree: &ast::Expr) -> bool {
    row_operands(tree).is_some()
}

pub(crate) fn idents(name: &ast::ObjectName) -> Result<Vec<ast::Ident>> {
    let parts = name.0.iter().map(|part| part.as_ident().cloned());
    parts.collect::<Option<_>>().ok_or_else(|| Error::syntax("a name is expected"))
}

impl Analyzer<'_> {
    /// Analyzes the fields of a row. `t.*` stands for the columns of `t`.
    pub(super) fn row_fields(&mut self, trees: &[&ast::Expr]) -> Result<Vec<Typed>> {
        let mut fields = Vec::new();
        for tree in trees {
            match tree {
                ast::Expr::QualifiedWildcard(name, _token) => {
                    fields.extend(self.columns_of(name)?.into_iter().map(|(_, value)| value))
                }
                other => fields.push(self.expr(other)?),
            }
        }
        Ok(fields)
    }

    /// Returns the columns that `t.*` stands for.
    pub(crate) fn columns_of(&self, name: &ast::ObjectName) -> Result<Vec<(String, Typed)>> {
        let (up, entry) = self.required_entry(&idents(name)?)?;
        Ok(self.values_of(entry, up))
    }

    fn values_of(&self, entry: &Entry, up: usize) -> Vec<(String, Typed)> {
        let columns = entry.columns.iter().filter(|named| !HIDDEN.contains(&named.name.as_str()));
        let columns = columns.map(|named| self.mention(named, Mention::Wildcard));
        columns.map(|named| (named.name.clone(), self.reference(named, up))).collect()
    }

    pub(crate) fn row(&mut self, fields: Vec<Typed>) -> Result<Typed> {
        self.record(
            fields
                .into_iter()
                .enumerate()
                .map(|(at, field)| (format!("f{}", at + 1), field))
                .collect(),
        )
    }

    /// Makes a record of named fields.
    pub(crate) fn record(&mut self, fields: Vec<(String, Typed)>) -> Result<Typed> {
        refuse(&[(fields.is_empty(), "a row without fields")])?;
        let (mut arguments, mut types) = (Vec::new(), Vec::new());
        for (name, field) in fields {
            let is_text = field.ty.is_unknown() && field.ty.form.is_string();
            let field = if is_text { self.text_of(field)? } else { self.with_object_texts(field)? };
            types.push(field.ty.clone());
            arguments.extend([Typed::literal(name), field]);
        }
        let mut record = self.implementation("named_struct", arguments)?;
        record.ty.fields = Some(types.into());
        Ok(record)
    }

    pub(crate) fn whole_row_named(&mut self, name: &ast::ObjectName) -> Result<Typed> {
        self.whole_row(&idents(name)?)
    }

    /// Returns the row of an item of FROM. It is NULL where an outer join found none.
    pub(crate) fn whole_row(&mut self, name: &[ast::Ident]) -> Result<Typed> {
        let (up, entry) = self.required_entry(name)?;
        let table_path = entry.table_path.clone();
        let mut columns = self.values_of(entry, up);
        if entry.is_scalar {
            return Ok(columns.swap_remove(0).1);
        }
        let mark = entry.mark.as_ref().map(|mark| self.reference(mark, up));
        let known =
            columns.iter().map(|(_, value)| value).chain(&mark).filter(|_| entry.is_optional);
        let found = known.map(|value| value.expr.clone().is_not_null()).collect();
        let shown = entry
            .columns
            .iter()
            .zip(&entry.type_names)
            .filter(|(named, _)| !HIDDEN.contains(&named.name.as_str()));
        columns.iter_mut().zip(shown).for_each(|((name, _), (_, own))| name.clone_from(own));
        if entry.is_optional && entry.key.is_empty() {
            let name = entry.name().to_owned();
            self.marked.insert(name);
        }
        let mut row = self.record(columns)?;
        if !table_path.is_empty() {
            self.note_row_type(&row.ty, &table_path);
        }
        if let Some(found) = balanced(found, Expr::or) {
            row = super::records::only_if(found, row);
        }
        Ok(row)
    }

    /// Analyzes what a field is read of. There the row of a table has the aliases of its columns.
    pub(crate) fn before_field(&mut self, tree: &ast::Expr) -> Result<Typed> {
        let value = self.expr(tree)?;
        if let (ast::Expr::Identifier(name), Expr::ScalarFunction(_) | Expr::Case(_)) =
            (bare(tree), &value.expr)
            && let Some((up, entry)) = self.entry(std::slice::from_ref(name))?
            && !entry.type_names.is_empty()
        {
            return self.record(self.values_of(entry, up));
        }
        Ok(value)
    }

    /// `(record).name`.
    pub(crate) fn field(&mut self, record: Typed, name: &str) -> Result<Typed> {
        match &record.ty.form {
            DataType::Struct(fields) if fields.find(name).is_none() => Err(Error::new(
                UNDEFINED_COLUMN,
                format!("could not identify column \"{name}\" in record data type"),
            )),
            DataType::Struct(_) | DataType::Map(..) => {
                let known = record.ty.record_fields().filter(|_| record.ty.fields.is_some());
                let known = known.into_iter().flatten().find(|(own, _)| own == name);
                let field = self.implementation("get_field", vec![record, Typed::literal(name)])?;
                // Within a record, a `char(n)` has its blanks.
                Ok(known
                    .into_iter()
                    .fold(field, |field, (_, ty)| field.with_type(ty.with_detail(Detail::None))))
            }
            // A field of a document may be read so.
            DataType::Utf8 => {
                self.implementation("jsonb_extract_path", vec![record, Typed::literal(name)])
            }
            _ => {
                let message = format!(
                    "column notation .{name} applied to type {}, which is not a composite type",
                    record.ty.name()
                );
                Err(Error::new(WRONG_OBJECT_TYPE, message))
            }
        }
    }

    /// Returns the fields of a record with their names.
    pub(crate) fn named_fields(&mut self, record: &Typed) -> Result<Vec<(String, Typed)>> {
        let Some(fields) = record.ty.record_fields() else {
            return Err(Error::new(
                WRONG_OBJECT_TYPE,
                format!("type {} is not composite", record.ty.name()),
            ));
        };
        // The columns of a whole row may have the same name.
        if let Expr::ScalarFunction(call) = checkpoint::within(&record.expr)
            && call.name() == "named_struct"
        {
            let pairs = fields.into_iter().zip(call.args.iter().skip(1).step_by(2));
            return Ok(pairs
                .map(|((name, ty), value)| {
                    (name, Typed::new(value.clone(), ty.with_detail(Detail::None)))
                })
                .collect());
        }
        let names: HashSet<&String> = fields.iter().map(|(name, _)| name).collect();
        if names.len() < fields.len() {
            return Err(Error::unsupported(
                "reading a computed record whose fields have the same name",
            )
            .hint("give the columns aliases"));
        }
        let read = |name: &String| {
            let record = self.copy(record)?;
            Ok((name.clone(), self.field(record, name)?))
        };
        fields.iter().map(|(name, _)| name).map(read).collect()
    }

    pub(super) fn fields_of(&mut self, record: &Typed) -> Result<Vec<Typed>> {
        Ok(self.named_fields(record)?.into_iter().map(|(_, field)| field).collect())
    }

    /// Returns the text of a record, or an array of the texts of records.
    pub(crate) fn record_text(&self, records: Typed) -> Typed {
        let dimensions = records.ty.dimensions();
        let ty = (0..dimensions).fold(self.usual(TEXT), |item, _| item.array());
        Typed::new(record_texts(records.expr, &self.zone, dimensions as u64), ty)
    }

    pub(super) fn written_row(&mut self, tree: &ast::Expr) -> Result<Vec<Typed>> {
        self.row_fields(&row_operands(tree).unwrap_or_else(|| vec![tree]))
    }

    pub(super) fn compare_written_rows(
        &mut self,
        left: &ast::Expr,
        op: Operator,
        right: &ast::Expr,
    ) -> Result<Typed> {
        let compare = |own: &mut Self| {
            let (first, second) = (own.written_row(left)?, own.written_row(right)?);
            own.compare_rows(first, op, second).map(Typed::boolean).after(left)
        };
        match op {
            Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => {
                self.nested(Nested::RowComparisons, compare)
            }
            _ => compare(self),
        }
    }

    pub(super) fn compare_rows(
        &mut self,
        left: Vec<Typed>,
        op: Operator,
        right: Vec<Typed>,
    ) -> Result<Expr> {
        if left.len() != right.len() {
            return Err(Error::syntax("unequal number of entries in row expressions"));
        }
        let mut pairs = left.into_iter().zip(right);
        let no_fields = || Error::unsupported("a comparison of rows without fields");
        let strict = match op {
            Operator::Lt | Operator::LtEq => Operator::Lt,
            Operator::Gt | Operator::GtEq => Operator::Gt,
            _ => {
                let terms = pairs
                    .map(|(left, right)| self.compare(left, op, right))
                    .collect::<Result<_>>()?;
                let join = if matches!(op, Operator::Eq | Operator::IsNotDistinctFrom) {
                    Expr::and
                } else {
                    Expr::or
                };
                return balanced(terms, join).ok_or_else(no_fields);
            }
        };
        // From the last field on, which alone may be equal.
        let (left, right) = pairs.next_back().ok_or_else(no_fields)?;
        let mut decided = self.compare(left, op, right)?;
        for (left, right) in pairs.rev() {
            let copies = (self.copy(&left)?, self.copy(&right)?);
            let same = self.compare(copies.0, Operator::Eq, copies.1)?;
            decided = self.compare(left, strict, right)?.or(same.and(decided));
        }
        Ok(decided)
    }

    pub(super) fn row_in_list(
        &mut self,
        tree: &ast::Expr,
        list: &[ast::Expr],
        negated: bool,
    ) -> Result<Typed> {
        if list.len() > ROWS_MAX {
            let error =
                Error::new(PROGRAM_LIMIT_EXCEEDED, format!("a list has more than {ROWS_MAX} rows"));
            return Err(error.hint("join with VALUES, or with a table"));
        }
        let (row, mut terms) = (self.written_row(tree)?, Vec::new());
        for other in list {
            let copy = row.iter().map(|field| self.copy(field)).collect::<Result<_>>()?;
            let fields = self.written_row(other)?;
            terms.push(self.compare_rows(copy, Operator::Eq, fields).at(other)?);
        }
        Ok(negated_if(
            negated,
            balanced(terms, Expr::or).unwrap_or_else(|| Typed::literal(false).expr),
        ))
    }
}
