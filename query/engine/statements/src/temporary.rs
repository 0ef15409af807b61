//! CREATE TEMP TABLE. It makes an ordinary table in `pg_temp`; no other statement needs code of its own.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::sql::sqlparser::ast;
use model::ordinary::ColumnType;
use runtime::access::Need;
use session::Session;
use sql::ast::select_all;
use sql::fragment::Fragment;
use sql::statement::ordinary::{Constraint, Ddl, NewColumn, NewDefault, NewTable, Rule};
use sql::statement::{NewTemporary, TableLike, TemporaryContents};
use table_definitions::define::{column_of_query, like_checks, like_ordinary, temporary_type};
use values::error::{Error, Result};

use crate::ddl::ordinary::{apply_ddl, in_transaction};
use crate::ddl::{comments, skip};
use crate::output::Output;
use crate::{table_as, views};

pub(crate) async fn create(session: &Arc<Session>, new: &NewTemporary) -> Result<Output> {
    session.check(Need::Use(
        meta::Securable::Database(session.identity().tenant),
        meta::Privileges::TEMPORARY,
    ))?;
    if new.if_not_exists && session.relation_named(&new.name).is_some() {
        return Ok(skip(session, "relation", &new.name[1], "already exists", "CREATE TABLE"));
    }
    in_transaction(session, &new.name, || Box::pin(define(session, new))).await
}

async fn define(session: &Arc<Session>, new: &NewTemporary) -> Result<Output> {
    let (mut insert, mut output) = (None, Output::Done("CREATE TABLE"));
    let mut original = None;
    let statements = match &new.contents {
        TemporaryContents::Columns(table) => {
            vec![Ddl::CreateTable(with_types(session, table.clone()).await?)]
        }
        TemporaryContents::Like(other) => {
            original = session.relation_named(&other.table).map(|table| (other, table));
            like(session, &new.name, other).await?
        }
        TemporaryContents::Query(table) => {
            output = Output::Done("CREATE TABLE AS");
            let mut table = table.clone();
            // The new table is about to hide the one that the query may read.
            views::qualify_name(session, &mut table.query, &new.name[1])?;
            if table.with_data {
                insert = Some(table_as::insert_of(&Fragment::dotted(&new.name), &table)?);
            }
            let schema = table_as::named_columns(session, &table).await?;
            table_as::refuse_composites(&schema, "a temporary table")?;
            let mut made = of_columns(session, &new.name, &schema);
            table_as::keep_domains(session, &table, &mut made).await?;
            vec![Ddl::CreateTable(made)]
        }
    };
    for ddl in &statements {
        apply_ddl(session, ddl).await?;
    }
    if let Some((like, table)) = original {
        comments::copy(session, like, &table, &new.name).await?;
    }
    if let Some(table) = session.relation_named(&new.name) {
        session.temporary.set_on_commit(table.id, new.on_commit);
    }
    let Some(insert) = insert else { return Ok(output) };
    table_as::run_insert(session, &insert).await
}

fn of_columns(session: &Session, name: &[String], schema: &Schema) -> NewTable {
    let enums = session.schema(&name[0]).map(|own| own.enums.clone()).unwrap_or_default();
    let columns = schema.fields().iter().map(|field| {
        let exact = column_of_query(field, &enums);
        let column_type = match exact {
            _ if table_as::has_summary(field) => ColumnType::Native(field.data_type().clone()),
            _ if is_written_row(field) => ColumnType::Text,
            // A `regclass` or the like keeps its name, and an `oid` its number.
            _ if values::named::reads_otherwise(values::pg_type::type_oid(field))
                && values::sql_type::SqlType::of_field(field).extension_type().is_none() =>
            {
                ColumnType::Text
            }
            Ok(column) if !field.data_type().is_signed_integer() => return column,
            _ => temporary_type(field),
        };
        NewColumn::new(field.name().clone(), column_type)
    });
    NewTable {
        name: name.to_vec(),
        if_not_exists: false,
        columns: columns.collect(),
        constraints: Vec::new(),
    }
}

/// Returns whether a column has values of `ROW(…)`, which an answer holds beside their texts.
fn is_written_row(field: &Field) -> bool {
    let DataType::Struct(parts) = field.data_type() else { return false };
    let values = parts.find(values::named::VALUE);
    values.is_some_and(|(_, values)| matches!(values.data_type(), DataType::Struct(_)))
}

/// Gives a column the type of a cast if ordinary tables lack its type.
async fn with_types(session: &Session, mut table: NewTable) -> Result<NewTable> {
    for column in &mut table.columns {
        let Some(own) = column.written.take() else { continue };
        let (written, is_lacking) = (&own.sql, own.refusal.is_some());
        let is_cast = match (&column.column_type, written) {
            (_, ast::DataType::Interval { .. }) if is_lacking => {
                return Err(sql::statement::ordinary::unknown_type(written));
            }
            _ if is_lacking => true,
            (named, _) if let Some(own) = named.enum_type() => {
                !crate::ddl::enums::has_body(session, &own.name)
            }
            _ => false,
        };
        if is_cast {
            let cast = views::fields_of(session, vec![written.clone()]).await?;
            if values::enums::definition_of(cast.field(0)).is_none() {
                // A column of a table's row type would not follow ALTER TABLE.
                if let ast::DataType::Custom(name, _) = written
                    && session.relation_named(&sql::ast::parts(name)?).is_some()
                {
                    return Err(Error::unsupported("a column of a row type").hint("use jsonb"));
                }
                column.column_type = match written {
                    // As the `numeric` that clients see, it would take negative numbers.
                    ast::DataType::BigIntUnsigned(_) => ColumnType::Native(DataType::UInt64),
                    _ => temporary_type(cast.field(0)),
                };
            }
        }
    }
    Ok(table)
}

async fn like(session: &Session, name: &[String], like: &TableLike) -> Result<Vec<Ddl>> {
    let all = select_all(&like.table).ok_or_else(|| Error::syntax("a table is expected"))?;
    let mut table = of_columns(session, name, &*views::columns_of_statement(session, all).await?);
    let Some(other) = session.relation_named(&like.table) else {
        return Ok(vec![Ddl::CreateTable(table)]);
    };
    if let Some(defined) = other.definition() {
        return like_ordinary(&session.catalog(), (other.database, defined), name, like);
    }
    for (new, old) in table.columns.iter_mut().zip(&other.columns) {
        new.not_null = old.not_null;
        new.default = old.default.clone().filter(|_| like.defaults).map(NewDefault::Expression);
    }
    table.constraints = like_checks(other.checks(), like)?;
    if like.key && other.is_series() && !other.keyless {
        let key = [other.time_name()].into_iter().chain(other.tags().map(|tag| tag.name.as_str()));
        table
            .constraints
            .push(Constraint::new(None, Rule::Unique(key.map(str::to_owned).collect())));
    }
    Ok(vec![Ddl::CreateTable(table)])
}
