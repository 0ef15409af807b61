//! Reads ALTER … SET SCHEMA, for every kind of object.

use datafusion::sql::sqlparser::parser::Parser;

use crate::parser::definition::{definition, if_exists};
use crate::parser::routines::signature;
use crate::parser::{Parsed, expect, name, take};
use crate::statement::Statement;
use crate::statement::definition::{Definition, Moved, SetSchema};

pub(super) fn statement(p: &mut Parser<'_>) -> Parsed<Statement> {
    expect(p, "ALTER")?;
    take(p, "MATERIALIZED");
    let (what, if_exists) = (name(p)?, if_exists(p));
    take(p, "ONLY");
    let named = signature(p)?;
    let kind = match (what.as_str(), named.inputs) {
        ("function" | "procedure" | "routine", inputs) => Moved::Function(inputs),
        ("table", None) => Moved::Table,
        ("view", None) => Moved::View,
        ("sequence", None) => Moved::Sequence,
        ("type", None) => Moved::Type,
        _ => {
            return Err(
                values::error::Error::unsupported(format!("SET SCHEMA of this {what}")).into()
            );
        }
    };
    expect(p, "SET")?;
    expect(p, "SCHEMA")?;
    definition(Definition::SetSchema(SetSchema {
        kind,
        name: named.name,
        if_exists,
        schema: name(p)?,
    }))
}
