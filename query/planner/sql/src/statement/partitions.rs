//! The statements about partitions, as parsed.

use datafusion::sql::sqlparser::ast::Expr;
use model::partitions::Strategy;

use crate::statement::definition::TableLike;
use crate::statement::ordinary::{CreateTable, TableKind};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartitionStatement {
    CreateParent(NewParent),
    /// `CREATE TABLE … PARTITION OF`.
    Create {
        name: Vec<String>,
        if_not_exists: bool,
        parent: Vec<String>,
        bounds: NewBounds,
    },
    /// ATTACH, or without bounds DETACH.
    Alter {
        parent: Vec<String>,
        if_exists: bool,
        name: Vec<String>,
        bounds: Option<NewBounds>,
    },
    /// `ALTER INDEX … ATTACH PARTITION`.
    AttachIndex {
        parent: Vec<String>,
        name: Vec<String>,
    },
}

/// `CREATE TABLE … PARTITION BY`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewParent {
    pub name: Vec<String>,
    pub if_not_exists: bool,
    pub columns: ParentColumns,
    pub kind: Option<TableKind>,
    pub strategy: Strategy,
    pub key: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ParentColumns {
    Listed(Box<CreateTable>),
    Like(TableLike),
}

/// `FOR VALUES …` or `DEFAULT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NewBounds {
    /// `None` is MINVALUE or MAXVALUE.
    Range(Option<Box<Expr>>, Option<Box<Expr>>),
    List(Vec<Expr>),
    Default,
}
