//! Runs the steps of PL/pgSQL: blocks with their handlers, branches, loops and RAISE.

use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::ast::{self, Expr};
use futures::future::BoxFuture;
use model::sqlstate;
use session::state::notice::Notice;
use sql::fragment::Fragment;
use sql::statement::routines::RoutineStatement;
use sql::tree::Tree;
use values::error::{Error, Result};

use crate::conditions::{self, catches, sqlstate_of};
use crate::frame::Frame;
use crate::invoke::with_stack;
use crate::program::{
    Block, Declaration, Declared, Destination, Label, ROW_COUNT, Raise, Repetition, SUBJECT,
    Source, Step, Target,
};
use crate::variables::{Content, Fields, Value, Variables, no_field};

/// The most notices that wait for the end of a statement, and the longest of them.
const NOTICES_MAX: usize = 10_000;
const NOTICE_BYTES_MAX: usize = 8 << 10;

/// How a step ends.
pub(crate) enum Flow {
    Next,
    Leave {
        continues: bool,
        label: Label,
    },
    /// With the row of a trigger.
    Return(Option<Fields>),
}

impl Frame<'_> {
    pub(crate) async fn block(&mut self, block: &Block) -> Result<Flow> {
        let (count, labels_count) = (self.variables.all.len(), self.variables.labels.len());
        for declaration in &block.declarations {
            Box::pin(self.declare(declaration)).await?;
        }
        self.variables
            .labels
            .extend(block.label.clone().map(|label| (label, self.variables.all.len())));
        let flow = if block.handlers.is_empty() {
            self.steps(&block.body).await?
        } else {
            Box::pin(self.guarded(block)).await?
        };
        self.variables.all.truncate(count);
        self.variables.labels.truncate(labels_count);
        Ok(match flow {
            Flow::Leave { label, .. } if label.is_some() && label == block.label => Flow::Next,
            other => other,
        })
    }

    /// Runs a block whose changes are undone if a handler catches an error.
    async fn guarded(&mut self, block: &Block) -> Result<Flow> {
        self.session.begin_for_routine();
        let (savepoint, count, labels_count) =
            (self.session.savepoint(), self.variables.all.len(), self.variables.labels.len());
        let cursors = self.open_cursors();
        let atomic = self.session.routines.nest(|own| own.may_commit = false);
        let error = match self.steps(&block.body).await {
            Ok(flow) => return Ok(flow),
            Err(error) => error,
        };
        drop(atomic);
        let found = block
            .handlers
            .iter()
            .find(|(caught, _)| caught.iter().any(|one| catches(one, error.sqlstate)));
        let Some((_, handler)) = found else { return Err(error) };
        self.session.start_again(&savepoint).await;
        self.forget_session_state();
        self.close_cursors_except(&cursors);
        // In PostgreSQL the handler may not have run.
        if error.sqlstate == sqlstate::FEATURE_NOT_SUPPORTED
            && self.session.notices_count() < NOTICES_MAX
            && error.message.len() <= NOTICE_BYTES_MAX
        {
            self.session.notice(Notice::warning(
                "01000",
                format!("a handler has caught: {}", error.message),
            ));
        }
        self.variables.all.truncate(count);
        self.variables.labels.truncate(labels_count);
        let details = error.details.as_deref().cloned().unwrap_or_default();
        for (name, text) in [
            ("sqlstate", Some(error.sqlstate.to_owned())),
            ("sqlerrm", Some(error.message.clone())),
            ("?pg_exception_hint", error.hint.clone()),
            ("?pg_exception_detail", details.text),
            ("?constraint_name", details.constraint),
            ("?table_name", details.table),
            ("?column_name", details.column),
        ] {
            self.variables.add_value(name, Value::text(&text.unwrap_or_default()));
        }
        self.caught.push(error);
        let flow = self.steps(handler).await;
        self.caught.pop();
        flow
    }

    async fn declare(&mut self, declaration: &Declaration) -> Result<()> {
        let record = |fields: Fields| Content::Record {
            is_typed: !fields.is_empty(),
            fields,
            is_null: true,
        };
        let content = match &declaration.declared {
            Declared::Type(ty) if let Some(name) = self.table_of(ty) => {
                record(self.row_type(&name).await?)
            }
            Declared::Type(ty) => Content::Scalar(self.null_of(ty)?),
            Declared::Alias(of) => return self.variables.add_alias(&declaration.name, of),
            Declared::Cursor { number, is_bound } => {
                let name = is_bound.then_some(declaration.name.as_str());
                Content::Scalar(self.declare_cursor(*number, name))
            }
            Declared::Record => record(Vec::new()),
            Declared::RowOf(table) => record(self.row_type(table).await?),
            Declared::TypeOf(name) => Content::Scalar(self.null_like(name).await?),
        };
        // Its default still sees an outer variable of its name.
        let (at, hidden) = (self.variables.all.len(), vec!["?declared".to_owned()]);
        self.variables.add(&hidden[0], content);
        self.variables.all[at].not_null = declaration.not_null;
        if let Some(default) = &declaration.default {
            self.assign(&hidden, default).await?;
        } else if let Content::Scalar(null) = &self.variables.all[at].content {
            self.assigned(null.clone(), null).await?;
        }
        let variable = &mut self.variables.all[at];
        (variable.name, variable.is_constant) = (declaration.name.clone(), declaration.is_constant);
        Ok(())
    }

    /// Returns the table whose rows a type stands for.
    pub(crate) fn table_of(&self, ty: &ast::DataType) -> Option<Vec<String>> {
        let ast::DataType::Custom(name, _) = ty else { return None };
        sql::ast::parts(name).ok().filter(|name| {
            self.session.relation_named(name).is_some()
                || (self.session.view_named(name).is_some()
                    && self.session.database_of_enum(name).is_none())
                || self.composite_fields(name).is_some()
        })
    }

    fn composite_fields(&self, name: &[String]) -> Option<Vec<model::ordinary::OrdinaryColumn>> {
        let database = self.session.database_of_enum(name)?;
        Some(database.enums.iter().find(|one| Some(&one.name) == name.last())?.fields()?.to_vec())
    }

    /// Returns a NULL of a type. That of a domain has the base type.
    pub(crate) fn null_of(&self, ty: &ast::DataType) -> Result<Value> {
        if let ast::DataType::Custom(name, _) = ty
            && let Ok(path) = sql::ast::parts(name)
            && let Some(home) = self.session.database_of_enum(&path)
            && let Some(own) = home.enums.iter().find(|one| Some(&one.name) == path.last())
            && let Some((column, _)) = own.domain()
        {
            return Ok(Value { domain: Some(name.clone()), ..Value::of_column(column, &home)? });
        }
        Ok(Value::null(Some(ty.clone())))
    }

    async fn null_like(&self, name: &[String]) -> Result<Value> {
        if let Some((at, None)) = self.variables.find(name)
            && let Content::Scalar(value) = &self.variables.all[at].content
        {
            return Ok(Value { domain: value.domain.clone(), ..Value::null(value.ty.clone()) });
        }
        let (table, column) = name.split_at(name.len() - 1);
        let found = self.row_type(table).await?.into_iter().find(|(own, _)| *own == column[0]);
        Ok(found.ok_or_else(|| no_field(&table.join("."), &column[0]))?.1)
    }

    pub(crate) async fn row_type(&self, table: &[String]) -> Result<Fields> {
        let defined = self.session.relation_named(table).and_then(|found| {
            let home = self.session.catalog().database_by_id(found.database).cloned()?;
            Some((found.definition()?.columns.clone(), home))
        });
        let composite = || self.composite_fields(table).zip(self.session.database_of_enum(table));
        if let Some((columns, home)) = defined.or_else(composite) {
            return columns
                .iter()
                .map(|one| Ok((one.name.clone(), Value::of_column(one, &home)?)))
                .collect();
        }
        let query = Fragment::dotted(table).clause("SELECT * FROM {0} LIMIT 0").statement()?.into();
        let outcome = self.run_statement(&query, &Variables::default(), 0).await?;
        let mut fields = outcome.row(0).unwrap_or_default();
        let domains = self.session.domains_of(&query, &[]).await?;
        let domains = domains.into_iter().map(|one| Some(one?.name()));
        fields.iter_mut().zip(domains).for_each(|((_, value), domain)| value.domain = domain);
        Ok(fields)
    }

    fn steps<'f>(&'f mut self, steps: &'f [Step]) -> BoxFuture<'f, Result<Flow>> {
        with_stack(Box::pin(async move {
            // A loop that never waits must still let a cancel and a timeout in.
            tokio::task::consume_budget().await;
            values::token::check()?;
            for step in steps {
                match self.step(step).await? {
                    Flow::Next => {}
                    other => return Ok(other),
                }
            }
            Ok(Flow::Next)
        }))
    }

    async fn step(&mut self, step: &Step) -> Result<Flow> {
        match step {
            Step::Block(block) => return self.block(block).await,
            Step::Assign(target, value) => self.assign(target, value).await?,
            Step::Branch { subject, branches, otherwise } => {
                let count = self.variables.all.len();
                if let Some(subject) = subject {
                    let subject = self.value(subject, None).await?;
                    self.variables.add_value(SUBJECT, subject);
                }
                let mut chosen = otherwise.as_ref();
                for (condition, steps) in branches {
                    if self.holds(condition).await? {
                        chosen = Some(steps);
                        break;
                    }
                }
                self.variables.all.truncate(count);
                return self
                    .steps(
                        chosen.ok_or_else(|| {
                            Error::new(conditions::CASE_NOT_FOUND, "case not found")
                        })?,
                    )
                    .await;
            }
            Step::Loop(label, repetition, body) => {
                return Box::pin(self.repeat(label.as_ref(), repetition, body)).await;
            }
            Step::Leave { continues, label, condition } => {
                if self.holds_if_given(condition.as_ref()).await? {
                    return Ok(Flow::Leave { continues: *continues, label: label.clone() });
                }
            }
            Step::Return(None) => return Ok(Flow::Return(None)),
            Step::Return(Some(row)) if self.columns.is_empty() => {
                return self.record(row).await.map(Flow::Return);
            }
            Step::Return(Some(value)) if !self.returns_set && self.outputs.is_empty() => {
                return self.emit(Some(value)).await.map(|()| Flow::Return(None));
            }
            Step::ReturnNext(value) if self.returns_set => self.emit(value.as_ref()).await?,
            Step::ReturnQuery(source) if self.returns_set => {
                let outcome = self.run(source, u64::MAX).await?;
                self.emit_rows(&outcome).await?;
                self.variables.set("found", Value::boolean(outcome.count > Some(0)));
                let count = outcome.count.unwrap_or(0);
                self.variables.set(ROW_COUNT, Value::integer(count.try_into().unwrap_or(i32::MAX)));
            }
            Step::Return(_) | Step::ReturnNext(_) | Step::ReturnQuery(_) => {
                return Err(Error::new(
                    sqlstate::DATATYPE_MISMATCH,
                    "this form of RETURN does not fit what the function returns",
                ));
            }
            Step::Raise(raise) => Box::pin(self.raise(raise)).await?,
            Step::RaiseAgain => {
                return Err(self.caught.last().cloned().unwrap_or_else(|| {
                    Error::new(
                        conditions::NO_ACTIVE_HANDLER,
                        "RAISE without parameters cannot be used outside an exception handler",
                    )
                }));
            }
            Step::Cursor(variable, action) => Box::pin(self.use_cursor(variable, action)).await?,
            Step::Run(source, destination) => Box::pin(self.run_into(source, destination)).await?,
        }
        Ok(Flow::Next)
    }

    async fn holds_if_given(&self, condition: Option<&Tree<Expr>>) -> Result<bool> {
        match condition {
            Some(condition) => self.holds(condition).await,
            None => Ok(true),
        }
    }

    async fn run_into(&mut self, source: &Source, destination: &Destination) -> Result<()> {
        let outcome = self.run(source, 1).await?;
        let count = outcome.count.unwrap_or(0);
        self.variables.set(ROW_COUNT, Value::integer(count.try_into().unwrap_or(i32::MAX)));
        let mut is_write = false;
        if let (Source::Written(statement), Some(_)) = (source, outcome.count) {
            self.variables.set("found", Value::boolean(count > 0));
            is_write = !matches!(statement.as_deref(), Ok(sql::statement::Statement::Query(_)));
        }
        if let (Some(_), Some(targets)) = (&outcome.rows, self.outputs_of_call(source)) {
            return self.assign_row(&targets?, outcome.row(0)).await;
        }
        match destination {
            Destination::Missing if outcome.rows.is_some() => {
                Err(Error::syntax("query has no destination for result data")
                    .hint("use PERFORM to discard its rows"))
            }
            Destination::Missing | Destination::Discarded => Ok(()),
            Destination::Variables { is_strict: true, .. } if count == 0 => {
                Err(Error::new(conditions::NO_DATA_FOUND, "query returned no rows"))
            }
            Destination::Variables { is_strict, .. } if count > 1 && (*is_strict || is_write) => {
                Err(Error::new(conditions::TOO_MANY_ROWS, "query returned more than one row"))
            }
            Destination::Variables { targets, .. } => {
                self.assign_row(targets, Some(outcome.row(0).ok_or_else(no_rows)?)).await
            }
        }
    }

    /// Returns the variables that a CALL gives for the outputs of its procedure; `None` for any other statement.
    fn outputs_of_call(&self, source: &Source) -> Option<Result<Vec<Target>>> {
        let Source::Written(statement) = source else { return None };
        let Ok(sql::statement::Statement::Routine(call)) = statement.as_deref() else {
            return None;
        };
        let RoutineStatement::Call { name, query } = &**call else { return None };
        let ast::TableFactor::Table { args: Some(given), .. } =
            &query.body.as_select()?.from.first()?.relation
        else {
            return None;
        };
        let mut all = self
            .session
            .routines_named(name)
            .into_iter()
            .map(|(_, one)| one)
            .filter(|one| one.is_procedure && one.outputs().next().is_some());
        let (Some(procedure), None) = (all.next(), all.next()) else {
            return Some(Err(Error::unsupported("outputs of an overloaded procedure in a body")));
        };
        let outputs = procedure
            .arguments
            .iter()
            .enumerate()
            .filter(|(_, one)| one.mode != model::routine::Mode::In);
        let targets: Option<_> = outputs
            .map(|(at, _)| crate::variables::name_of(sql::ast::plain(given.args.get(at)?)?))
            .collect();
        Some(targets.ok_or_else(|| {
            Error::syntax("each output of a procedure needs a variable at its position")
        }))
    }

    async fn repeat(
        &mut self,
        label: Option<&String>,
        repetition: &Repetition,
        body: &[Step],
    ) -> Result<Flow> {
        let (mut end, mut turns) = (None, 0);
        match repetition {
            Repetition::While(condition) => {
                while end.is_none() && self.holds_if_given(condition.as_ref()).await? {
                    end = self.turn(label, body).await?;
                }
                return Ok(end.unwrap_or(Flow::Next));
            }
            Repetition::Range { name, first, last, by, is_reverse } => {
                let (mut next, last) = (Some(self.bound(first).await?), self.bound(last).await?);
                let by = match by {
                    Some(by) => self.bound(by).await?,
                    None => 1,
                };
                if by <= 0 {
                    return Err(Error::new(
                        sqlstate::INVALID_PARAMETER_VALUE,
                        "BY value of FOR loop must be greater than zero",
                    ));
                }
                while end.is_none()
                    && let Some(number) =
                        next.filter(|next| if *is_reverse { *next >= last } else { *next <= last })
                {
                    self.variables.add_value(name, Value::integer(number));
                    end = self.turn(label, body).await?;
                    self.variables.all.pop();
                    (next, turns) =
                        (number.checked_add(if *is_reverse { -by } else { by }), turns + 1);
                }
            }
            Repetition::Rows(targets, source) => {
                let outcome = self.run(source, u64::MAX).await?;
                let rows = outcome.rows.as_ref().ok_or_else(no_rows)?;
                while end.is_none() && turns < rows.num_rows() {
                    self.assign_row(targets, outcome.row(turns)).await?;
                    (end, turns) = (self.turn(label, body).await?, turns + 1);
                }
            }
            Repetition::Cursor(targets, variable, source) => {
                let name = Box::pin(self.open_updatable(variable, source)).await?;
                while end.is_none()
                    && let fetched = self.fetch_next(&name).await?
                    && fetched.count > Some(0)
                {
                    self.assign_row(targets, fetched.row(0)).await?;
                    (end, turns) = (self.turn(label, body).await?, turns + 1);
                }
                self.session.close_cursor(&name);
            }
        }
        self.variables.set("found", Value::boolean(turns > 0));
        Ok(end.unwrap_or(Flow::Next))
    }

    /// Runs the body of a loop once. Returns how the loop ends, if it does.
    async fn turn(&mut self, own: Option<&String>, body: &[Step]) -> Result<Option<Flow>> {
        Ok(match self.steps(body).await? {
            Flow::Next => None,
            Flow::Leave { continues, label } if label.is_none() || label.as_ref() == own => {
                (!continues).then_some(Flow::Next)
            }
            other => Some(other),
        })
    }

    async fn bound(&self, bound: &Tree<Expr>) -> Result<i32> {
        match self.value(bound, Some(&ast::DataType::Integer(None))).await?.scalar()? {
            ScalarValue::Int32(Some(number)) => Ok(number),
            _ => Err(Error::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                "a bound of a FOR loop cannot be null",
            )),
        }
    }

    async fn raise(&self, raise: &Raise) -> Result<()> {
        let (severity, usual) = match raise.level.as_str() {
            "exception" => (None, conditions::RAISE_EXCEPTION),
            "warning" => (Some("WARNING"), sqlstate::WARNING),
            "notice" => (Some("NOTICE"), sqlstate::SUCCESSFUL_COMPLETION),
            "info" => (Some("INFO"), sqlstate::SUCCESSFUL_COMPLETION),
            _ => return Ok(()),
        };
        let mut error = Error::new(raise.sqlstate.unwrap_or(usual), "");
        for (at, part) in raise.format.iter().enumerate() {
            error.message += part;
            if let Some(argument) = raise.arguments.get(at) {
                error.message += self.text(argument).await?.as_deref().unwrap_or("<NULL>");
            }
        }
        for (name, value) in &raise.options {
            let text = self.text(value).await?.ok_or_else(|| {
                Error::new(
                    sqlstate::NULL_VALUE_NOT_ALLOWED,
                    "RAISE statement option cannot be null",
                )
            })?;
            match name.as_str() {
                "message" => error.message = text,
                "errcode" => error.sqlstate = sqlstate_of(&text)?,
                "hint" => error.hint = Some(text),
                "detail" => error = error.detail(text),
                "table" => error.details.get_or_insert_default().table = Some(text),
                "column" => error.details.get_or_insert_default().column = Some(text),
                "constraint" => error.details.get_or_insert_default().constraint = Some(text),
                other => return Err(Error::unsupported(format!("the option {other} of RAISE"))),
            }
        }
        let Some(severity) = severity else { return Err(error) };
        error.message.truncate(error.message.floor_char_boundary(NOTICE_BYTES_MAX));
        if self.session.notices_count() < NOTICES_MAX {
            self.session.notice(Notice {
                severity,
                sqlstate: error.sqlstate,
                message: error.message,
            });
        }
        Ok(())
    }
}

pub(crate) fn no_rows() -> Error {
    Error::syntax("a statement that returns rows is expected")
}
