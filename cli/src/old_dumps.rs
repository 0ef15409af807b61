//! Recognizes the dumps of CnosDB 0.5.0 and earlier, and tells the server to read their unmarked
//! definitions by the old rules.
// FORMAT: docs/formats/stored_sql.md

use crate::client::Client;

/// How the first line of `dump-ddl` begins. Old versions wrote none.
const DDL_HEADER: &[u8] = b"/* DDL of CnosDB ";
/// The major and the minor version of the first release whose dumps are not old.
const FIRST_CURRENT: (u32, u32) = (0, 6);

/// Returns whether the beginning of a file has the first line of `dump-ddl`. Users may have put
/// lines before it.
pub(crate) fn has_ddl_header(start: &[u8]) -> bool {
    start.windows(DDL_HEADER.len()).any(|bytes| bytes == DDL_HEADER)
}

/// Returns whether a text begins with the version of a release whose dumps are old.
pub(crate) fn is_old_version(text: &str) -> bool {
    let mut numbers = text.split('.').map_while(|number| number.parse::<u32>().ok());
    numbers.next().zip(numbers.next()).is_some_and(|version| version < FIRST_CURRENT)
}

/// Tells the server whether the dump that follows is old, also in the tenants that it enters.
pub(crate) async fn announce(client: &mut Client, is_old: bool) -> Result<(), String> {
    let setting = if is_old { "cnosdb.old_dump=on" } else { "cnosdb.old_dump=off" };
    let given = client.target.parameters.get("options").unwrap_or_default();
    let options = format!("{given} -c {setting}");
    client.target.parameters.set("options", options.trim_start());
    client.run(&format!("SET {setting}")).await.map(drop)
}

/// Returns what runs instead of a statement of an old `dump-ddl`, if that sets `cnosdb.dialect`.
/// Such lines enclose jobs, and the definitions of a tenant with separate databases.
pub(crate) fn replacement(statement: &str) -> Option<&'static str> {
    let statement = statement.trim().trim_end_matches(';');
    let stores_setting = || {
        let kinds = ["ALTER USER ", "ALTER TENANT ", "ALTER ROLE ", "ALTER DATABASE "];
        let ends = [" SET cnosdb.dialect = 'cnosdb'", " SET \"cnosdb\".\"dialect\" TO 'cnosdb'"];
        kinds.iter().any(|kind| statement.starts_with(kind))
            && ends.iter().any(|end| statement.ends_with(end))
    };
    match statement {
        "SET cnosdb.dialect = 'cnosdb'" => Some("SET cnosdb.old_dump = always"),
        "SET cnosdb.dialect = 'postgresql'" => Some("SET cnosdb.old_dump = off"),
        "RESET cnosdb.dialect" => Some("SET cnosdb.old_dump = on"),
        // The empty statement. The server refuses this value, and ignores the other.
        _ if stores_setting() => Some(""),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dumps_up_to_0_5_are_old() {
        for (version, is_old) in [
            ("0.4.0)", true),
            ("0.5.12)", true),
            ("0.6.0)", false),
            ("0.10.0)", false),
            ("1.0.0)", false),
        ] {
            assert_eq!(is_old_version(version), is_old, "{version}");
        }
        assert!(has_ddl_header(b"-- mine\n/* DDL of CnosDB 0.6.0 */;\n"));
        assert!(!has_ddl_header(b"CREATE USER IF NOT EXISTS \"root\""));
    }

    #[test]
    fn only_the_statements_of_the_retired_setting_are_replaced() {
        let cases = [
            ("SET cnosdb.dialect = 'cnosdb';", Some("SET cnosdb.old_dump = always")),
            ("ALTER USER \"a\" SET cnosdb.dialect = 'cnosdb';", Some("")),
            ("ALTER ROLE \"a\" SET \"cnosdb\".\"dialect\" TO 'cnosdb';", Some("")),
            ("ALTER USER \"a\" SET comment = ' SET cnosdb.dialect = ''cnosdb''';", None),
        ];
        for (statement, expected) in cases {
            assert_eq!(replacement(statement), expected, "{statement}");
        }
    }
}
