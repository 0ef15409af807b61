//! Functions and aggregates that make JSON of values. A value that is JSON itself is marked, so that it is nested and
//! not quoted.

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::logical_expr::Expr;
use expressions::functions::json;
use expressions::functions::keys::{ByKey, document_form};
use typing::SqlType;
use values::bytes::ByteaOutput;
use values::error::Result;
use values::interval_style::IntervalStyle;
use values::pg_type as pg;

use super::Clauses;
use super::implementations::unfit;
use crate::analyzer::Analyzer;
use crate::expr::records::record_type;
use crate::query::order::SortKey;
use crate::typed::Typed;

const MAKERS: [&str; 8] = [
    "array_to_json",
    "json_build_array",
    "json_build_object",
    "jsonb_build_array",
    "jsonb_build_object",
    "row_to_json",
    "to_json",
    "to_jsonb",
];

/// An aggregate, how many arguments it has, and the function that makes its document of their arrays.
pub(super) const AGGREGATES: [(&str, usize, &str); 4] = [
    ("json_agg", 1, json::OF_VALUES),
    ("jsonb_agg", 1, json::BINARY_OF_VALUES),
    ("json_object_agg", 2, json::OF_PAIRS),
    ("jsonb_object_agg", 2, json::BINARY_OF_PAIRS),
];

impl Analyzer<'_> {
    /// Adds to the arguments of a function of a JSON path what it needs of the session.
    pub(crate) fn add_path_options(&self, name: &str, arguments: &mut Vec<Typed>) -> Result<()> {
        if !(2..=4).contains(&arguments.len()) {
            return Err(unfit(name));
        }
        let zone = name.ends_with("_tz").then(|| Typed::literal(self.zone.name()));
        let usual =
            [Typed::literal("{}"), Typed::literal(false), Typed::literal(values::regex::STRICT)];
        arguments.extend(usual.into_iter().skip(arguments.len() - 2).chain(zone));
        Ok(())
    }

    /// Marks the documents among the arguments of a function that makes JSON.
    pub(super) fn with_documents(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
    ) -> Result<Vec<Typed>> {
        if !MAKERS.contains(&name) {
            return Ok(arguments);
        }
        let prepare = |(at, argument): (usize, Typed)| match name.ends_with("_object")
            && at.is_multiple_of(2)
        {
            true => self.as_document_key(argument),
            false => self.as_document_value(argument),
        };
        arguments.into_iter().enumerate().map(prepare).collect()
    }

    /// As a key, a boolean or a timestamp is spelled as it is as a value.
    fn as_document_key(&mut self, key: Typed) -> Result<Typed> {
        match key.ty.oid() {
            pg::BOOL | pg::TIMESTAMP | pg::TIMESTAMPTZ => {
                self.expand("btrim(to_json($1)::text, '\"')::text", vec![key])
            }
            _ => self.as_document_value(key),
        }
    }

    pub(super) fn as_document_value(&mut self, value: Typed) -> Result<Typed> {
        if value.ty.is_json() {
            return self.implementation(json::AS_VALUE, vec![value]);
        }
        let mut value = self.with_object_texts(value)?;
        let text = self.usual(pg::TEXT);
        if self.zone.interval_style() != IntervalStyle::Postgres
            && let Some(styled) = replaced(&value.ty.element(), &[pg::INTERVAL], &text)
        {
            value = self.each_element(value, &|own, one| own.convert(one, &styled))?;
        }
        if self.zone.bytea_output() != ByteaOutput::Hex
            && let Some(styled) = replaced(&value.ty.element(), &[pg::BYTEA], &text)
        {
            value = self.each_element(value, &|own, one| own.convert(one, &styled))?;
        }
        if let Some(nested) = replaced(&value.ty.element(), &[pg::HSTORE], &self.usual(pg::JSON)) {
            value = self.each_element(value, &|own, one| own.convert(one, &nested))?;
        }
        let marked =
            replaced(&value.ty, &[pg::JSON, pg::JSONB], &SqlType::of_form(document_form()));
        let mut marked = marked.unwrap_or_else(|| value.ty.clone());
        marked.form = with_own_names(&marked.form);
        if marked.form != value.ty.form {
            let like = Typed::null_of(marked)?;
            return Ok(Typed::new(ByKey::Documents.call(vec![value.expr, like.expr]), like.ty));
        }
        let Some(item) = value.ty.item().filter(SqlType::is_json) else { return Ok(value) };
        if let Some(items) = Self::items(&value) {
            let marked = items
                .into_iter()
                .map(|item| self.as_document_value(item))
                .collect::<Result<_>>()?;
            return self.array(marked);
        }
        match value.expr {
            Expr::AggregateFunction(mut call)
                if call.func.name() == "array_agg" && !call.params.distinct =>
            {
                let marked =
                    self.as_document_value(Typed::new(call.params.args.remove(0), item))?;
                call.params.args.push(marked.expr);
                Ok(Typed::new(Expr::AggregateFunction(call), marked.ty.array()))
            }
            other => Ok(Typed::new(other, value.ty)),
        }
    }

    /// Makes a document of the arrays of an aggregate's arguments.
    pub(super) fn document_aggregate(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
        clauses: &Clauses,
    ) -> Result<Typed> {
        // The last value of a key stays, so DISTINCT only sorts the pairs.
        if name == "jsonb_object_agg" && clauses.is_distinct {
            let keys = arguments.iter().cloned().map(|value| SortKey {
                value,
                is_ascending: true,
                has_nulls_first: false,
            });
            let order = clauses.order.iter().cloned().chain(keys).collect();
            return self.document_aggregate(
                name,
                arguments,
                &Clauses { is_distinct: false, order, ..clauses.clone() },
            );
        }
        let found = AGGREGATES.iter().find(|known| (known.0, known.1) == (name, arguments.len()));
        // Keys and values would be sorted apart from each other.
        let (.., document) = found
            .filter(|_| !clauses.is_distinct || arguments.len() == 1)
            .ok_or_else(|| unfit(name))?;
        let mut arrays = Vec::new();
        for argument in arguments {
            if clauses.is_distinct {
                let all = self.aggregate("array_agg", vec![argument], clauses)?;
                arrays.push(self.as_document_value(all)?);
                continue;
            }
            let is_key = arrays.is_empty() && name.ends_with("_object_agg");
            let marked = if is_key {
                self.as_document_key(argument)?
            } else {
                self.as_document_value(argument)?
            };
            arrays.push(self.aggregate("array_agg", vec![marked], clauses)?);
        }
        self.implementation(document, arrays)
    }
}

/// Returns a type that has `by` in the place of some others, also within arrays and records; `None` if it has none.
fn replaced(ty: &SqlType, others: &[i32], by: &SqlType) -> Option<SqlType> {
    if let Some(item) = ty.item() {
        return replaced(&item, others, by).map(SqlType::array);
    }
    if others.contains(&ty.base) {
        return Some(by.clone());
    }
    let (mut fields, mut has_any) = (ty.record_fields()?, false);
    for (_, field) in &mut fields {
        if let Some(marked) = replaced(field, others, by) {
            (*field, has_any) = (marked, true);
        }
    }
    has_any.then(|| record_type(fields))
}

/// Marks the fields that are called `c0`, which would be taken for the unnamed first one of `struct(…)`.
fn with_own_names(form: &DataType) -> DataType {
    let marked = |field: &Field| {
        let mut field = field.clone().with_data_type(with_own_names(field.data_type()));
        if field.name() == "c0" {
            field.metadata_mut().insert(json::OWN_NAME.to_owned(), String::new());
        }
        field
    };
    match form {
        DataType::List(item) => DataType::List(marked(item).into()),
        DataType::Struct(fields) => {
            DataType::Struct(fields.iter().map(|one| marked(one)).collect())
        }
        other => other.clone(),
    }
}
