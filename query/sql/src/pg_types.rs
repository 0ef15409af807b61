//! SQL types that DataFusion does not know by itself.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::logical_expr::planner::TypePlanner;
use datafusion::sql::sqlparser::ast;
use expressions::functions::objects;

use crate::parser::fold;

/// Types of PostgreSQL's catalog that are texts here.
const TEXTS: [&str; 8] =
    ["aclitem", "bpchar", "char", "cidr", "inet", "name", "pg_lsn", "pg_node_tree"];

/// SQL types that DataFusion does not know by itself.
#[derive(Debug)]
pub struct PgTypes;

impl TypePlanner for PgTypes {
    fn plan_type_field(
        &self,
        sql_type: &ast::DataType,
    ) -> datafusion::common::Result<Option<FieldRef>> {
        use ast::DataType as Sql;
        let found = match sql_type {
            Sql::CharacterVarying(_) | Sql::Character(_) | Sql::Uuid | Sql::JSON | Sql::JSONB => {
                DataType::Utf8
            }
            // Without a length FLOAT is PostgreSQL's float8.
            Sql::Float(ast::ExactNumberInfo::None) => DataType::Float64,
            Sql::Regclass => DataType::Int32,
            Sql::Custom(name, arguments) if arguments.is_empty() => {
                let name = name.0.last().and_then(|part| part.as_ident()).map(fold);
                match name.as_deref() {
                    // As elements of arrays: a single one is a call of a function (`desugar::casts`).
                    Some(name) if objects::cast_function(name).is_some() => DataType::Int32,
                    Some(name) if TEXTS.contains(&name) => DataType::Utf8,
                    _ => return Ok(None),
                }
            }
            _ => return Ok(None),
        };
        Ok(Some(Arc::new(Field::new("", found, true))))
    }
}
