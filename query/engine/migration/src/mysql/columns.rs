//! The types and defaults of MySQL's columns in PostgreSQL's terms.

use values::quoting::{name, text};

/// How a column is stored here, and read there.
pub(super) struct Mapping {
    pub(super) type_sql: String,
    pub(super) expression: String,
    /// Whether the type here is another kind of type, and not only a wider one.
    pub(super) is_changed: bool,
}

/// `declared` is a type such as `decimal(10,2) unsigned`.
pub(super) fn map(column: &str, declared: &str) -> Mapping {
    let kind = declared.split(['(', ' ']).next().unwrap_or_default();
    let sizes = declared.split(['(', ')']).nth(1).unwrap_or_default();
    let mut sizes = sizes.split(',').map(|size| size.parse::<u32>().unwrap_or(0));
    let (size, scale) = (sizes.next().unwrap_or(0), sizes.next().unwrap_or(0));
    let column = name(column);
    let same = |type_sql: &str| Mapping {
        type_sql: type_sql.to_owned(),
        expression: column.clone(),
        is_changed: false,
    };
    let changed = |type_sql: &str| Mapping { is_changed: true, ..same(type_sql) };
    match (kind, declared.contains(" unsigned")) {
        ("tinyint", _) | ("smallint", false) => same("smallint"),
        ("smallint" | "mediumint", _) | ("int", false) => same("integer"),
        ("int", true) | ("bigint", false) => same("bigint"),
        ("bigint", true) => changed("numeric(20,0)"),
        ("decimal", _) if size <= 38 => same(&format!("numeric({size},{scale})")),
        ("decimal", _) => changed("numeric"),
        // MySQL prints only six digits of a float.
        ("float", _) => Mapping { expression: format!("{column} + 0e0"), ..same("real") },
        ("double", _) => same("double precision"),
        ("bit", _) => Mapping {
            expression: format!("CAST({column} AS UNSIGNED)"),
            ..changed(if size < 64 { "bigint" } else { "numeric(20,0)" })
        },
        ("char" | "varchar", _) if size > 0 => same(&format!("varchar({size})")),
        ("tinytext" | "text" | "mediumtext" | "longtext", _) => same("text"),
        (
            "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" | "vector",
            _,
        ) => Mapping {
            expression: format!(r"CONCAT('\\x', HEX({column}))"),
            is_changed: kind == "vector",
            ..same("bytea")
        },
        ("date" | "uuid", _) => same(kind),
        ("json", _) => same("jsonb"),
        ("datetime", _) => same(&format!("timestamp({size})")),
        ("timestamp", _) => same(&format!("timestamptz({size})")),
        ("time", _) => changed("interval"),
        ("year", _) => changed("smallint"),
        _ if ["geom", "point", "linestring", "polygon", "multi"]
            .iter()
            .any(|start| kind.starts_with(start)) =>
        {
            Mapping { expression: format!("ST_AsText({column})"), ..changed("text") }
        }
        _ => changed("text"),
    }
}

/// Translates a default as MariaDB writes it, if it is a constant or the current time.
pub(super) fn default(expression: &str, type_sql: &str) -> Option<String> {
    let lower = expression.to_ascii_lowercase();
    let function = lower.trim_end_matches(|letter: char| "()0123456".contains(letter));
    if ["current_timestamp", "now"].contains(&function) {
        return Some("now()".to_owned());
    }
    if let Some(bits) = lower.strip_prefix("b'").and_then(|rest| rest.strip_suffix('\'')) {
        return u64::from_str_radix(bits, 2).ok().map(|number| number.to_string());
    }
    if expression.parse::<f64>().is_ok_and(f64::is_finite) {
        return Some(text(expression));
    }
    let quoted = expression.strip_prefix('\'')?.strip_suffix('\'')?;
    let is_plain = type_sql != "bytea" && !quoted.replace("''", "").contains(['\'', '\\']);
    is_plain.then(|| expression.to_owned())
}
