//! Reads DO, and the statements about functions, triggers and PostgreSQL's own extensions.

use datafusion::sql::sqlparser::ast::{self, DataType};
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Span, Token};
use model::ordinary::ColumnType;
use model::routine::{
    Argument, Event, Language, Mode, RECORD, Routine, TRIGGER, Trigger, VOID, Volatility,
};
use model::user_type::UserType;
use values::error::Error;

use crate::dump_notes::Note;
use crate::parser::definition::{cascade, if_exists, if_not_exists};
use crate::parser::ordinary::refused;
use crate::parser::ordinary::types::converted;
use crate::parser::{Parsed, expect, fold, name, object_name, take, take_all, word};
use crate::statement::ordinary::{Ddl, TableAction};
use crate::statement::routines::{
    CALLED, EXTENSIONS, ExtensionChange, INDEX_EXTENSIONS, RoutineOption, RoutineStatement,
    Signature, TriggerAction, is_polymorphic,
};
use crate::statement::{Definition, Statement};
use crate::written::written_expression;

const VOLATILITIES: [(&str, Volatility); 3] = [
    ("IMMUTABLE", Volatility::Immutable),
    ("STABLE", Volatility::Stable),
    ("VOLATILE", Volatility::Volatile),
];

pub(super) fn is_next(p: &Parser<'_>) -> bool {
    let is_extension = |at| matches!(&p.peek_nth_token_ref(at).token, Token::Word(word) if EXTENSIONS.iter().map(|(name, _)| name).chain(&INDEX_EXTENSIONS).any(|one| word.value.eq_ignore_ascii_case(one)));
    match (word(p, 0).as_str(), word(p, if word(p, 1) == "OR" { 3 } else { 1 }).as_str()) {
        ("DO", _) | (_, "FUNCTION" | "PROCEDURE" | "ROUTINE") | ("CREATE" | "DROP", "TRIGGER") => {
            true
        }
        ("CREATE", "CONSTRAINT") => word(p, 2) == "TRIGGER",
        (_, "EXTENSION") => (2..)
            .find(|at| !["IF", "NOT", "EXISTS"].contains(&word(p, *at).as_str()))
            .is_some_and(is_extension),
        _ => false,
    }
}

pub(super) fn statement(p: &mut Parser<'_>) -> Parsed<Statement> {
    if take(p, "DO") {
        let (before, body) = (language(p)?, string(p)?);
        if before.or(language(p)?) == Some(Language::Sql) {
            return Err(refused("DO in the language sql", "use plpgsql"));
        }
        return Ok(Statement::Routine(Box::new(RoutineStatement::Do(body))));
    }
    let (verb, may_replace, object) = (name(p)?, take_all(p, &["OR", "REPLACE"]), name(p)?);
    Ok(Statement::Routine(Box::new(match (verb.as_str(), object.as_str()) {
        ("create", "trigger") => return create_trigger(p, TriggerKind::Plain { may_replace }),
        ("create", "constraint") if take(p, "TRIGGER") => {
            return create_trigger(p, TriggerKind::Constraint);
        }
        (_, "trigger") => {
            let (if_exists, name) = (if_exists(p), name(p)?);
            expect(p, "ON")?;
            let table = object_name(p)?;
            cascade(p);
            return Ok(of_table(table, TriggerAction::Drop { name, if_exists }));
        }
        ("alter", "extension") => {
            let name = name(p)?;
            expect(p, "UPDATE")?;
            take(p, "TO").then(|| string(p)).transpose()?;
            RoutineStatement::UpdateExtension(name)
        }
        (_, "extension") => {
            let (may_skip, name) = (if_not_exists(p) || if_exists(p), name(p)?);
            take(p, "WITH");
            while take(p, "SCHEMA") || take(p, "VERSION") {
                p.advance_token();
            }
            let (is_created, cascade) = (verb == "create", cascade(p));
            RoutineStatement::Extension(ExtensionChange { name, is_created, may_skip, cascade })
        }
        ("create", _) => {
            let (name, start) = (object_name(p)?, p.index());
            let noted_jobs = noted_jobs(p);
            let (routine, has_return_body) =
                function(p, name.last().cloned().unwrap_or_default(), object == "procedure")?;
            RoutineStatement::Create {
                noted_jobs,
                routine,
                has_return_body,
                dotted_names: dotted_names_since(p, start),
                name,
                may_replace,
            }
        }
        ("drop", _) => RoutineStatement::Drop {
            tag: match &object[..] {
                "procedure" => "DROP PROCEDURE",
                "routine" => "DROP ROUTINE",
                _ => "DROP FUNCTION",
            },
            if_exists: if_exists(p),
            functions: list(p, signature)?,
            cascade: cascade(p),
        },
        _ => alter(p)?,
    })))
}

/// Returns the names of two parts among the tokens that were read from a position on.
fn dotted_names_since(p: &Parser<'_>, start: usize) -> Vec<[String; 2]> {
    let tokens = (start..p.index()).map(|at| &p.token_at(at).token);
    let tokens = Vec::from_iter(tokens.filter(|one| !matches!(one, Token::Whitespace(_))));
    let names = tokens.windows(3).filter_map(|three| match three {
        [Token::Word(schema), Token::Period, Token::Word(name)] => Some([schema, name]),
        _ => None,
    });
    names.map(|both| both.map(|word| fold(&word.clone().into_ident(Span::empty())))).collect()
}

/// Returns the note of a dump that follows the parenthesis ahead.
fn noted_jobs(p: &mut Parser<'_>) -> Option<String> {
    p.consume_token(&Token::LParen).then_some(())?;
    let note = Note::Jobs.ahead(p);
    p.prev_token();
    note
}

fn alter(p: &mut Parser<'_>) -> Parsed<RoutineStatement> {
    let function = signature(p)?;
    if take_all(p, &["OWNER", "TO"]) {
        return name(p).map(|_| RoutineStatement::Owner(function));
    }
    if take_all(p, &["RENAME", "TO"]) {
        return name(p).map(|new| RoutineStatement::Rename(function, new));
    }
    let options: Vec<_> = std::iter::from_fn(|| option(p).transpose()).collect::<Parsed<_>>()?;
    if options.is_empty() {
        return Err(refused("this ALTER FUNCTION", "use CREATE OR REPLACE FUNCTION"));
    }
    Ok(RoutineStatement::Alter(function, options))
}

pub(super) fn call(call: ast::Function) -> Parsed<Statement> {
    let ast::FunctionArguments::List(list) = call.args else {
        return Err(Error::syntax("CALL needs parentheses after the name").into());
    };
    let name = crate::ast::parts(&call.name)?;
    let marked: Vec<_> = [CALLED]
        .into_iter()
        .chain(name.iter().map(String::as_str))
        .map(crate::ast::quoted)
        .collect();
    let mut from = crate::ast::table(marked.into());
    if let ast::TableFactor::Table { args, alias, .. } = &mut from.relation {
        // A procedure without outputs has one column, which gets this name.
        *alias = Some(crate::ast::alias_of(CALLED));
        *args = Some(ast::TableFunctionArgs { args: list.args, settings: None });
    }
    let mut query = Box::new(crate::ast::template());
    if let ast::SetExpr::Select(select) = query.body.as_mut() {
        (select.projection, select.from) =
            (vec![ast::SelectItem::Wildcard(Default::default())], vec![from]);
    }
    Ok(Statement::Routine(Box::new(RoutineStatement::Call { name, query })))
}

pub(super) fn list<T>(
    p: &mut Parser<'_>,
    item: fn(&mut Parser<'_>) -> Parsed<T>,
) -> Parsed<Vec<T>> {
    let mut items = vec![item(p)?];
    while p.consume_token(&Token::Comma) {
        items.push(item(p)?);
    }
    Ok(items)
}

fn in_parentheses<T>(p: &mut Parser<'_>, item: fn(&mut Parser<'_>) -> Parsed<T>) -> Parsed<Vec<T>> {
    p.expect_token(&Token::LParen)?;
    let items = if p.peek_token_ref().token == Token::RParen { Vec::new() } else { list(p, item)? };
    p.expect_token(&Token::RParen)?;
    Ok(items)
}

/// Reads a string, a number or a name as a string.
pub(super) fn string(p: &mut Parser<'_>) -> Parsed<String> {
    if matches!(p.peek_token_ref().token, Token::Word(_)) {
        return name(p);
    }
    let value = p.parse_value()?.value;
    Ok(value.clone().into_string().unwrap_or_else(|| value.to_string()))
}

fn language(p: &mut Parser<'_>) -> Parsed<Option<Language>> {
    if !take(p, "LANGUAGE") {
        return Ok(None);
    }
    match string(p)?.to_lowercase().as_str() {
        "sql" => Ok(Some(Language::Sql)),
        "plpgsql" => Ok(Some(Language::Plpgsql)),
        other => Err(refused(format!("the language \"{other}\""), "use sql or plpgsql")),
    }
}

fn type_name(written: &DataType) -> Parsed<String> {
    fn bare(of: ColumnType) -> ColumnType {
        match of {
            ColumnType::Varchar(_) | ColumnType::Char(_) => ColumnType::Varchar(None),
            ColumnType::Numeric(_) => ColumnType::Numeric(None),
            ColumnType::Extension(own) => ColumnType::Enum(Box::new(UserType {
                name: own.name().to_owned(),
                ..UserType::default()
            })),
            ColumnType::Array(element) => ColumnType::Array(Box::new(bare(*element))),
            other => other,
        }
    }
    let bare_name = written.to_string().to_lowercase();
    if *written == DataType::Regclass || is_polymorphic(&bare_name) {
        return Ok(bare_name);
    }
    Ok(bare(converted(written)?).sql())
}

fn mode(p: &mut Parser<'_>) -> Option<Mode> {
    if take_all(p, &["IN", "OUT"]) {
        return Some(Mode::InOut);
    }
    let modes =
        [("IN", Mode::In), ("VARIADIC", Mode::In), ("OUT", Mode::Out), ("INOUT", Mode::InOut)];
    modes.into_iter().find(|(word, _)| take(p, word)).map(|(_, mode)| mode)
}

/// Reads `[mode] [name] type [DEFAULT value]`. The mode may also follow the name.
fn argument(p: &mut Parser<'_>) -> Parsed<Argument> {
    let leading = mode(p);
    let unnamed = p.maybe_parse(|p| {
        let written = p.parse_data_type()?;
        let ends = matches!(p.peek_token_ref().token, Token::Comma | Token::RParen | Token::Eq)
            || word(p, 0) == "DEFAULT";
        if ends { Ok(written) } else { p.expected("the end of an argument", p.peek_token()) }
    })?;
    let (name, mode, written) = match unnamed {
        Some(written) => (String::new(), leading, written),
        None => (name(p)?, leading.or_else(|| mode(p)), p.parse_data_type()?),
    };
    let mode = mode.unwrap_or(Mode::In);
    let has_default = take(p, "DEFAULT") || p.consume_token(&Token::Eq);
    let default = if has_default { Some(written_expression(&p.parse_expr()?)?) } else { None };
    Ok(Argument { name, mode, type_name: type_name(&written)?, default })
}

pub(super) fn signature(p: &mut Parser<'_>) -> Parsed<Signature> {
    let name = object_name(p)?;
    let arguments = (p.peek_token_ref().token == Token::LParen)
        .then(|| in_parentheses(p, argument))
        .transpose()?;
    Ok(Signature {
        name,
        inputs: arguments.map(|all| {
            all.into_iter().filter(Argument::is_input).map(|one| one.type_name).collect()
        }),
    })
}

fn option(p: &mut Parser<'_>) -> Parsed<Option<RoutineOption>> {
    take(p, "EXTERNAL");
    Ok(Some(if take(p, "STRICT") || take_all(p, &["RETURNS", "NULL", "ON", "NULL", "INPUT"]) {
        RoutineOption::Strict(true)
    } else if take_all(p, &["CALLED", "ON", "NULL", "INPUT"]) {
        RoutineOption::Strict(false)
    } else if take_all(p, &["SECURITY", "DEFINER"]) {
        RoutineOption::SecurityDefiner(true)
    } else if take_all(p, &["SECURITY", "INVOKER"]) {
        RoutineOption::SecurityDefiner(false)
    } else if let Some((_, found)) = VOLATILITIES.iter().find(|(word, _)| take(p, word)) {
        RoutineOption::Volatility(*found)
    } else if super::settings::is_clause(p) {
        RoutineOption::Setting(super::settings::clause(p)?)
    } else if take(p, "PARALLEL") || take(p, "COST") || take(p, "ROWS") {
        p.advance_token();
        RoutineOption::Advice
    } else if take_all(p, &["NOT", "LEAKPROOF"]) || take(p, "LEAKPROOF") {
        RoutineOption::Advice
    } else {
        return Ok(None);
    }))
}

/// Reads the arguments of a new function, and whether its last input is VARIADIC.
fn arguments(p: &mut Parser<'_>) -> Parsed<(Vec<Argument>, bool)> {
    let all =
        in_parentheses(p, |p| Ok(((0..2).any(|at| word(p, at) == "VARIADIC"), argument(p)?)))?;
    let variadic = all.iter().position(|(is_variadic, _)| *is_variadic);
    let all: Vec<_> = all.into_iter().map(|(_, one)| one).collect();
    if variadic.is_some_and(|at| {
        Some(at) != all.iter().rposition(Argument::is_input) || !all[at].type_name.ends_with("[]")
    }) {
        return Err(Error::new(
            "42P13",
            "VARIADIC must be the last input, and an array of a named type",
        )
        .into());
    }
    Ok((all, variadic.is_some()))
}

/// Reads a new function, and whether its body follows RETURN.
fn function(p: &mut Parser<'_>, name: String, is_procedure: bool) -> Parsed<(Routine, bool)> {
    let ((mut arguments, is_variadic), mut options) = (arguments(p)?, Vec::new());
    let (mut returns, mut returns_set) = (is_procedure.then(|| VOID.to_owned()), false);
    let (mut written_in, mut body, mut has_return_body) = (None, None, false);
    while !word(p, 0).is_empty() {
        if let Some(option) = option(p)? {
            options.push(option);
        } else if !is_procedure && take_all(p, &["RETURNS", "TABLE"]) {
            let columns = in_parentheses(p, argument)?.into_iter();
            arguments.extend(columns.map(|one| Argument { mode: Mode::Table, ..one }));
            returns_set = true;
        } else if !is_procedure && take(p, "RETURNS") {
            returns_set = take(p, "SETOF");
            let special =
                [VOID, TRIGGER, RECORD].into_iter().find(|one| take(p, &one.to_uppercase()));
            returns = Some(match special {
                Some(special) => special.to_owned(),
                None => type_name(&p.parse_data_type()?)?,
            });
        } else if let Some(found) = language(p)? {
            written_in = Some(found);
        } else if take(p, "AS") {
            body = Some(string(p)?);
        } else if take(p, "RETURN") {
            (written_in, has_return_body) = (Some(Language::Sql), true);
            body = Some(format!("SELECT {}", written_expression(&p.parse_expr()?)?));
        } else {
            let what = format!("{} {} in CREATE FUNCTION", word(p, 0), word(p, 1));
            return Err(refused(what, "give the body with AS"));
        }
    }
    let returns =
        match arguments.iter().filter(|one| one.mode != Mode::In).collect::<Vec<_>>().as_slice() {
            [] => returns,
            [only] => Some(only.type_name.clone()),
            _ => Some(RECORD.to_owned()),
        };
    let (Some(returns), Some(language), Some(body)) = (returns, written_in, body) else {
        return Err(Error::new("42P13", "a function needs RETURNS, LANGUAGE and AS").into());
    };
    let mut routine = Routine {
        name,
        number: 0,
        arguments,
        returns,
        returns_set,
        language,
        volatility: Volatility::Volatile,
        is_strict: false,
        body,
        is_procedure,
        is_variadic,
        is_security_definer: false,
        settings: Vec::new(),
        comment: None,
    };
    options.iter().for_each(|option| option.apply(&mut routine));
    Ok((routine, has_return_body))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TriggerKind {
    Plain {
        may_replace: bool,
    },
    /// Unless it can be deferred, it fires as any trigger after each row does.
    Constraint,
}

/// Reads the clauses that only a constraint trigger has.
fn constraint_clauses(p: &mut Parser<'_>) -> Parsed<()> {
    while take_all(p, &["NOT", "DEFERRABLE"]) || take_all(p, &["INITIALLY", "IMMEDIATE"]) {}
    if matches!(word(p, 0).as_str(), "DEFERRABLE" | "INITIALLY" | "FROM") {
        return Err(refused(
            "a constraint trigger that is deferrable or has FROM",
            "leave the clause out: it then fires at the end of its statement",
        ));
    }
    Ok(())
}

fn create_trigger(p: &mut Parser<'_>, kind: TriggerKind) -> Parsed<Statement> {
    let other_kind = || {
        refused(
            "this kind of trigger",
            "use BEFORE or AFTER without REFERENCING, and TRUNCATE only FOR EACH STATEMENT",
        )
    };
    let (own, is_before, mut events, mut columns) =
        (name(p)?, take(p, "BEFORE"), Vec::new(), Vec::new());
    if !is_before && !take(p, "AFTER") {
        return Err(other_kind());
    }
    while events.is_empty() || take(p, "OR") {
        let event = [Event::Insert, Event::Update, Event::Delete, Event::Truncate]
            .into_iter()
            .find(|one| take(p, one.sql()));
        events.push(event.ok_or_else(other_kind)?);
        if event == Some(Event::Update) && take(p, "OF") {
            columns = list(p, name)?;
        }
    }
    events.sort_unstable();
    events.dedup();
    expect(p, "ON")?;
    let table = object_name(p)?;
    if kind == TriggerKind::Constraint {
        constraint_clauses(p)?;
    }
    let mut is_for =
        |level: &str| take_all(p, &["FOR", "EACH", level]) || take_all(p, &["FOR", level]);
    let is_for_statement = is_for("STATEMENT") || !is_for("ROW");
    if word(p, 0) == "REFERENCING" || (!is_for_statement && events.contains(&Event::Truncate)) {
        return Err(other_kind());
    }
    if kind == TriggerKind::Constraint && (is_before || is_for_statement) {
        return Err(Error::syntax("a constraint trigger needs AFTER and FOR EACH ROW").into());
    }
    let mut condition = None;
    if take(p, "WHEN") {
        // Its parentheses stay: without them, `OLD.*` would be read as a select list.
        condition = Some(written_expression(&p.parse_expr()?)?);
    }
    expect(p, "EXECUTE")?;
    if !take(p, "PROCEDURE") {
        expect(p, "FUNCTION")?;
    }
    let (function, arguments) = (object_name(p)?, in_parentheses(p, string)?);
    let trigger = Box::new(Trigger {
        name: own,
        is_before,
        is_for_statement,
        events,
        columns: Vec::new(),
        condition,
        function: String::new(),
        function_database: None,
        arguments,
        is_enabled: true,
    });
    let may_replace = kind == TriggerKind::Plain { may_replace: true };
    Ok(of_table(table, TriggerAction::Create { trigger, columns, function, may_replace }))
}

fn of_table(name: Vec<String>, action: TriggerAction) -> Statement {
    Statement::Definition(Box::new(Definition::Ordinary(Ddl::AlterTable {
        name,
        action: TableAction::Trigger(action),
    })))
}

/// Reads ENABLE TRIGGER or DISABLE TRIGGER, if it comes next.
pub(super) fn enable_trigger(p: &mut Parser<'_>) -> Parsed<Option<TriggerAction>> {
    // Each enabled trigger also fires for replicated rows.
    let is_enabled =
        take_all(p, &["ENABLE", "TRIGGER"]) || take_all(p, &["ENABLE", "ALWAYS", "TRIGGER"]);
    if !is_enabled && !take_all(p, &["DISABLE", "TRIGGER"]) {
        return Ok(None);
    }
    let with_foreign_keys = take(p, "ALL");
    let name = if with_foreign_keys || take(p, "USER") { None } else { Some(name(p)?) };
    Ok(Some(TriggerAction::Enable { name, is_enabled, with_foreign_keys }))
}
