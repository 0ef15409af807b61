//! What the analyzer asks of a session.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::{Column, TableReference};
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::tokenizer::Location;
use model::user_type::UserType;
use model::{TableId, UserId};
use sql::access_marks::AccessMark;
use sql::marks::Mark;
use upgrade::OldRules;
use values::error::{Error, Result};

/// For each new column of a PIVOT, its value of each key as a string.
pub type PivotValues = Vec<Vec<Option<String>>>;

/// The objects that a session sees.
pub trait Catalog {
    /// Finds a table or a view, with the rights of `reader` if there is one.
    ///
    /// # Errors
    /// It does not exist, or the session may not read it.
    fn relation(&self, name: &[ast::Ident], reader: Option<UserId>) -> Result<Relation>;

    /// Finds a relation of which its reader gets only some rows or columns. For such a one,
    /// [`Self::relation`] fails. Returns `None` for any other name.
    ///
    /// # Errors
    /// The reader may use no part of it.
    fn restricted(&self, _name: &[ast::Ident], _usage: Usage) -> Result<Option<Restricted>> {
        Ok(None)
    }

    /// Finds an enum, a domain or a composite type.
    fn user_type(&self, name: &[String]) -> Option<UserType>;

    /// Returns the columns of an ordinary table or a hypertable, by the path of its [`Relation`].
    fn columns(&self, _path: &[String]) -> Vec<model::ordinary::OrdinaryColumn> {
        Vec::new()
    }

    /// Returns the columns of a table that have a domain or are arrays of one, each with that domain.
    fn domains(&self, _path: &[String], _rows: &dyn TableProvider) -> Vec<(String, UserType)> {
        Vec::new()
    }

    /// Returns the users' functions of a name, to be called in FROM or elsewhere.
    fn routines(&self, _name: &[String], _is_in_from: bool) -> Vec<Callable> {
        Vec::new()
    }

    /// Returns what runs a management function of TimescaleDB, whose inputs are those of one call.
    fn provided(&self, _routine: model::routine::Routine, _as_rows: bool) -> Option<Callable> {
        None
    }

    /// Returns what runs a chosen function, whose polymorphic types may have been replaced.
    ///
    /// # Errors
    /// The user may not call it.
    fn admit(&self, chosen: Callable, _is_in_from: bool, _is_in_view: bool) -> Result<Callable> {
        Ok(chosen)
    }

    /// Returns the OID that clients are told for the rows of a table; `None` if they get a `text`.
    fn row_type_oid(&self, _path: &[String]) -> Option<i32> {
        None
    }

    /// Undoes [`Self::row_type_oid`].
    fn table_of_row_type(&self, _oid: i32) -> Option<Vec<String>> {
        None
    }

    /// Returns the rules by which a view with an outdated mark was written.
    fn old_rules(&self, _mark: Mark) -> OldRules {
        OldRules::Cnosdb
    }

    /// Returns whether the statement may be one that an old release stored: that of a routine, a task or a dump.
    fn may_be_stored(&self) -> bool {
        false
    }

    /// Returns whether `CREATE EXTENSION` has created an extension in the tenant.
    fn has_extension(&self, _name: &str) -> bool {
        false
    }

    /// Returns whether an object has a name that PostgreSQL would truncate.
    fn has_long_name(&self, _name: &str) -> bool {
        false
    }

    /// Learns what a name in the statement's own text means.
    fn report(&self, _resolved: &Resolved<'_>) {}

    /// Returns a plan with the rows of a materialized view that reads what the view has stored, and whether it
    /// holds for this statement alone.
    ///
    /// # Errors
    /// What is stored does not fit the view.
    fn stored(&self, view: PlannedView, _state: &SessionState) -> Result<(LogicalPlan, bool)> {
        Ok((view.plan, false))
    }

    /// Returns the columns that name a series of a table, whose time is computed of some columns.
    /// It may return those too. A tag that is added later comes last.
    fn series_key(&self, _table: &dyn TableProvider, _time: &[&str]) -> Vec<String> {
        Vec::new()
    }

    /// Returns the columns that a table has declared as the name of its series.
    fn declared_series(&self, _table: &dyn TableProvider) -> Option<Vec<String>> {
        None
    }

    /// Returns the tags and the time of a series table, by which storage orders its rows.
    fn stored_order(&self, _table: &dyn TableProvider) -> Option<Vec<String>> {
        None
    }

    /// Returns the rows of a query of strings, which name the columns of a PIVOT. `pivot` tells that
    /// PIVOT from the others of the statement.
    ///
    /// # Errors
    /// The query cannot run here, or has not run yet.
    fn pivot_values(&self, _pivot: String, _query: LogicalPlan) -> Result<PivotValues> {
        Err(Error::unsupported("PIVOT without a list of values").hint("list them"))
    }

    /// Returns a table of timestamps, whose rows are made as they are read.
    fn time_steps(&self, steps: TimeSteps) -> Arc<dyn TableProvider>;
}

/// What a name means.
pub enum Resolved<'a> {
    /// A table, whose columns have this qualifier in the plan.
    Table { path: &'a [String], qualifier: &'a str },
    /// A view, whose columns have this qualifier.
    View { qualifier: &'a str },
    /// A column of the plan, with its name in the query.
    Column { column: &'a Column, name: &'a str, mention: Mention },
    /// A column without a qualifier, and the name of the item of FROM that has it.
    BareColumn { name: &'a ast::Ident, relation: &'a str },
    /// A quoted literal that is read as an enum or a composite type, or as an array of one.
    /// `definition` has the name of the type, with the labels of an enum.
    Literal { start: Location, definition: &'a str, is_array: bool },
    /// A field of a composite type.
    Field { name: &'a ast::Ident, type_name: &'a str },
    /// A call of a user's function, with the implicit cast of each argument.
    Call {
        routine: &'a model::routine::Routine,
        name: &'a ast::ObjectName,
        arguments: &'a [ast::FunctionArg],
        casts: &'a [Option<ast::DataType>],
    },
}

/// How a query mentions a column.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mention {
    Name,
    Wildcard,
    /// By its place, in a list of aliases.
    Alias,
    /// Outside of an aggregate, because a key that is grouped by determines it.
    Determined,
}

/// A user's function.
pub struct Callable {
    pub routine: model::routine::Routine,
    /// The same, with the schemas of its domains and composite types.
    pub qualified: model::routine::Routine,
    pub database: model::DatabaseId,
    /// The name, which may be empty, and the type of each column of its result.
    pub columns: Vec<(String, String)>,
    /// The same for each type of its inputs that is the row of a table.
    pub row_types: HashMap<String, Vec<(String, String)>>,
    /// The definitions of the columns of those tables.
    pub row_columns: HashMap<String, Vec<model::ordinary::OrdinaryColumn>>,
    /// Takes a value that is NULL for rows which do not reach it, then the inputs. In FROM it returns an
    /// array of rows of strings, elsewhere a string.
    pub function: Arc<datafusion::logical_expr::ScalarUDF>,
}

/// What a name in FROM means.
pub enum Relation {
    Table {
        /// The name of its scan.
        name: TableReference,
        /// Tenant, database and table: a column may be qualified by any end of these.
        path: Vec<String>,
        rows: Arc<dyn TableProvider>,
        /// The primary key of an ordinary table.
        key: Vec<String>,
        /// Whether the names of its columns come from files, so that `time` finds `Time`.
        ignores_case: bool,
        /// Whether it is a hypertable.
        is_hypertable: bool,
    },
    View(View),
}

pub struct View {
    pub path: Vec<String>,
    pub query: Box<ast::Query>,
    pub columns: Vec<String>,
    /// The mark of its query, if that has the rules of an old release and must be rewritten.
    pub old_mark: Option<Mark>,
    /// Whose rights its tables are read with, if not those of the session.
    pub reader: Option<UserId>,
    /// The functions that it is bound to. Their later overloads are no candidates.
    pub routines: Vec<model::routine::Routine>,
    /// Its id, if it is materialized.
    pub materialized: Option<TableId>,
    /// Whether it has the option `security_barrier`.
    pub is_barrier: bool,
}

/// How a query uses a relation.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    /// Whose privileges it is read with, if not those of the session.
    pub reader: Option<UserId>,
    pub mark: Option<AccessMark>,
    /// Whether a materialized view reads it, which stores the same rows for all its readers.
    pub is_materialized: bool,
}

/// A relation with all its rows, and what its reader gets of them.
pub struct Restricted {
    pub relation: Relation,
    pub id: TableId,
    /// Its name in errors, such as `table readings`.
    pub description: String,
    /// The lowest first. No condition of one sees the rows that an earlier one hides.
    pub filters: Vec<RowFilter>,
    /// The columns that may be read; `None` for all.
    pub columns: Option<Vec<String>>,
}

/// The conditions that the visible rows of a relation meet.
pub struct RowFilter {
    /// What they call the relation.
    pub path: Vec<String>,
    pub conditions: Vec<ast::Expr>,
    /// Whose privileges their subqueries read with.
    pub reader: UserId,
    /// Whether they are policies, which must not come back to their own relation.
    pub are_policies: bool,
}

/// A materialized view whose query is analyzed.
pub struct PlannedView {
    pub id: TableId,
    pub plan: LogicalPlan,
    /// Whether another materialized view reads it.
    pub is_nested: bool,
}

/// `generate_series` or `range` of timestamps in FROM.
pub struct TimeSteps {
    /// One row: the first timestamp, the last one and the step.
    pub arguments: LogicalPlan,
    pub includes_last: bool,
}
