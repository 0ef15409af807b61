//! The columns that a client is told, and the checks that a prepared statement still has them.

use std::sync::Arc;

use arrow::datatypes::{FieldRef, Schema};
use model::sqlstate::FEATURE_NOT_SUPPORTED;
use parking_lot::Mutex;
use pgwire::api::portal::Format;
use pgwire::messages::data::{FieldDescription, RowDescription};
use query::pg_type::{INT4_ARRAY, OID_ARRAY};
use query::{
    Error, Prepared, PreparedBy, Result, Session, SqlType, Statement, TenantVersion, modifier,
    origin, type_oid,
};

/// Drivers prepare a statement again, and may repeat it, after an error of this routine.
const REVALIDATION_ROUTINE: &str = "RevalidateCachedQuery";

/// Notices that a change of the catalog has given a statement other columns, before it runs.
#[derive(Debug)]
pub(crate) struct Revalidation {
    source: PreparedBy,
    /// The last version in which it had the described columns.
    version: Mutex<TenantVersion>,
}

impl Revalidation {
    pub(crate) fn new(source: PreparedBy, version: TenantVersion) -> Self {
        Self { source, version: Mutex::new(version) }
    }

    pub(crate) async fn check(&self, session: &Arc<Session>, prepared: &Prepared) -> Result<()> {
        let (PreparedBy::Protocol { text, declared, oids }, Some(described)) =
            (&self.source, &prepared.columns)
        else {
            return Ok(());
        };
        session.database().meta().confirm().await;
        let version = session.catalog_version();
        if *self.version.lock() == version {
            return Ok(());
        }
        // Any other fault is reported when the statement runs.
        if let Ok(Prepared { columns: Some(columns), .. }) =
            query::prepare(session, text, declared, oids).await
        {
            check_types(described, &columns)
                .map_err(|error| error.in_routine(REVALIDATION_ROUTINE))?;
            *self.version.lock() = version;
        }
        Ok(())
    }
}

/// Refuses rows of other columns than the client was told. A write has taken effect by now, so
/// drivers are not asked to repeat it.
pub(crate) fn check_described(prepared: &Prepared, columns: &Schema) -> Result<()> {
    let Some(described) = &prepared.columns else { return Ok(()) };
    check_types(described, columns).map_err(|error| match prepared.statement.as_deref() {
        Some(Statement::Query(_)) => error.in_routine(REVALIDATION_ROUTINE),
        _ => error,
    })
}

/// Tells a client the columns of rows.
pub(crate) fn row_description(
    session: &Session,
    columns: &Schema,
    format: &Format,
) -> RowDescription {
    let describe = |(at, column): (usize, &FieldRef)| {
        let (ty, (table, position)) =
            (session.wire_type(column), origin(column).unwrap_or_default());
        FieldDescription::new(
            // A zero byte would end the name early on the wire.
            column.name().replace('\0', ""),
            table,
            position,
            ty.oid.cast_unsigned(),
            ty.length,
            modifier(column).unwrap_or(-1),
            format.is_binary(at).into(),
        )
    };
    RowDescription::new(columns.fields().iter().enumerate().map(describe).collect())
}

fn check_types(described: &Schema, columns: &Schema) -> Result<()> {
    // Only the description of a query tells that an array has OIDs.
    let oid = |column: &FieldRef| match type_oid(column) {
        OID_ARRAY => INT4_ARRAY,
        oid => oid,
    };
    // The field of a table's `uuid[]` has the OID of `text[]`, unlike that of a query.
    let are_same = |(told, computed): (&FieldRef, &FieldRef)| {
        oid(told) == oid(computed) || SqlType::of_field(told).oid() == type_oid(computed)
    };
    let (described, columns) = (described.fields(), columns.fields());
    if described.len() == columns.len() && described.iter().zip(columns).all(are_same) {
        return Ok(());
    }
    let message = "cached plan must not change result type";
    Err(Error::new(FEATURE_NOT_SUPPORTED, message).hint("prepare the statement again"))
}
