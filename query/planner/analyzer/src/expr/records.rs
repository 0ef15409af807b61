//! Records of a given type: the row type of a table, casts between records, and records that are read from JSON.

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::logical_expr::{Case, Expr};
use expressions::functions::record_input::RECORD_FIELDS;
use expressions::functions::{checkpoint, json};
use model::ordinary::OrdinaryColumn;
use typing::SqlType;
use values::error::{Error, Result};
use values::named::{TEXT, VALUE};

use crate::analyzer::Analyzer;
use crate::catalog::Relation;
use crate::errors::no_cast;
use crate::typed::Typed;

/// Returns the type of records with some fields.
pub(crate) fn record_type(fields: Vec<(String, SqlType)>) -> SqlType {
    let form = DataType::Struct(
        fields.iter().map(|(name, ty)| Field::new(name, ty.form.clone(), true)).collect(),
    );
    SqlType {
        fields: Some(fields.into_iter().map(|(_, ty)| ty).collect()),
        ..SqlType::of_form(form)
    }
}

/// Returns a value where a condition holds, and NULL elsewhere.
pub(crate) fn only_if(condition: Expr, value: Typed) -> Typed {
    Typed::new(
        Expr::Case(Case::new(None, vec![(Box::new(condition), Box::new(value.expr))], None)),
        value.ty,
    )
}

/// Returns whether a function fills a record, or a set of them, from JSON.
pub(crate) fn populates(name: &str) -> bool {
    matches!(
        name,
        "json_populate_record"
            | "jsonb_populate_record"
            | "json_populate_recordset"
            | "jsonb_populate_recordset"
    )
}

impl Analyzer<'_> {
    /// Returns the type of the rows of a table, if the session may read one of that name.
    pub(super) fn row_type(&mut self, path: &[String]) -> Option<SqlType> {
        let name: Vec<_> = path.iter().map(|part| sql::ast::quoted(part)).collect();
        let Relation::Table { rows, path, .. } = self.relation_for_types(&name).ok()? else {
            return None;
        };
        self.is_specific = true;
        let schema = rows.schema();
        let columns = schema
            .fields()
            .iter()
            .filter(|field| !super::rows::HIDDEN.contains(&field.name().as_str()));
        let ty = record_type(
            columns.map(|field| (field.name().clone(), SqlType::of_column(field))).collect(),
        );
        self.note_row_type(&ty, &path);
        Some(ty)
    }

    /// Casts a record or its text to a type whose columns restrict their values; `None` for any other cast.
    pub(super) fn cast_to_record(&mut self, value: &Typed, to: &SqlType) -> Result<Option<Typed>> {
        let columns = self.declared_fields(to);
        if columns.is_empty() || value.is_null() {
            return Ok(None);
        }
        let value = self.infer(value.clone(), to);
        if value.ty.is(typing::RECORD) {
            return self.convert_record(value, to, &columns).map(Some);
        }
        value.ty.form.is_string().then(|| self.record_input(value, to, &columns)).transpose()
    }

    /// Converts a record field by field. Arrow would match the fields by their names.
    pub(super) fn convert_record(
        &mut self,
        record: Typed,
        to: &SqlType,
        columns: &[OrdinaryColumn],
    ) -> Result<Typed> {
        let (own, wanted) = (self.fields_of(&record)?, to.record_fields().unwrap_or_default());
        if own.len() != wanted.len() {
            return Err(
                no_cast(&record.ty, to).detail("The records have different numbers of fields.")
            );
        }
        if record.is_null() {
            return Typed::null_of(to.clone());
        }
        if record.ty.form == to.form
            && columns.is_empty()
            && own
                .iter()
                .zip(&wanted)
                .all(|(field, (_, ty))| (field.ty.base, field.ty.detail) == (ty.base, ty.detail))
        {
            return Ok(record.with_type(to.clone()));
        }
        let mut fields = Vec::new();
        for (field, (name, ty)) in own.into_iter().zip(wanted) {
            let column = columns.get(fields.len());
            let value = self.as_field(field, &ty, column)?;
            fields.push((name, self.within_column(value, column)?));
        }
        // PostgreSQL, too, checks only those fields of `ROW(…)` that are read.
        let converted = self.record(fields)?.with_type(to.clone());
        let is_written = matches!(checkpoint::within(&record.expr),
            Expr::ScalarFunction(call) if call.name() == "named_struct");
        Ok(if is_written { converted } else { only_if(record.expr.is_not_null(), converted) })
    }

    /// Reads the text of a record.
    pub(super) fn record_input(
        &mut self,
        text: Typed,
        to: &SqlType,
        columns: &[OrdinaryColumn],
    ) -> Result<Typed> {
        let (wanted, mut fields) = (to.record_fields().unwrap_or_default(), Vec::new());
        let texts =
            self.implementation(RECORD_FIELDS, vec![text, Typed::literal(wanted.len() as i64)])?;
        for ((name, ty), at) in wanted.into_iter().zip(1_i64..) {
            let place = vec![self.copy(&texts)?, Typed::literal(at)];
            let column = columns.get(fields.len());
            let value =
                self.field_input(self.implementation("array_element", place)?, &ty, column)?;
            fields.push((name, self.within_column(value, column)?));
        }
        Ok(only_if(texts.expr.is_not_null(), self.checked_record(fields, to, columns)?))
    }

    /// Makes a record whose fields are all computed, and so checked, even if only one is read.
    fn checked_record(
        &mut self,
        fields: Vec<(String, Typed)>,
        ty: &SqlType,
        columns: &[OrdinaryColumn],
    ) -> Result<Typed> {
        let mut record = self.record(fields)?.with_type(ty.clone());
        if !columns.is_empty() {
            record.expr = checkpoint::around(record.expr);
        }
        Ok(record)
    }

    /// Returns records as a column of an answer. Those of `ROW(…)` have the type `record`, which drivers take apart, so
    /// they keep their values beside their texts.
    pub(crate) fn answered_records(&self, records: Typed) -> Result<Typed> {
        let is_plain = |(at, (name, ty)): (usize, &(String, SqlType))| {
            *name == format!("f{}", at + 1) && ty.base != typing::RECORD
        };
        let text = self.record_text(records.clone());
        // A volatile field must be computed once.
        if records.expr.is_volatile()
            || !records
                .ty
                .record_fields()
                .is_some_and(|fields| fields.iter().enumerate().all(is_plain))
        {
            return Ok(text);
        }
        let is_known = records.expr.clone().is_not_null();
        Ok(only_if(
            is_known,
            self.implementation(
                "named_struct",
                vec![Typed::literal(VALUE), records, Typed::literal(TEXT), text],
            )?,
        ))
    }

    /// Returns the fields of `json_populate_record` and its like. Those that the document lacks come from the record.
    pub(crate) fn populated_fields(
        &mut self,
        name: &str,
        arguments: &[Typed],
    ) -> Result<Vec<(String, Typed)>> {
        let [base, document] = arguments else {
            return Err(Error::unsupported(format!("{name} without a record and a document")));
        };
        let prefix = if name.starts_with("jsonb") { "jsonb" } else { "json" };
        let ty = self.usual(if prefix == "json" {
            values::pg_type::JSON
        } else {
            values::pg_type::JSONB
        });
        let mut document = self.convert(document.clone(), &ty)?;
        if name.ends_with("set") {
            document = self.function(&format!("{prefix}_array_elements"), vec![document])?;
        }
        let mut fields = self.named_fields(base)?;
        let columns = self.declared_fields(&base.ty);
        for (at, ((name, field), (_, declared))) in
            fields.iter_mut().zip(base.ty.record_fields().unwrap_or_default()).enumerate()
        {
            let reader = match &field.ty {
                ty if ty.base == typing::RECORD => {
                    return Err(Error::unsupported(
                        "a record within a record that is read from JSON",
                    ));
                }
                ty if ty.is_json() => json::RECORD_JSON,
                ty if ty.is_array() => json::RECORD_ARRAY,
                _ => json::RECORD_TEXT,
            };
            let place = vec![self.copy(&document)?, Typed::literal(name.as_str())];
            let read = self.field_input(
                self.implementation(reader, place.clone())?,
                &declared,
                columns.get(at),
            )?;
            let read = self.padded(read)?.expr;
            field.expr = if base.is_null() {
                read
            } else {
                // The second test fails for a document that is no object.
                let is_given =
                    self.implementation(json::HAS, place)?.expr.or(read.clone().is_not_null());
                Expr::Case(Case::new(
                    None,
                    vec![(Box::new(is_given), Box::new(read))],
                    Some(Box::new(field.expr.clone())),
                ))
            };
            if columns.get(at).is_some_and(|column| column.domain.is_some()) {
                let has_row = self
                    .copy(base)?
                    .expr
                    .is_not_null()
                    .or(self.copy(&document)?.expr.is_not_null());
                *field = only_if(has_row, self.within_column(field.clone(), columns.get(at))?);
            }
        }
        Ok(fields)
    }

    pub(crate) fn populated_record(
        &mut self,
        name: &str,
        [base, document]: [&Typed; 2],
    ) -> Result<Typed> {
        let fields = self.populated_fields(name, &[base.clone(), document.clone()])?;
        let record = self.checked_record(fields, &base.ty, &self.declared_fields(&base.ty))?;
        let is_given = base.expr.clone().is_not_null().or(document.expr.clone().is_not_null());
        Ok(if name.ends_with("set") || document.text().is_some() {
            record
        } else {
            only_if(is_given, record)
        })
    }
}
