//! Functions in FROM whose rows have several columns: `json_each`, `json_to_record` and `json_to_recordset`.

use datafusion::sql::sqlparser::ast::{self, DataType, Expr};
use expressions::functions::json;
use values::error::{Error, Result};

use crate::ast::cast_to;
use crate::desugar::{function, text};
use crate::parser::fold;

/// The name under which [`Records::columns`] read a row.
pub(super) const RECORD: &str = "__record";

/// The rows of such a function.
pub(super) struct Records {
    /// Called with the function's arguments in a select list, it gives one value for each row.
    pub(super) source: String,
    pub(super) columns: Vec<(Expr, ast::Ident)>,
}

/// Returns the rows of a function, if they have several columns. `declared` are the columns of its alias.
pub(super) fn of(called: &str, declared: &[ast::TableAliasColumnDef]) -> Result<Option<Records>> {
    let field =
        |reader, name: &str| function(reader, vec![Expr::Identifier(RECORD.into()), text(name)]);
    let source = match called {
        "json_each" | "jsonb_each" | "json_each_text" | "jsonb_each_text" => {
            let columns = ["key", "value"].map(|name| (field("get_field", name), name.into()));
            return Ok(Some(Records { source: called.to_owned(), columns: columns.into() }));
        }
        "json_to_record" => json::CHECKED,
        "jsonb_to_record" => json::BINARY,
        "json_to_recordset" => "json_array_elements",
        "jsonb_to_recordset" => "jsonb_array_elements",
        _ => return Ok(None),
    };
    let column = |column: &ast::TableAliasColumnDef| {
        let data_type = column.data_type.clone()?;
        let reader = match data_type {
            DataType::JSON | DataType::JSONB => json::RECORD_JSON,
            DataType::Array(_) => json::RECORD_ARRAY,
            _ => json::RECORD_TEXT,
        };
        Some((cast_to(field(reader, &fold(&column.name)), data_type), column.name.clone()))
    };
    let columns = declared.iter().map(column).collect::<Option<Vec<_>>>();
    let columns = columns.filter(|columns| !columns.is_empty()).ok_or_else(|| {
        let message = "a column definition list is required for functions returning \"record\"";
        Error::syntax(message).hint(format!("write {called}(…) AS r (a integer, b text)"))
    })?;
    Ok(Some(Records { source: source.to_owned(), columns }))
}
