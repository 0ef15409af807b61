//! One run of a body: it computes expressions, runs SQL, assigns to variables, and gathers the result.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use catalog::routines::TextRow;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::sql::sqlparser::ast::{self, Expr};
use futures::TryStreamExt;
use futures::future::BoxFuture;
use model::points::array_bytes;
use model::routine::Volatility;
use model::sqlstate;
use session::Session;
use session::planning::constant_value;
use session::state::context::StatementContext;
use sql::statement::Statement;
use sql::tree::Tree;
use values::error::{Error, Result};
use values::named::is_named;
use values::time_zone::Zone;
use writer::first_text;

use crate::control::no_rows;
use crate::prepared::{Conversion, PreparedStep, are_synonyms, length_of};
use crate::program::{ROW_COUNT, Source, Target};
use crate::variables::{Content, Fields, Value, Variables, no_field, result_column};

/// Memory is reserved in steps of this size, because most values are tiny.
const RESERVATION_STEP_BYTES: usize = 1 << 10;

/// Runs a statement within the one that a session is running. The volatility is that of its function, if it has one.
pub type Executor = for<'a> fn(
    &'a Arc<Session>,
    &'a Statement,
    &'a [ScalarValue],
    Option<Volatility>,
) -> BoxFuture<'a, Result<Executed>>;

/// What such a statement gives.
pub enum Executed {
    Rows(SendableRecordBatchStream),
    Changed(u64),
    Done,
}

/// What is kept of it.
pub(crate) struct Outcome {
    pub rows: Option<RecordBatch>,
    /// `None` if it neither reads nor writes rows.
    pub count: Option<u64>,
    /// The type and the values of each column, as variables hold them.
    columns: Vec<(Option<ast::DataType>, ArrayRef)>,
    /// The domain of each column, if a NULL may need it.
    domains: Vec<Option<ast::ObjectName>>,
    _memory: MemoryReservation,
}

impl Outcome {
    /// Returns a row, whose NULLs have their domains; `None` if the statement gives no rows.
    pub(crate) fn row(&self, at: usize) -> Option<Fields> {
        let names =
            self.rows.as_ref()?.schema_ref().fields().iter().map(|field| field.name().clone());
        let values = self.columns.iter().map(|(ty, values)| match at < values.len() {
            true => Value::new(values.slice(at, 1), ty.clone()),
            false => Value::null(ty.clone()),
        });
        let mut fields: Fields = names.zip(values).collect();
        for ((_, value), domain) in fields.iter_mut().zip(&self.domains) {
            if value.is_null() && Some(at as u64) < self.count {
                value.domain.clone_from(domain);
            }
        }
        Some(fields)
    }
}

pub(crate) struct Frame<'a> {
    pub session: &'a Arc<Session>,
    execute: Executor,
    pub volatility: Option<Volatility>,
    pub variables: Variables,
    /// The variables that are the columns of the result.
    pub outputs: Vec<usize>,
    /// The types of the columns of the result.
    pub columns: Vec<ast::DataType>,
    /// A NULL of the domain of each, if they are the columns of a table.
    pub result_domains: Vec<Option<Value>>,
    pub returns_set: bool,
    pub rows: Vec<TextRow>,
    /// The errors whose handlers are running.
    pub caught: Vec<Error>,
    pub cursors: BTreeMap<usize, crate::cursors::Cursor>,
    /// The size of all rows that it has emitted, also for earlier calls.
    rows_bytes: usize,
    rows_memory: MemoryReservation,
    variables_memory: MemoryReservation,
    /// It lasts until the body runs a statement or rolls back, because nothing else changes it.
    session_state: Mutex<Option<Arc<SessionState>>>,
}

/// What expressions read of their session.
struct SessionState {
    context: Arc<StatementContext>,
    zone: Zone,
}

impl<'a> Frame<'a> {
    pub(crate) fn new(
        session: &'a Arc<Session>,
        execute: Executor,
        volatility: Option<Volatility>,
    ) -> Self {
        let rows_memory = MemoryConsumer::new("function").register(&session.runtime().memory_pool);
        let mut variables = Variables::default();
        variables.add_value("found", Value::boolean(false));
        variables.add_value(ROW_COUNT, Value::integer(0));
        let (outputs, columns, rows, caught) = Default::default();
        Self {
            session,
            execute,
            volatility,
            variables,
            outputs,
            columns,
            result_domains: Vec::new(),
            returns_set: false,
            rows,
            caught,
            cursors: BTreeMap::new(),
            rows_bytes: 0,
            session_state: Mutex::default(),
            variables_memory: rows_memory.new_empty(),
            rows_memory,
        }
    }

    fn session_state(&self) -> Arc<SessionState> {
        let mut known = self.session_state.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(known.get_or_insert_with(|| {
            Arc::new(SessionState {
                context: self.session.statement_context(),
                zone: self.session.zone(),
            })
        }))
    }

    /// Notes that the settings, the role or the catalog may change.
    pub(crate) fn forget_session_state(&self) {
        *self.session_state.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Runs a statement whose variables are bound, and keeps about its first `rows_max` rows.
    pub(crate) async fn run_bound(
        &self,
        statement: &Statement,
        params: &[ScalarValue],
        rows_max: u64,
    ) -> Result<Outcome> {
        self.forget_session_state();
        let memory = self.rows_memory.new_empty();
        let (rows, count) =
            match (self.execute)(self.session, statement, params, self.volatility).await? {
                Executed::Done => (None, None),
                Executed::Changed(count) => (None, Some(count)),
                Executed::Rows(mut stream) => {
                    let (mut kept, mut count) = (Vec::new(), 0);
                    while let Some(batch) = stream.try_next().await? {
                        if count < rows_max {
                            memory.try_grow(batch.columns().iter().map(array_bytes).sum())?;
                            kept.push(batch.clone());
                        }
                        count += batch.num_rows() as u64;
                    }
                    (Some(concat_batches(&stream.schema(), &kept)?), Some(count))
                }
            };
        self.session.system.forget_sizes();
        let mut columns = rows.iter().flat_map(RecordBatch::columns);
        let mut domains = Vec::new();
        if columns.any(|values| values.logical_null_count() > 0) && self.has_domain() {
            // A NULL whose domain cannot be told is checked like any other.
            let found = self.session.domains_of(statement, params).await.unwrap_or_default();
            domains.extend(found.into_iter().map(|one| Some(one?.name())));
        }
        let columns = rows.iter().flat_map(|rows| {
            let pairs = rows.schema_ref().fields().iter().zip(rows.columns());
            pairs.map(|(field, values)| result_column(self.session, field, values))
        });
        Ok(Outcome { columns: columns.collect(), rows, count, domains, _memory: memory })
    }

    /// Returns whether a variable or a column of the result has a domain.
    fn has_domain(&self) -> bool {
        let has_domain = |value: &Value| value.domain.is_some();
        self.result_domains.iter().any(Option::is_some)
            || self.columns.iter().any(|ty| {
                matches!(ty, ast::DataType::Custom(..))
                    && self.null_of(ty).is_ok_and(|null| has_domain(&null))
            })
            || self.variables.all.iter().any(|variable| match &variable.content {
                Content::Scalar(value) => has_domain(value),
                Content::Record { fields, .. } => fields.iter().any(|(_, value)| has_domain(value)),
            })
    }

    pub(crate) async fn run_statement(
        &self,
        statement: &Tree<Statement>,
        variables: &Variables,
        rows_max: u64,
    ) -> Result<Outcome> {
        let step = PreparedStep::from_statement(self.session, statement, variables)?;
        Box::pin(self.run_bound(&step.statement, &step.parameters(variables)?, rows_max)).await
    }

    pub(crate) async fn run(&self, source: &Source, rows_max: u64) -> Result<Outcome> {
        let (statements, given) = match source {
            Source::Written(statement) => {
                return self
                    .run_statement(
                        Result::as_ref(statement).map_err(Error::clone)?,
                        &self.variables,
                        rows_max,
                    )
                    .await;
            }
            Source::OfCursor(number, query) => {
                return self
                    .run_statement(query, &self.variables_of_cursor(*number), rows_max)
                    .await;
            }
            Source::Computed(text, using) => self.parse_dynamic(text, using).await?,
        };
        let mut last = Outcome {
            rows: None,
            count: None,
            columns: Vec::new(),
            domains: Vec::new(),
            _memory: self.rows_memory.new_empty(),
        };
        for statement in statements {
            last = self.run_statement(&statement.into(), &given, rows_max).await?;
        }
        Ok(last)
    }

    /// Returns the statements of an EXECUTE, and the values of its USING.
    pub(crate) async fn parse_dynamic(
        &self,
        text: &Tree<Expr>,
        using: &[Tree<Expr>],
    ) -> Result<(Vec<Statement>, Variables)> {
        let text = self.text(text).await?.ok_or_else(|| {
            Error::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "query string argument of EXECUTE is null")
        })?;
        let mut given = Variables { numbered: (0..using.len()).collect(), ..Variables::default() };
        for (expression, number) in using.iter().zip(1..) {
            match self.variables.record(expression) {
                Some((fields, is_null)) => given.add(
                    &format!("${number}"),
                    Content::Record { fields: fields.clone(), is_null, is_typed: true },
                ),
                None => given.add_value("", self.value(expression, None).await?),
            }
        }
        Ok((self.session.parse(&text)?, given))
    }

    /// Computes an expression, as a value of a type if one is given.
    pub(crate) async fn value(
        &self,
        expression: &Tree<Expr>,
        ty: Option<&ast::DataType>,
    ) -> Result<Value> {
        let step = PreparedStep::from_expression(self.session, expression, ty, &self.variables)?;
        let mut value =
            self.compute(&step.statement, &step.parameters(&self.variables)?, ty).await?;
        if !value.is_null() {
            return Ok(value);
        }
        if let Some(variable) = self.variables.scalar(expression) {
            value.domain.clone_from(&variable.domain);
        } else if ty.is_some() && self.has_domain() {
            value.domain = Box::pin(self.domain_of(expression)).await;
        }
        Ok(value)
    }

    /// Returns the domain that an expression has before it is converted. A NULL whose domain cannot
    /// be told is checked like any other.
    async fn domain_of(&self, expression: &Tree<Expr>) -> Option<ast::ObjectName> {
        let step =
            PreparedStep::from_expression(self.session, expression, None, &self.variables).ok()?;
        let params = step.parameters(&self.variables).ok()?;
        let domain = self.session.domains_of(&step.statement, &params).await.ok()?.pop()??;
        Some(domain.name())
    }

    pub(crate) async fn converted(
        &self,
        value: Value,
        ty: Option<&ast::DataType>,
    ) -> Result<Value> {
        let Some(to) = ty.filter(|_| value.ty.as_ref() != ty) else { return Ok(value) };
        if !value.is_null() && value.ty.as_ref().is_some_and(|from| are_synonyms(from, to)) {
            return Ok(Value::new(value.array, Some(to.clone())));
        }
        let conversion = Conversion::prepare(self.session, &value, to)?;
        self.compute(&conversion.statement, value.parameter()?.as_slice(), ty).await
    }

    /// Converts a value for the place of another, and checks it against the domain of that place.
    pub(crate) async fn assigned(&self, value: Value, place: &Value) -> Result<Value> {
        let value = self.converted(value, place.ty.as_ref()).await?;
        if let Some(name) = place.domain.clone() {
            self.converted(value.clone(), Some(&ast::DataType::Custom(name, Vec::new()))).await?;
        }
        Ok(Value { domain: place.domain.clone(), ..value })
    }

    /// Does [`Self::assigned`], but takes a NULL that has the domain already, as from an outer join.
    async fn handed_on(&self, value: Value, place: &Value) -> Result<Value> {
        if place.domain.as_ref().is_some_and(|name| value.is_null_of(name)) {
            return Ok(Value { domain: place.domain.clone(), ..Value::null(place.ty.clone()) });
        }
        self.assigned(value, place).await
    }

    /// Checks the fields of a row against their domains. A NULL passes, since it may be that of an
    /// outer join or of a variable's unset field, which PostgreSQL does not check.
    pub(crate) async fn apply_domains(
        &self,
        row: &mut Fields,
        domains: &[Option<Value>],
    ) -> Result<()> {
        for ((_, value), place) in row.iter_mut().zip(domains) {
            match place {
                Some(place) if value.is_null() => value.clone_from(place),
                Some(place) => *value = self.assigned(value.clone(), place).await?,
                None => {}
            }
        }
        Ok(())
    }

    /// Runs the query of an expression.
    async fn compute(
        &self,
        query: &Statement,
        params: &[ScalarValue],
        ty: Option<&ast::DataType>,
    ) -> Result<Value> {
        let context = Arc::clone(&self.session_state().context);
        let computed = constant_value(self.session, context, query, params);
        // Only a statement finds the domain of a NULL.
        let computed =
            computed.filter(|(_, value)| value.logical_null_count() == 0 || !self.has_domain());
        let mut value = match computed {
            Some((field, array)) if ty.is_none() || is_named(field.data_type()) => {
                let (ty, array) = result_column(self.session, &field, &array);
                Value::new(array, ty)
            }
            Some((_, array)) => Value::new(array, None),
            None => {
                let outcome = Box::pin(self.run_bound(query, params, 1)).await?;
                let only = outcome
                    .row(0)
                    .filter(|_| outcome.count <= Some(1))
                    .and_then(|mut row| row.pop());
                only.ok_or_else(|| {
                    Error::new(sqlstate::CARDINALITY_VIOLATION, "query returned more than one row")
                })?
                .1
            }
        };
        value.ty = ty.cloned().or(value.ty);
        if let Some(most) = ty.and_then(length_of)
            && self
                .text_of(&value)?
                .is_some_and(|text| text.trim_end_matches(' ').chars().count() as u64 > most)
        {
            return Err(Error::new(
                sqlstate::STRING_DATA_RIGHT_TRUNCATION,
                format!("value too long for a string of {most} characters"),
            ));
        }
        Ok(value)
    }

    pub(crate) async fn holds(&self, condition: &Tree<Expr>) -> Result<bool> {
        Ok(self.value(condition, Some(&ast::DataType::Boolean)).await?.scalar()? == true.into())
    }

    /// Computes an expression, and writes it as a client would get it.
    pub(crate) async fn text(&self, expression: &Tree<Expr>) -> Result<Option<String>> {
        let ty = self.variables.record(expression).map(|_| ast::DataType::Text);
        let value = self.value(expression, ty.as_ref()).await?;
        match value.scalar()? {
            ScalarValue::Boolean(value) => {
                Ok(value.map(|value| if value { "t" } else { "f" }.to_owned()))
            }
            _ => self.text_of(&value),
        }
    }

    fn text_of(&self, value: &Value) -> Result<Option<String>> {
        if value.is_null() {
            return Ok(None);
        }
        first_text(&value.array, &self.session_state().zone)
    }

    /// Computes a record; `None` if it is NULL.
    pub(crate) async fn record(&self, expression: &Tree<Expr>) -> Result<Option<Fields>> {
        if let Some((fields, is_null)) = self.variables.record(expression) {
            return Ok((!is_null).then(|| fields.clone()));
        }
        if matches!(expression.as_ref(), Expr::Value(value) if value.value == ast::Value::Null) {
            return Ok(None);
        }
        let items = expression.derived(row_items);
        let Some(items) = items.as_ref() else {
            return Err(Error::unsupported("this expression as a record")
                .hint("use a variable, ROW(…) or SELECT … INTO"));
        };
        let mut fields = Vec::new();
        for item in items {
            fields.push((format!("f{}", fields.len() + 1), self.value(item, None).await?));
        }
        Ok(Some(fields))
    }

    /// Returns the variable of a target, and the value that it names unless it is a whole record.
    fn place(&mut self, target: &Target) -> Result<(usize, Option<&mut Value>)> {
        let (at, field) = self.variables.find(target).ok_or_else(|| {
            Error::syntax(format!("\"{}\" is not a known variable", target.join(".")))
        })?;
        let variable = &mut self.variables.all[at];
        if variable.is_constant {
            return Err(Error::new(
                crate::conditions::ERROR_IN_ASSIGNMENT,
                format!("variable \"{}\" is declared CONSTANT", variable.name),
            ));
        }
        Ok((
            at,
            match (&mut variable.content, field) {
                (Content::Scalar(value), _) => Some(value),
                (Content::Record { fields, is_null, .. }, Some(field)) => {
                    *is_null = false;
                    Some(
                        &mut fields
                            .iter_mut()
                            .find(|(own, _)| own == field)
                            .ok_or_else(|| no_field(&target[0], field))?
                            .1,
                    )
                }
                (Content::Record { .. }, None) => None,
            },
        ))
    }

    pub(crate) async fn assign(&mut self, target: &Target, expression: &Tree<Expr>) -> Result<()> {
        let row = match self.place(target)?.1.map(|old| old.ty.clone()) {
            Some(ty) => Some(vec![(String::new(), self.value(expression, ty.as_ref()).await?)]),
            None => {
                let at = self.place(target)?.0;
                let count = match &self.variables.all[at].content {
                    Content::Record { fields, is_typed: true, .. } => fields.len(),
                    _ => 0,
                };
                self.record_of(expression, count).await?
            }
        };
        self.assign_row(std::slice::from_ref(target), row).await
    }

    /// Gives a row to a record, or its values to as many targets.
    pub(crate) async fn assign_row(
        &mut self,
        targets: &[Target],
        row: Option<Fields>,
    ) -> Result<()> {
        let nth = |at: usize| {
            row.as_ref()
                .and_then(|row| row.get(at))
                .map_or_else(|| Value::null(None), |(_, value)| value.clone())
        };
        for (position, target) in targets.iter().enumerate() {
            let (at, old) = self.place(target)?;
            if let Some(old) = old.cloned() {
                let value = self.handed_on(nth(position), &old).await?;
                if value.is_null() && self.variables.all[at].not_null {
                    return Err(Error::new(
                        sqlstate::NULL_VALUE_NOT_ALLOWED,
                        format!("variable \"{}\" is declared NOT NULL", target.join(".")),
                    ));
                }
                if let Some(old) = self.place(target)?.1 {
                    *old = value;
                }
            } else if let Content::Record { mut fields, is_typed, .. } =
                self.variables.all[at].content.clone()
            {
                match &row {
                    Some(row) if !is_typed => fields.clone_from(row),
                    // A query without a row gives NULLs, whatever the domains say.
                    _ if row.iter().flatten().all(|(_, value)| value.is_null()) => {
                        for (at, (_, old)) in fields.iter_mut().enumerate() {
                            old.array = self.converted(nth(at), old.ty.as_ref()).await?.array;
                        }
                    }
                    _ => {
                        for (at, (_, old)) in fields.iter_mut().enumerate() {
                            *old = self.handed_on(nth(at), old).await?;
                        }
                    }
                }
                self.variables.all[at].content =
                    Content::Record { fields, is_null: row.is_none(), is_typed };
            }
        }
        let bytes = self.variables.all.iter().map(|variable| match &variable.content {
            Content::Scalar(value) => array_bytes(&value.array),
            Content::Record { fields, .. } => {
                fields.iter().map(|(_, value)| array_bytes(&value.array)).sum()
            }
        });
        reserve(&self.variables_memory, bytes.sum())
    }

    /// Adds the value of an expression to the result, or else those of the output variables.
    pub(crate) async fn emit(&mut self, expression: Option<&Tree<Expr>>) -> Result<()> {
        let row = match (expression, self.columns.as_slice()) {
            (Some(expression), [ty]) if self.variables.record(expression).is_none() => {
                // Only a user's type may be a domain.
                let base = match ty {
                    ast::DataType::Custom(..) => self.null_of(ty)?.ty,
                    built_in => Some(built_in.clone()),
                };
                vec![(String::new(), self.value(expression, base.as_ref()).await?)]
            }
            (Some(expression), all) => self
                .record_of(expression, all.len())
                .await?
                .unwrap_or_else(|| vec![(String::new(), Value::null(None)); all.len()]),
            (None, _) => self.output_row().await?,
        };
        self.emit_row(row).await
    }

    /// Returns the values of the OUT arguments. A record among several is one of them, as a text.
    async fn output_row(&self) -> Result<Fields> {
        let mut row = Vec::new();
        for variable in self.outputs.iter().map(|at| &self.variables.all[*at]) {
            let value = match &variable.content {
                Content::Scalar(value) => value.clone(),
                Content::Record { fields, .. } if self.columns.len() > self.outputs.len() => {
                    return Ok(fields.clone());
                }
                Content::Record { .. } => {
                    self.value(
                        &Expr::Identifier(sql::ast::quoted(&variable.name)).into(),
                        Some(&ast::DataType::Text),
                    )
                    .await?
                }
            };
            row.push((String::new(), value));
        }
        Ok(row)
    }

    pub(crate) async fn emit_rows(&mut self, outcome: &Outcome) -> Result<()> {
        let count = outcome.rows.as_ref().ok_or_else(no_rows)?.num_rows();
        for at in 0..if self.returns_set { count } else { count.min(1) } {
            self.emit_row(outcome.row(at).ok_or_else(no_rows)?).await?;
        }
        Ok(())
    }

    /// Does [`Self::record`] where the number of fields is known, so that any expression will do.
    async fn record_of(&self, expression: &Tree<Expr>, count: usize) -> Result<Option<Fields>> {
        let is_row = expression.derived(row_items).is_some();
        if count < 2 || is_row || self.variables.record(expression).is_some() {
            return self.record(expression).await;
        }
        let text = self.text_of(&self.value(expression, None).await?)?;
        text.map(|text| fields_of_text(&text, count)).transpose()
    }

    /// Takes a row apart whose only value is a record of so many fields. Any other row stays as it is.
    fn spread(&self, row: Fields, count: usize) -> Result<Fields> {
        let ([(_, record)], 2..) = (row.as_slice(), count) else { return Ok(row) };
        Ok(match self.text_of(record)? {
            Some(text) => fields_of_text(&text, count).unwrap_or(row),
            None => vec![(String::new(), Value::null(None)); count],
        })
    }

    async fn emit_row(&mut self, row: Fields) -> Result<()> {
        let mut row = self.spread(row, self.columns.len())?;
        if row.len() != self.columns.len() {
            let message =
                format!("the function returns {} columns, not {}", self.columns.len(), row.len());
            return Err(Error::new(sqlstate::DATATYPE_MISMATCH, message));
        }
        // A row of only NULLs stands for no row.
        if row.iter().any(|(_, value)| !value.is_null()) {
            for ((_, value), place) in row.iter().zip(&self.result_domains) {
                if let Some(place) = place
                    && value.is_null()
                {
                    self.handed_on(value.clone(), place).await?;
                }
            }
        }
        self.apply_domains(&mut row, &self.result_domains).await?;
        let mut texts = Vec::with_capacity(row.len());
        for ((_, value), ty) in row.into_iter().zip(&self.columns) {
            if matches!(ty, ast::DataType::Custom(name, _) if value.is_null_of(name)) {
                texts.push(None);
                continue;
            }
            let ty = if self.table_of(ty).is_some() { &ast::DataType::Text } else { ty };
            texts.push(self.text_of(&self.converted(value, Some(ty)).await?)?);
        }
        self.rows_bytes += catalog::routines::row_bytes(&texts);
        reserve(&self.rows_memory, self.rows_bytes)?;
        self.rows.push(texts);
        tokio::task::consume_budget().await;
        Ok(())
    }
}

fn reserve(memory: &MemoryReservation, bytes: usize) -> Result<()> {
    Ok(memory.try_resize(bytes.next_multiple_of(RESERVATION_STEP_BYTES))?)
}

/// Returns the fields of `(a, b)` or `ROW(a, b)`.
fn row_items(expression: &Expr) -> Option<Vec<Tree<Expr>>> {
    let items = match expression {
        Expr::Tuple(items) => items.iter().collect(),
        Expr::Function(call) => sql::ast::call(call).filter(|(name, _)| name == "row")?.1,
        _ => return None,
    };
    Some(items.into_iter().cloned().map(Tree::from).collect())
}

fn fields_of_text(record: &str, count: usize) -> Result<Fields> {
    let value =
        |text: Option<String>| text.as_deref().map_or_else(|| Value::null(None), Value::text);
    Ok(values::record::parse(record, count)?
        .into_iter()
        .map(|text| (String::new(), value(text)))
        .collect())
}
