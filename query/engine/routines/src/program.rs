//! The syntax tree of PL/pgSQL. Each expression and statement keeps its prepared forms.

use datafusion::sql::sqlparser::ast::{DataType, Expr};
use sql::statement::Statement;
use sql::tree::Tree;
use values::error::Result;

/// A variable, or a record and its field.
pub(crate) type Target = Vec<String>;
/// A label, if one is written.
pub(crate) type Label = Option<String>;

pub(crate) struct Block {
    pub label: Label,
    pub declarations: Vec<Declaration>,
    pub body: Vec<Step>,
    /// Whether COMMIT, ROLLBACK or CALL comes before its end.
    pub may_end_transaction: bool,
    /// Each with the SQLSTATEs that it catches; an empty one is OTHERS.
    pub handlers: Vec<(Vec<&'static str>, Vec<Step>)>,
}

pub(crate) struct Declaration {
    pub name: String,
    pub declared: Declared,
    pub is_constant: bool,
    pub not_null: bool,
    pub default: Option<Tree<Expr>>,
}

pub(crate) enum Declared {
    Type(DataType),
    Record,
    /// `table%ROWTYPE`.
    RowOf(Vec<String>),
    /// `table.column%TYPE` or `variable%TYPE`.
    TypeOf(Vec<String>),
    /// `ALIAS FOR`, with a name or `$1`.
    Alias(String),
    /// A cursor, by its number in the body. One that is bound to a query has its variable's name.
    Cursor {
        number: usize,
        is_bound: bool,
    },
}

pub(crate) enum Step {
    Block(Block),
    Assign(Target, Tree<Expr>),
    /// IF and CASE. Without `otherwise` a branch must be taken.
    Branch {
        subject: Option<Tree<Expr>>,
        branches: Vec<(Tree<Expr>, Vec<Step>)>,
        otherwise: Option<Vec<Step>>,
    },
    Loop(Label, Repetition, Vec<Step>),
    /// EXIT and CONTINUE.
    Leave {
        continues: bool,
        label: Label,
        condition: Option<Tree<Expr>>,
    },
    Return(Option<Tree<Expr>>),
    ReturnNext(Option<Tree<Expr>>),
    ReturnQuery(Source),
    Raise(Raise),
    /// RAISE alone, in a handler.
    RaiseAgain,
    Run(Source, Destination),
    Cursor(CursorVariable, CursorAction),
}

/// A variable of type `refcursor`, whose value names a cursor.
#[derive(Clone)]
pub(crate) struct CursorVariable {
    /// Its name, or `$1`.
    pub name: String,
    /// The number of its declaration; `None` if its cursors belong to the session.
    pub number: Option<usize>,
    /// Whether a WHERE CURRENT OF of the body names it.
    pub is_updated: bool,
}

pub(crate) enum CursorAction {
    Open(Source),
    Fetch(Vec<Target>),
    Close,
}

pub(crate) enum Repetition {
    While(Option<Tree<Expr>>),
    Range {
        name: String,
        first: Tree<Expr>,
        last: Tree<Expr>,
        by: Option<Tree<Expr>>,
        is_reverse: bool,
    },
    Rows(Vec<Target>, Source),
    /// The rows of a cursor that has to be on each, for WHERE CURRENT OF.
    Cursor(Vec<Target>, CursorVariable, Source),
}

/// A statement of SQL.
pub(crate) enum Source {
    /// One that is not supported fails only if it is reached.
    Written(Result<Tree<Statement>>),
    /// EXECUTE, with the values of USING.
    Computed(Tree<Expr>, Vec<Tree<Expr>>),
    /// The query of a cursor, which sees the variables that were declared before that.
    OfCursor(usize, Tree<Statement>),
}

/// Where the rows of a statement go.
pub(crate) enum Destination {
    /// It must have none.
    Missing,
    Discarded,
    Variables {
        targets: Vec<Target>,
        is_strict: bool,
    },
}

pub(crate) struct Raise {
    /// In lower case.
    pub level: String,
    pub sqlstate: Option<&'static str>,
    /// The parts of the format, between which the arguments go.
    pub format: Vec<String>,
    pub arguments: Vec<Tree<Expr>>,
    pub options: Vec<(String, Tree<Expr>)>,
}

/// The variable that has the subject of a CASE.
pub(crate) const SUBJECT: &str = "?subject";
/// The variable that GET DIAGNOSTICS reads.
pub(crate) const ROW_COUNT: &str = "?row_count";
