//! Columns of rows to points, and points to the cluster. INSERT and COPY both end here.

mod storing;

use std::sync::{Arc, Weak};
use std::time::Duration;

use cluster::Consistency;
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, StringArray, TimestampNanosecondArray, new_null_array,
};
use datafusion::common::ScalarValue;
use intake::declared::spelling;
use intake::rows::Rows;
use intake::series::{RowSeries, SeriesKeys};
use model::ordinary::ColumnType;
use model::points::{POINTS_ROWS_MAX, PointsColumn, array_bytes};
use model::schema::TIME_ZONE;
use model::time::{DAY_NS, Span, exact_span};
use model::{Column, ColumnKind, Points, TableSchema, TimeRange};
use values::error::{Error, Result, nearest};
use values::floats::with_one_nan;
use values::geometry;
use values::time_zone::Zone;
use writer::{Clock, in_column, series_cast};

pub use self::storing::store;
use crate::state::Session;
use crate::state::transaction::held::Holder;
use crate::write::defaults::Defaults;
use model::calendar::Calendar;
use runtime::access::Object;
use runtime::database::QueryRuntime;
use runtime::database::quotas::Admission;
use runtime::database::running::Running;
use runtime::database::threads::beside_the_network;
use runtime::database::usage::WriteUsage;

/// Where rows go: a table, and the columns that are named.
#[derive(Clone, Debug)]
pub struct Target {
    pub database: Arc<meta::Database>,
    pub table: Arc<TableSchema>,
    pub columns: Arc<[Column]>,
    /// Columns that are not named and get their default.
    omitted: Arc<[Column]>,
    defaults: Defaults,
    pub intake: WriteContext,
}

/// How rows come in: the zone and the moment that texts are read in, and what counts the rows.
#[derive(Clone, Debug, Default)]
pub struct WriteContext {
    pub zone: Zone,
    pub now_ns: i64,
    pub usage: Option<WriteUsage>,
    /// Whose limits hold; nobody's where nothing is stored.
    pub admission: Option<Admission>,
    /// What is waited for.
    pub consistency: Consistency,
    /// How long it waits for a change lock; `None` is for ever.
    pub lock_timeout: Option<Duration>,
    /// The statement that writes.
    pub running: Weak<Running>,
    /// Takes the rows until COMMIT; `None` if they are stored at once.
    pub holder: Option<Holder>,
}

/// Gathers rows of a target, column by column.
pub(crate) struct RowsBuilder {
    target: Target,
    rows: Rows,
    /// What was wrong with a default of a row that has ended.
    failed: Option<Error>,
    /// How many rows were older than the TTL. `None` if such rows are refused.
    pub(crate) skipped: Option<u64>,
}

impl Target {
    /// Returns the table, as privileges name it.
    pub fn object(&self) -> Object {
        Object::table(self.database.id, self.table.id)
    }

    /// Returns what times mean that name no zone or unit.
    pub fn calendar(&self) -> Calendar {
        // With the time of BEGIN, the rows of a transaction at `now` would overwrite each other.
        let zone = self.intake.zone.clone().with_now(None);
        zone.calendar(self.intake.now_ns, self.database.options.precision.ns())
    }

    /// Names columns of a table, all of them where `names` is empty.
    pub fn new(
        database: Arc<meta::Database>,
        table: Arc<TableSchema>,
        names: &[String],
        intake: WriteContext,
    ) -> Result<Self> {
        let mut columns: Vec<Column> = Vec::with_capacity(names.len());
        for name in names {
            let Some(column) = table.column(name) else {
                let message =
                    format!("column \"{name}\" of relation \"{}\" does not exist", table.name);
                let error = Error::new("42703", message);
                let known = table.columns.iter().map(|column| column.name.as_str());
                return Err(match nearest(name, known) {
                    Some(near) => error.hint(format!("perhaps you meant \"{near}\"")),
                    None => error,
                });
            };
            if columns.iter().any(|other| other.id == column.id) {
                let message = format!("column \"{name}\" specified more than once");
                return Err(Error::new("42701", message));
            }
            columns.push(column.clone());
        }
        if names.is_empty() {
            columns.clone_from(&table.columns);
        }
        let is_omitted = |column: &&Column| {
            column.not_null && column.default.is_none() && !columns.contains(column)
        };
        if table.columns.iter().any(|one| one.kind == ColumnKind::Time && is_omitted(&one)) {
            let message = format!("rows of \"{}\" need their \"time\"", table.name);
            return Err(Error::new("23502", message).hint("name the column \"time\""));
        }
        if let Some(tag) = table.tags().find(is_omitted) {
            return Err(null_value(&tag.name, &table.name));
        }
        Ok(Self { intake, ..Self::with_columns(database, table, columns.into()) })
    }

    /// Has new rows get the defaults of the columns that are not named.
    ///
    /// # Errors
    /// 23502 for a column that refuses NULL and has no default.
    pub fn with_defaults(self, defaults: Defaults) -> Result<Self> {
        Ok(Self { defaults, ..self.with_omitted()? })
    }

    /// Does [`Self::with_defaults`] for rows that come with their defaults.
    pub(super) fn with_omitted(mut self) -> Result<Self> {
        if !self.table.has_constraints() {
            return Ok(self);
        }
        let is_named = |column: &Column| self.columns.iter().any(|named| named.id == column.id);
        let omitted = self.table.columns.iter().filter(|column| !is_named(column));
        let (filled, empty): (Vec<_>, Vec<_>) =
            omitted.cloned().partition(|column| column.default.is_some());
        if let Some(column) = empty.iter().find(|column| column.not_null) {
            return Err(null_value(&column.name, &self.table.name));
        }
        self.omitted = filled.into();
        Ok(self)
    }

    /// Returns the columns that new rows have a value for: those named, and those with a default.
    pub(crate) fn stored(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().chain(self.omitted.iter())
    }

    /// Returns whether it omits fields with defaults, of rows that may be stored already.
    pub(crate) fn has_field_defaults(&self) -> bool {
        !self.table.keyless && self.omitted.iter().any(|column| self.keeps_stored(column))
    }

    /// Returns whether a row that is stored already keeps its value of a column.
    pub(crate) fn keeps_stored(&self, column: &Column) -> bool {
        matches!(column.kind, ColumnKind::Field(_))
            && self.columns.iter().all(|named| named.id != column.id)
    }

    /// Names the key and the fields of some points, except for those that have got their defaults.
    pub(super) fn naming(
        self,
        points: &Points,
        omitted: Vec<Column>,
        intake: WriteContext,
    ) -> Self {
        let is_named = |column: &&Column| match column.kind {
            ColumnKind::Field(_) => {
                points.fields.iter().any(|field| field.id == column.id) && !omitted.contains(column)
            }
            ColumnKind::Time | ColumnKind::Tag => true,
        };
        let columns = self.table.columns.iter().filter(is_named).cloned().collect();
        Self { columns, omitted: omitted.into(), intake, ..self }
    }

    /// Returns what a named column gets where a row has no value for it.
    pub(crate) fn default_values(&self, column: &Column, rows: usize) -> Result<ArrayRef> {
        let values = self.defaults.values(column, rows)?;
        Ok(values.unwrap_or_else(|| new_null_array(column.arrow().data_type(), rows)))
    }

    /// Names every column of a table.
    pub(crate) fn whole(database: Arc<meta::Database>, table: Arc<TableSchema>) -> Self {
        let columns = Arc::from(table.columns.as_slice());
        Self::with_columns(database, table, columns)
    }

    /// Names no column, for rows that name their own.
    pub(crate) fn without_columns(database: Arc<meta::Database>, table: Arc<TableSchema>) -> Self {
        Self::with_columns(database, table, Arc::default())
    }

    /// Names some columns of a table, and checks nothing.
    pub(super) fn with_columns(
        database: Arc<meta::Database>,
        table: Arc<TableSchema>,
        columns: Arc<[Column]>,
    ) -> Self {
        let (omitted, defaults, intake) = Default::default();
        Self { database, table, columns, omitted, defaults, intake }
    }

    /// Turns one array a column, in the columns' Arrow types, into points. Those of the omitted columns may follow.
    /// With `i64::MIN` as `now_ns`, no time is too old or too new.
    pub fn points(&self, arrays: &[ArrayRef], now_ns: i64) -> Result<Vec<Points>> {
        let rows = arrays.first().map_or(0, |array| array.len());
        if (1..=POINTS_ROWS_MAX).contains(&rows) {
            return Ok(vec![self.part(arrays, now_ns)?]);
        }
        let mut all = Vec::with_capacity(rows / POINTS_ROWS_MAX + 1);
        let mut start = 0;
        while start < rows {
            let len = (rows - start).min(POINTS_ROWS_MAX);
            let part: Vec<ArrayRef> = arrays.iter().map(|array| array.slice(start, len)).collect();
            all.push(self.part(&part, now_ns)?);
            start += len;
        }
        Ok(all)
    }

    /// As [`Target::points`], of values that were not stored before.
    pub(crate) fn new_points(&self, arrays: &[ArrayRef], now_ns: i64) -> Result<Vec<Points>> {
        self.points(arrays, now_ns).and_then(|points| self.admitted(points))
    }

    pub(super) fn admitted(&self, mut points: Vec<Points>) -> Result<Vec<Points>> {
        points.iter().try_for_each(|points| super::expired::refuse_hidden(self, points))?;
        points.iter_mut().try_for_each(|points| admit(&self.table, points))?;
        Ok(points)
    }

    fn part(&self, arrays: &[ArrayRef], now_ns: i64) -> Result<Points> {
        let rows = arrays.first().map_or(0, |array| array.len());
        let lacking = self.omitted.iter().skip(arrays.len().saturating_sub(self.columns.len()));
        let omitted = lacking.map(|column| self.default_values(column, rows));
        let omitted = omitted.collect::<Result<Vec<_>>>()?;
        let columns = self.columns.iter().chain(self.omitted.iter());
        let all = columns.zip(arrays.iter().chain(&omitted));
        let of_kind = |kind: ColumnKind| all.clone().filter(move |(c, _)| c.kind == kind);
        let time = of_kind(ColumnKind::Time).next().map(|(_, array)| array);
        let time = time.ok_or_else(|| Error::internal("a target names its time"))?;
        let times = self.times(time.as_primitive())?;
        if now_ns != i64::MIN {
            self.check_alive(&times, now_ns)?;
        }
        let tags: Vec<_> = of_kind(ColumnKind::Tag).collect();
        let (series, row_series) = self.series(&tags, times.len())?;
        let fields = all.clone().filter_map(|(column, array)| match column.kind {
            ColumnKind::Field(value_type) => {
                Some(PointsColumn { id: column.id, value_type, values: Arc::clone(array) })
            }
            ColumnKind::Time | ColumnKind::Tag => None,
        });
        let (table, keyless) = (self.table.id, self.table.keyless);
        Ok(Points { table, keyless, series, row_series, times, fields: fields.collect() })
    }

    fn times(&self, times: &TimestampNanosecondArray) -> Result<Vec<i64>> {
        if times.null_count() > 0 {
            return Err(null_value(self.table.time_name(), &self.table.name));
        }
        Ok(times.values().to_vec())
    }

    pub(crate) fn check_alive(&self, times: &[i64], now_ns: i64) -> Result<()> {
        check_times(&self.database, times, now_ns)
    }

    fn series(&self, tags: &[(&Column, &ArrayRef)], rows: usize) -> Result<(SeriesKeys, Vec<u32>)> {
        let mut series =
            RowSeries::new(self.table.id, self.columns.iter().chain(self.omitted.iter()));
        let tags: Vec<_> =
            tags.iter().map(|(tag, array)| (series.place(tag), array.as_string::<i32>())).collect();
        for row in 0..rows {
            for (place, texts) in &tags {
                if texts.is_valid(row) {
                    series.push(*place, texts.value(row))?;
                }
            }
            series.end_row();
        }
        series.finish().map_err(|tag| null_value(tag, &self.table.name))
    }
}

/// Returns a stored time as a value of its table's time column.
pub fn time_value(table: &TableSchema, ns: i64) -> ScalarValue {
    let time = table.columns.iter().find(|column| column.kind == ColumnKind::Time);
    match time.and_then(|time| time.exact_type.as_ref()) {
        Some(ColumnType::Date) => ScalarValue::Date32(i32::try_from(ns.div_euclid(DAY_NS)).ok()),
        // A bound may lie beyond the range of a narrower type.
        Some(number) if number.is_integer() => ns.into(),
        Some(ColumnType::Timestamp) => ScalarValue::TimestampNanosecond(Some(ns), None),
        _ => ScalarValue::TimestampNanosecond(Some(ns), Some(TIME_ZONE.into())),
    }
}

/// Returns the first value of a time column that is not before a time.
pub fn bound_of(table: &TableSchema, time: i64) -> ScalarValue {
    // The days of a column of dates begin at midnight, so a bound within a day means the next one.
    let is_date = matches!(time_value(table, 0), ScalarValue::Date32(_));
    time_value(table, time.saturating_add(i64::from(is_date) * (DAY_NS - 1)))
}

/// Refuses times that have expired in a database, or lie beyond its `MAX_FUTURE`.
pub(crate) fn check_times(database: &meta::Database, times: &[i64], now_ns: i64) -> Result<()> {
    let writable = database.writable_times(now_ns);
    match times.iter().find(|time| !writable.contains(**time)) {
        None => Ok(()),
        Some(time) if *time < writable.min => Err(too_old(database, now_ns)),
        Some(_) => Err(too_new(database)),
    }
}

/// Refuses rows whose times `MAX_SIZE` has expired since their statement read the database as `known`.
pub(crate) fn check_size_horizon(
    runtime: &QueryRuntime,
    known: &meta::Database,
    rows: &[Points],
) -> Result<()> {
    let catalog = runtime.catalog();
    let Some(database) = catalog.database_by_id(known.id) else { return Ok(()) };
    let horizon = database.expired.size_horizon_ns;
    if horizon > known.expired.size_horizon_ns && Some(times_of(rows).min) < horizon {
        return Err(too_old(database, runtime.now_ns()));
    }
    Ok(())
}

pub(crate) fn too_new(database: &meta::Database) -> Error {
    let limit = exact_span(database.options.max_future_ns.map_or(Span::Infinite, Span::Ns));
    let message = format!(
        "a row lies more than {limit} in the future, the MAX_FUTURE of database \"{}\"",
        database.name
    );
    Error::new(model::sqlstate::DATETIME_FIELD_OVERFLOW, message)
        .hint("check the clock of the sender, and the unit of its times")
}

pub(crate) fn too_old(database: &meta::Database, now_ns: i64) -> Error {
    if database.expired.size_horizon_ns == Some(database.ttl_start(now_ns)) {
        let message = format!(
            "a row is older than all that the MAX_SIZE of database \"{}\" keeps",
            database.name
        );
        return Error::new(model::sqlstate::DATETIME_FIELD_OVERFLOW, message)
            .hint("a larger MAX_SIZE makes room for older rows, except in times that are downsampled already");
    }
    let message = format!("a row is older than the TTL of database \"{}\"", database.name);
    Error::new("22008", message).hint("ALTER DATABASE ... SET TTL makes room for older rows, except in times that are downsampled already; in a tenant with separate databases it is ALTER SCHEMA")
}

/// Returns the rows of a batch, and about how many bytes they take in the log.
pub(crate) fn size(points: &Points) -> (u64, u64) {
    let fields: usize = points.fields.iter().map(|field| array_bytes(&field.values)).sum();
    let keys: usize = points.series.iter().map(|key| key.len()).sum();
    (points.rows() as u64, (fields + keys + points.rows() * 8) as u64)
}

/// Returns a range with the times of some rows.
pub(super) fn times_of<'a>(points: impl IntoIterator<Item = &'a Points>) -> TimeRange {
    points.into_iter().fold(TimeRange::EMPTY, |all, rows| all.hull(&rows.time_range()))
}

/// Refuses NULL in fields that have none.
pub(crate) fn check_nulls(table: &TableSchema, points: &Points) -> Result<()> {
    for column in table.columns.iter().filter(|column| column.not_null) {
        let field = points.fields.iter().find(|field| field.id == column.id);
        if field.is_some_and(|field| field.values.null_count() > 0) {
            return Err(null_value(&column.name, &table.name));
        }
    }
    Ok(())
}

/// Makes values ready that were not stored before: refuses NULL where a column does, looks whether shapes are what
/// their columns hold, gives dates and UUIDs their stored spelling and NaN its one form, and applies lossy codecs.
pub fn admit(table: &TableSchema, points: &mut Points) -> Result<()> {
    check_nulls(table, points)?;
    points.fields.iter_mut().for_each(|field| field.values = with_one_nan(&field.values));
    let is_special =
        |one: &&Column| one.codec.is_lossy() || one.shape.is_some() || one.declared.is_some();
    for column in table.columns.iter().filter(is_special) {
        let Some(at) = points.fields.iter().position(|field| field.id == column.id) else {
            continue;
        };
        if column.declared.is_some() {
            let texts = points.fields[at].values.as_string::<i32>().iter();
            let spelt =
                texts.map(|text| text.map(|text| spelling(column.declared, text)).transpose());
            let spelt = spelt.collect::<intake::Result<StringArray>>();
            points.fields[at].values =
                Arc::new(spelt.map_err(|error| in_column(error.into(), column))?);
        }
        if let Some(shape) = column.shape {
            let given = points.fields[at].values.as_string::<i32>().iter();
            let spelt = |text| geometry::text_of_ewkb(text).unwrap_or_else(|| text.to_owned());
            let texts: StringArray = given.map(|text| text.map(spelt)).collect();
            let check = || {
                let mut texts = texts.iter().flatten();
                texts.try_for_each(|text| geometry::check(text, shape, column))
            };
            beside_the_network(check)?;
            points.fields[at].values = Arc::new(texts);
        }
        if column.codec.is_lossy() {
            model::lossy::reduce(points, at, column.codec);
        }
    }
    Ok(())
}

impl WriteContext {
    pub fn of(session: &Session) -> Self {
        let lock_timeout = session.settings.lock().lock_timeout();
        Self {
            zone: session.zone(),
            now_ns: session.now_ns(),
            usage: Some(session.write_usage()),
            admission: Some(session.admission()),
            consistency: session.consistency(),
            lock_timeout,
            running: session.running_now(),
            holder: session.holder(),
        }
    }

    /// Counts rows that were stored, and their bytes.
    pub(crate) fn count(&self, database: model::DatabaseId, size: (u64, u64)) {
        self.usage.iter().for_each(|usage| usage.count(database, size));
    }

    /// Counts rows that come in, against the tenant's limits too.
    pub(crate) async fn account(
        &self,
        database: model::DatabaseId,
        sizes: Vec<(u64, u64)>,
    ) -> Result<()> {
        for size in sizes {
            if let Some(admission) = &self.admission {
                admission.rows(database, size.1).await?;
            }
            self.count(database, size);
        }
        Ok(())
    }
}

pub(crate) fn null_value(column: &str, table: &str) -> Error {
    let message = format!(
        "null value in column \"{column}\" of relation \"{table}\" violates not-null constraint"
    );
    Error::new("23502", message)
}

/// Casts an array to the type that rows of a column are held in. Integers are times in the precision.
pub fn convert(array: &ArrayRef, column: &Column, target: &Target) -> Result<ArrayRef> {
    let clock = Clock { zone: target.intake.zone.clone(), now_ns: target.intake.now_ns };
    series_cast(array, &target.table, column, &clock, target.database.options.precision.ns())
}

/// Converts the strings that were gathered for a column of an exact type.
fn read_exactly(values: ArrayRef, column: &Column, target: &Target) -> Result<ArrayRef> {
    if column.exact_type.is_none() {
        return Ok(values);
    }
    convert(&values, column, target).map_err(|error| in_column(error, column))
}

impl RowsBuilder {
    pub(crate) fn new(target: Target) -> Self {
        let rows = Rows::new(target.table.id, &target.columns, &target.omitted);
        Self { rows, target, failed: None, skipped: None }
    }

    pub(crate) fn target(&self) -> &Target {
        &self.target
    }

    pub(crate) fn rows(&self) -> usize {
        self.rows.count()
    }

    /// Returns about how many bytes the rows take.
    pub(crate) fn bytes(&self) -> usize {
        self.rows.bytes()
    }

    /// Returns where a decoder pushes the cells of the current row.
    pub(crate) fn cells(&mut self) -> &mut Rows {
        &mut self.rows
    }

    /// Ends the current row.
    pub(crate) fn end_row(&mut self) {
        if let Err(error) = self.push_omitted_tags() {
            self.failed.get_or_insert(error);
        }
        self.rows.end_row();
    }

    fn push_omitted_tags(&mut self) -> Result<()> {
        for tag in self.target.omitted.iter().filter(|column| column.kind == ColumnKind::Tag) {
            if let Some(text) = self.target.defaults.text(tag)? {
                self.rows.series.push(self.rows.series.place(tag), &text)?;
            }
        }
        Ok(())
    }

    /// Gives the rows as points, and begins anew.
    pub(crate) fn finish(&mut self, now_ns: i64) -> Result<Vec<Points>> {
        let rows = self.rows.count();
        let columns = self.target.columns.iter().filter(|column| column.kind != ColumnKind::Tag);
        let read = |(column, values)| Ok((column, read_exactly(values, column, &self.target)?));
        let mut all = columns.zip(self.rows.finish()).map(read).collect::<Result<Vec<_>>>()?;
        if let Some(error) = self.failed.take() {
            return Err(error);
        }
        for column in self.target.omitted.iter().filter(|column| column.kind != ColumnKind::Tag) {
            all.push((column, self.target.default_values(column, rows)?));
        }
        let (mut times, mut fields) = (None, Vec::with_capacity(all.len()));
        for (column, values) in all {
            match column.kind {
                ColumnKind::Field(value_type) => {
                    fields.push(PointsColumn { id: column.id, value_type, values });
                }
                ColumnKind::Time | ColumnKind::Tag => times = Some(values),
            }
        }
        let series = self.rows.series.finish();
        let times = times.ok_or_else(|| Error::internal("a target names its time"))?;
        let times = self.target.times(times.as_primitive())?;
        let (series, row_series) =
            series.map_err(|tag| null_value(tag, &self.target.table.name))?;
        let (table, keyless) = (self.target.table.id, self.target.table.keyless);
        let mut points = Points { table, keyless, series, row_series, times, fields };
        if let Some(skipped) = &mut self.skipped {
            let oldest = self.target.database.ttl_start(now_ns);
            let alive = (0..).zip(&points.times).filter(|(_, time)| **time >= oldest);
            points = points.select(&alive.map(|(row, _)| row).collect::<Vec<u32>>());
            *skipped += (rows - points.rows()) as u64;
            if points.rows() == 0 {
                return Ok(Vec::new());
            }
        }
        self.target.check_alive(&points.times, now_ns)?;
        self.target.admitted(points.split(POINTS_ROWS_MAX))
    }
}

/// Returns what a write of a table waits for.
pub(crate) fn consistency_of(table: &TableSchema, wanted: Consistency) -> Result<Consistency> {
    if !table.keyless || matches!(wanted, Consistency::Quorum | Consistency::All) {
        return Ok(wanted);
    }
    // What is handed off may be delivered twice, which only rows with a key bear.
    let hint = "SET consistency = 'quorum', or give the table a PRIMARY KEY";
    let message =
        format!("consistency \"any\" or \"one\" for \"{}\", which has no key", table.name);
    Err(Error::unsupported(message).hint(hint))
}
