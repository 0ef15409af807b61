//! Domains and composite types.
//!
//! A value of a domain has its base type once it is checked. One of a composite type is a record,
//! which a table holds as its text.

use std::sync::Arc;

use datafusion::arrow::datatypes::Field;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, try_cast};
use datafusion::sql::sqlparser::ast;
use expressions::functions::record_input::{DOMAIN_CHECK, REWRITE_VALUE, is_domain_mark};
use expressions::walk::Walk;
use model::ordinary::{ColumnType, OrdinaryColumn};
use model::user_type::UserType;
use sql::ast::{array_type, element_type};
use sql::marks::{read_stored, unmarked};
use sql::parser::fold;
use sql::statement::routines::read_type;
use typing::SqlType;
use values::column_types::{self, composite_of};
use values::error::{Error, Result};
use values::pg_type::{TEXT, TIMESTAMPTZ};
use values::wire_type::row_type;

use super::balanced;
use super::conversions::with_elements;
use super::records::{only_if, record_type};
use crate::analyzer::{Analyzer, Context, Nested};
use crate::catalog::Resolved;
use crate::scope::{Clause, Level, Named};
use crate::typed::{Origin, Typed};

impl Analyzer<'_> {
    /// Returns the type of the values of an enum or a composite type.
    pub(super) fn of_user_type(&self, own: &UserType) -> Result<SqlType> {
        if own.domain().is_some() {
            return Err(Error::unsupported(format!("domain {} at this place", own.name))
                .hint("use its base type"));
        }
        let Some(fields) = own.fields() else {
            return Ok(SqlType::of_enum(&values::enums::definition(own)));
        };
        let field = |one: &OrdinaryColumn| {
            let domain = one.domain.clone().map(Arc::from);
            Ok((one.name.clone(), SqlType { domain, ..self.field_type(&one.column_type)? }))
        };
        let ty = record_type(fields.iter().map(field).collect::<Result<_>>()?);
        self.declared_fields.borrow_mut().add(&ty, fields);
        let mut known = self.composites.borrow_mut();
        if known.iter().all(|(other, _)| other != own) {
            known.push((own.clone(), ty.clone()));
        }
        Ok(ty)
    }

    /// Returns the composite type of some records or their arrays. Records have no name: of the
    /// statement's types with the same fields, the first one counts.
    pub(crate) fn composite_of(&self, ty: &SqlType) -> Option<UserType> {
        let is_same =
            |other: &SqlType| other.fields == ty.fields && other.form == ty.element().form;
        let known = self.composites.borrow();
        known.iter().find(|(_, other)| is_same(other)).map(|(own, _)| own.clone())
    }

    /// Returns the field of an answer's column that has the texts of a composite type, so that a table which is made
    /// of it has that type.
    pub(crate) fn composite_field(&self, name: &str, ty: &SqlType) -> Option<Field> {
        let own = self.composite_of(ty)?;
        let element = ColumnType::Enum(Box::new(own.clone()));
        Some(column_types::field(&OrdinaryColumn {
            name: name.to_owned(),
            column_type: element.with_dimensions(ty.dimensions()),
            second_digits: None,
            ..own.fields()?.first()?.clone()
        }))
    }

    fn field_type(&self, stored: &ColumnType) -> Result<SqlType> {
        Ok(match stored {
            ColumnType::Array(element) => self.field_type(element)?.array(),
            ColumnType::Enum(own) => self.of_user_type(own)?,
            ColumnType::TimestampTz => self.usual(TIMESTAMPTZ),
            ColumnType::WideTimestampTz => {
                SqlType::of_form(values::moment::wide_form(&self.usual(TIMESTAMPTZ).form))
            }
            other => SqlType::of_stored(other),
        })
    }

    /// Finds the users' type that is written.
    pub(crate) fn user_type_named(&self, written: &ast::DataType) -> Option<UserType> {
        let ast::DataType::Custom(name, arguments) = written else { return None };
        self.catalog.user_type(&sql::ast::parts(name).ok()?).filter(|_| arguments.is_empty())
    }

    /// Finds the domain that is written, alone or as the element of an array, with its schema if
    /// that is written too.
    pub(crate) fn domain_named(&self, written: &ast::DataType) -> Option<UserType> {
        let name = match written {
            ast::DataType::Array(of) => return self.domain_named(element_type(of)?),
            ast::DataType::Custom(name, _) => sql::ast::parts(name).ok()?,
            _ => return None,
        };
        let domain = self.user_type_named(written).filter(|own| own.domain().is_some())?;
        Some(UserType { database: name.into_iter().rev().nth(1), ..domain })
    }

    /// Reports a quoted literal of the statement that is read as an enum or a composite type.
    pub(super) fn report_literal(&self, value: &Typed, ty: &SqlType) {
        let Origin::Quoted(Some(start)) = value.origin else { return };
        let composite = ty.fields.as_ref().and_then(|_| self.composite_of(ty));
        let name = composite.as_ref().map(|own| own.name.as_str());
        if let Some(definition) = ty.labels.as_deref().or(name) {
            // A template may be the first to read it, so the present place does not count.
            self.catalog.report(&Resolved::Literal { start, definition, is_array: ty.is_array() });
        }
    }

    /// Analyzes `(record).name`, and reports the field of a composite type.
    pub(super) fn written_field(&mut self, record: Typed, name: &ast::Ident) -> Result<Typed> {
        if let Some(own) = self.composite_of(&record.ty) {
            self.report(&Resolved::Field { name, type_name: &own.name });
        }
        self.field(record, &fold(name))
    }

    /// Analyzes a call of [`REWRITE_VALUE`]. It takes the stored texts of a column, which its type may refuse.
    pub(crate) fn rewritten_value(
        &mut self,
        column: &ast::Expr,
        change: &ast::Expr,
    ) -> Result<Typed> {
        let records = std::mem::take(&mut self.stored_records);
        let stored = self.expr(column);
        self.stored_records = records;
        let (stored, change) = (stored?, self.expr(change)?);
        let ty = stored.ty.clone();
        if !ty.element().form.is_string() {
            return Err(crate::errors::wrong_argument(REWRITE_VALUE, "text", &ty));
        }
        let texts = self.each_element(stored, &|own, element| {
            let text = element.with_type(own.usual(TEXT));
            own.implementation(REWRITE_VALUE, vec![text, change.clone()])
        })?;
        Ok(Typed::new(super::plain_cast(texts, &ty.form), ty))
    }

    /// Casts to a domain or an array of one; `None` for any other type. `cast` gives the value the base type.
    pub(super) fn cast_to_domain(
        &mut self,
        written: &ast::DataType,
        cast: &dyn Fn(&mut Self, &ast::DataType) -> Result<Typed>,
    ) -> Result<Option<Typed>> {
        if let ast::DataType::Custom(name, _) = written
            && sql::ast::parts(name)? == ["information_schema", "cardinal_number"]
        {
            let number = cast(self, &ast::DataType::Integer(None))?;
            let check = "($1 >= 0) IS NOT FALSE, 'cardinal_number', 'cardinal_number_domain_check'";
            return self
                .expand(&format!("CASE WHEN {DOMAIN_CHECK}({check}) THEN $1 END"), vec![number])
                .map(Some);
        }
        let Some(domain) = self.domain_named(written) else { return Ok(None) };
        let Some((column, _)) = domain.domain() else { return Ok(None) };
        let base = base_type(written, column)?;
        let value = self.nested(Nested::Views, |own| cast(own, &base))?;
        self.checked_once(value, &domain).map(Some)
    }

    /// Returns the type of a column in a function's rows. The function has checked its domain.
    pub(crate) fn returned_type(&self, name: &str) -> Result<ast::DataType> {
        let written = read_type(name)?;
        let own = self.user_type_named(&written).filter(|_| !self.parameters.keeps_casts);
        match own.as_ref().and_then(UserType::domain) {
            Some((column, _)) => base_type(&written, column),
            None => Ok(written),
        }
    }

    /// Reads the scalar result of a function. That of a NOT NULL domain is marked with the domain,
    /// because the function may hand on a NULL which no later cast to it refuses.
    pub(crate) fn returned_value(&mut self, text: Typed, type_name: &str) -> Result<Typed> {
        let written = read_type(type_name)?;
        if let Some(domain) = self.user_type_named(&written)
            && let Some((column, _)) = domain.domain().filter(|(column, _)| column.not_null)
        {
            let value = self.cast(text, &base_type(&written, column)?)?;
            let arguments = vec![Typed::literal(true), Typed::literal(domain.name.as_str())];
            return Ok(only_if(self.implementation(DOMAIN_CHECK, arguments)?.expr, value));
        }
        self.cast(text, &self.returned_type(type_name)?)
    }

    /// Casts the marked result of a function to its own domain, which takes its NULL. Returns `None`
    /// for any other value or type.
    pub(super) fn result_to_domain(
        &mut self,
        value: &Typed,
        written: &ast::DataType,
    ) -> Result<Option<Typed>> {
        let Some((name, _)) = split_mark(&value.expr) else { return Ok(None) };
        let own =
            self.user_type_named(written).filter(|own| own.name == name && own.domain().is_some());
        let Some(mut domain) = own else { return Ok(None) };
        let Some(column) = domain.body.as_mut().and_then(|body| body.table.columns.first_mut())
        else {
            return Ok(None);
        };
        column.not_null = false;
        let value = self.cast(value.clone(), &base_type(written, column)?)?;
        self.checked_once(value, &domain).map(Some)
    }

    /// Returns a value that is about to get a domain. A plan that keeps casts shows it within one,
    /// as it shows the operand of a written cast.
    pub(super) fn as_operand(&self, value: &Typed) -> Typed {
        let mut value = value.clone();
        if self.parameters.keeps_casts && !value.is_constant() && value.ty.fields.is_none() {
            value.expr = try_cast(value.expr, value.ty.form.clone());
        }
        value
    }

    /// Checks a value of the base type of a domain, or each element of an array of such values.
    /// A volatile value is not computed twice.
    pub(super) fn checked_once(&mut self, value: Typed, domain: &UserType) -> Result<Typed> {
        self.is_specific = true;
        let mut checked = self.checked_value(value, domain)?;
        checked.ty.domain = Some(Arc::new(domain.clone()));
        Ok(checked)
    }

    fn checked_value(&mut self, value: Typed, domain: &UserType) -> Result<Typed> {
        if domain.domain().is_some_and(|(base, _)| base.column_type.dimensions() == 0)
            && value.ty.is_array()
        {
            return self.each_element(value, &|own, one| own.checked_value(one, domain));
        }
        if !value.expr.is_volatile() || value.ty.form.is_nested() {
            return self.within_domain(value, domain);
        }
        // As the element of an array, it is computed once.
        let ty = value.ty.clone().array();
        let array = self.implementation("array_repeat", vec![value, Typed::literal(1_i64)])?;
        let checked =
            self.each_element(array.with_type(ty), &|own, one| own.within_domain(one, domain))?;
        self.expand("$1[1]", vec![checked])
    }

    fn within_domain(&mut self, value: Typed, domain: &UserType) -> Result<Typed> {
        let Some((column, table)) = domain.domain() else { return Ok(value) };
        let (name, mut tests) = (Typed::literal(domain.name.as_str()), Vec::new());
        if column.not_null {
            let holds = Typed::boolean(self.copy(&value)?.expr.is_not_null());
            tests.push(self.implementation(DOMAIN_CHECK, vec![holds, name.clone()])?.expr);
        }
        for check in &table.checks {
            let (tree, mut level) = (read_stored(&check.condition)?, Level::empty(Clause::Where));
            // A check may name its value often, and each time counts as a copy.
            for _ in unmarked(&check.condition).to_lowercase().matches(&column.name) {
                level.aliases = vec![(column.name.clone(), self.copy(&value)?)];
            }
            let context = Context { levels: vec![level], ..Context::default() };
            let holds = self.nested(Nested::Views, |own| {
                own.apart(context, |own| own.condition(&tree, "CHECK"))
            })?;
            let arguments = vec![
                Typed::boolean(holds.is_not_false()),
                name.clone(),
                Typed::literal(check.name.as_str()),
            ];
            tests.push(self.implementation(DOMAIN_CHECK, arguments)?.expr);
        }
        Ok(balanced(tests, Expr::and).into_iter().fold(value, |value, all| only_if(all, value)))
    }

    /// Prepares [`Self::stored_record`] for a column of a table, if its type is composite.
    pub(crate) fn note_stored_record(&mut self, field: &Field, named: &Named) -> Result<()> {
        let ty = match composite_of(field) {
            Some(own) => Some(self.of_user_type(&own)?),
            None => row_type(field).and_then(|oid| self.returned_row_type(oid)),
        };
        if let Some(ty) = ty {
            let mut record =
                self.each_element(named.value(), &|own, text| own.record_input(text, &ty, &[]))?;
            let (form, domain) = (with_elements(&named.ty, &ty.form), named.ty.domain.clone());
            record.ty = SqlType { form, domain, ..ty };
            self.stored_records.insert(named.column.clone(), record);
        }
        Ok(())
    }

    /// Returns the type of the whole rows that a write within WITH has returned. Their composite
    /// columns are records, as in the whole row of a query.
    fn returned_row_type(&mut self, oid: i32) -> Option<SqlType> {
        let path = self.catalog.table_of_row_type(oid)?;
        let mut fields = self.row_type(&path)?.record_fields()?;
        for ((_, ty), column) in fields.iter_mut().zip(self.catalog.columns(&path)) {
            if column.column_type.enum_type().is_some_and(|own| own.fields().is_some()) {
                *ty = self.field_type(&column.column_type).ok()?;
            }
        }
        let ty = record_type(fields);
        self.note_row_type(&ty, &path);
        Some(ty)
    }

    /// Returns the record in a column of a composite type, given a reference to its text.
    pub(super) fn stored_record(&self, named: &Named, text: &Typed) -> Option<Typed> {
        let record =
            self.stored_records.get(&named.column).filter(|_| named.ty.fields.is_none())?;
        let read = record.expr.clone().transform_up(|part| {
            Ok(match part {
                Expr::Column(_) => Transformed::yes(text.expr.clone()),
                other => Transformed::no(other),
            })
        });
        Some(Typed::new(read.ok()?.data, record.ty.clone()))
    }
}

/// Returns the domain that the result of a function is marked with, and that result.
pub(super) fn split_mark(value: &Expr) -> Option<(&str, &Expr)> {
    let Expr::Case(case) = value else { return None };
    let (mark, result) = case.when_then_expr.first().filter(|(mark, _)| is_domain_mark(mark))?;
    let Expr::ScalarFunction(call) = &**mark else { return None };
    Some((call.args.get(1)?.as_literal()?.try_as_str()??, &**result))
}

/// Returns the base type of a written domain, whose value is a column, or of an array of it.
fn base_type(written: &ast::DataType, column: &OrdinaryColumn) -> Result<ast::DataType> {
    if let ast::DataType::Array(of) = written
        && let Some(element) = element_type(of)
    {
        if column.column_type.dimensions() > 0 {
            return Err(Error::unsupported(format!("an array of the array domain {element}")));
        }
        return base_type(element, column).map(array_type);
    }
    let mut column = column.clone();
    if let ast::DataType::Custom(name, _) = written
        && let [.., schema, _] = sql::ast::parts(name)?.as_slice()
    {
        column.user_types_mut().for_each(|base| base.database = Some(schema.clone()));
    }
    read_type(&column.type_sql())
}
