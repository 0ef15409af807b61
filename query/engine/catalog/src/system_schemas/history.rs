//! `sql_history` and `metrics_history`: the past of this node.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, Float64Builder, Int64Array, StringBuilder, TimestampNanosecondArray,
};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::catalog::{MemTable, TableProvider};
use model::schema::{TIME_ZONE, time_type};
use runtime::access::{Identity, may_watch};
use runtime::database::history::metrics::{Hour, hours};
use runtime::database::history::slow::SlowStatement;
use runtime::database::{QueryRuntime, running};
use values::error::Result;
use values::pg_type::{INT8, TEXT, TIMESTAMPTZ};

use crate::SessionCatalogs;
use crate::pg_catalog::rows::{Rows, SystemTable};
use crate::pg_catalog::server::instant;

/// Lists the slow statements of the users whose sessions this one may see.
pub(super) fn own_statements(session: &SessionCatalogs) -> Result<RecordBatch> {
    let (catalog, watcher) = (session.system.catalog(), session.system.acting());
    let mut all = session.database.running().slow.all();
    all.retain(|one| {
        one.tenant_id == watcher.tenant
            && may_watch(&catalog, watcher, Identity::of(one.user_id, one.tenant_id))
    });
    statements(&all)
}

pub(super) fn statements(all: &[Arc<SlowStatement>]) -> Result<RecordBatch> {
    let table = SystemTable::of("sql_history", &running::COLUMNS.map(|name| (name, TEXT)));
    let table = table.with(&[("start_time", TIMESTAMPTZ), ("language", TEXT), ("row_count", INT8)]);
    let mut rows = Rows::new(&table);
    for one in all {
        rows.add_all([
            one.id.into(),
            (&one.kind).into(),
            one.text().into(),
            (&one.user).into(),
            (&one.tenant).into(),
            (&one.database).into(),
            (&one.state).into(),
            format!("{:.3}", one.seconds).into(),
            instant(one.start_ns).into(),
            one.language.name().into(),
            one.rows.into(),
        ]);
    }
    rows.finish()
}

pub(super) async fn metrics(
    runtime: &QueryRuntime,
) -> datafusion::common::Result<Arc<dyn TableProvider>> {
    let schema = Arc::new(Schema::new(vec![
        Field::new("time", time_type(), false),
        Field::new("node_id", DataType::Int64, false),
        Field::new("name", DataType::Utf8, false),
        Field::new("value", DataType::Float64, false),
        Field::new("rate", DataType::Float64, true),
    ]));
    let (node, mut batches) = (runtime.cluster().node().0.cast_signed(), Vec::new());
    for hour in hours(runtime).await {
        values::token::check()?;
        batches.push(RecordBatch::try_new(Arc::clone(&schema), columns_of(&hour, node))?);
    }
    Ok(Arc::new(MemTable::try_new(schema, vec![batches])?))
}

fn columns_of(hour: &Hour, node: i64) -> Vec<ArrayRef> {
    let (mut times, mut names) = (Vec::new(), StringBuilder::new());
    let (mut values, mut rates) = (Float64Builder::new(), Float64Builder::new());
    for (name, samples) in &hour.values {
        let own_rates = hour.rates.get(name);
        for (at, (time_ns, value)) in hour.times_ns.iter().zip(samples).enumerate() {
            let Some(value) = value else { continue };
            times.push(*time_ns);
            names.append_value(name);
            values.append_value(*value);
            rates.append_option(own_rates.and_then(|all| *all.get(at)?).map(f64::from));
        }
    }
    let nodes = Int64Array::from_value(node, times.len());
    let times = TimestampNanosecondArray::from(times).with_timezone(TIME_ZONE);
    vec![
        Arc::new(times),
        Arc::new(nodes),
        Arc::new(names.finish()),
        Arc::new(values.finish()),
        Arc::new(rates.finish()),
    ]
}
