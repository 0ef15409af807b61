//! The names of the backslash commands, and their summary.

use crate::input::{Piece, split_command};

pub(super) const HELP: &str = r"Asking
  \g [FILE], \gx      run the statement before it, or the last one; \gx as records
  \watch [SECONDS]    run it again and again, until Ctrl-C
  \plot               draw it: time or number, then values, and names of series
  \e [FILE]           edit it, or a file, and run that
Looking
  \l, \dn             databases
  \d, \dt             tables                \d NAME    a table with its keys, retention and size
  \dt[+] [PATTERN]    tables such as weather.* or *.*; + with their sizes
  \dv                 views                 \dm        materialized views
  \di                 indexes               \ds        sequences
  \du                 users                 \dp        privileges
  \tenants            tenants and quotas    \nodes     the nodes of the cluster
  \problems           what is stuck, behind or failing
  \df [PATTERN]       functions             \h [WORDS] a statement, clause or function
Answers
  \x                  records on and off    \timing    times on and off
  \format NAME        table, csv, tsv, json or nd-json
  \pset NAME [VALUE]  psql's format, null, fieldsep, footer or tuples_only; also \a, \f, \t
  \o [FILE]           to a file, or back to the terminal
  \pager              pager on and off
Scripts
  \set [NAME [VALUE]] a variable, for :NAME or :'NAME'      \unset NAME
  \gset [PREFIX]      variables from the row of a query     \getenv NAME VARIABLE
  \gexec              run each value of a query as a statement
  \if, \elif, \else, \endif                                 \echo, \qecho, \warn TEXT
Files
  \i FILE             run a file            \ir FILE   one beside the present file
  \import FILE... [TABLE] [OPTION=VALUE ...]   files into a new or an existing table
  \copy TABLE FROM 'FILE' [WITH (...)]   rows of a file into a table
  \copy TABLE TO 'FILE' [WITH (...)]     rows of a table, or of (a query), into a file
Connection
  \c [NAME [USER]]    another database      \conninfo  who is connected to what
  \password [USER]    a new password        \q, exit   quit
  \! COMMAND          run a command of the shell
Statements end with a semicolon; Tab completes.
";

/// The commands that use the present connection.
const REMOTE: &str = "conninfo copy d df di dm dn dp ds dt du dv g gexec gset gx import l list nodes password \
    plot problems tenants watch z";
/// The others. Those in a file that `\i` runs are judged one by one.
const LOCAL: &str = "! ? a c change_tenant connect e echo edit elif else endif f format getenv h help i if \
    include include_relative ir o out pager pset q qecho quit restrict set t timing unrestrict unset warn x";

pub(crate) fn all() -> impl Iterator<Item = &'static str> {
    REMOTE.split(' ').chain(LOCAL.split(' '))
}

/// Returns whether a piece uses the present connection.
pub(super) fn needs_server(piece: &Piece) -> bool {
    let Piece::Command(command, _) = piece else { return true };
    match split_command(command) {
        ("c" | "connect", "") => true,
        (name, _) => !LOCAL.split(' ').any(|local| local == name),
    }
}

/// Returns the error for an unknown command, with the nearest known one.
pub(super) fn unknown(name: &str) -> String {
    let lower = name.to_lowercase();
    let likeness = |known| {
        strsim::normalized_damerau_levenshtein(&lower, known) + strsim::jaro_winkler(&lower, known)
    };
    let nearest = all().max_by(|a, b| likeness(a).total_cmp(&likeness(b))).unwrap_or("?");
    format!("invalid command \\{name}; try \\{nearest}, or \\? for all")
}
