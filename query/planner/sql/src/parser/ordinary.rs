//! Reads the columns, constraints and actions of CREATE TABLE and ALTER TABLE, for every kind of
//! table: PostgreSQL's grammar, with tags, fields and codecs.

pub(super) mod indexes;
pub(super) mod sequences;
pub(super) mod storage;
pub(super) mod types;

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::{Span, Token};
use model::Codec;
use model::ordinary::{Action, Timing};
use values::error::Error;

use crate::marks::{named_ahead, named_behind_next, with_mark, written_marked};
use crate::parser::definition::{cascade, if_exists, if_not_exists, names};
use crate::parser::hypertables::{self, Verb};
use crate::parser::{
    Failure, Parsed, attempt, expect, fold, name, object_name, take, take_all, word,
};
use crate::statement::ordinary::{
    ColumnAction, Constraint, NewColumn, NewDefault, NewTable, Reference, Rule, SequenceOptions,
    Spelling, TableAction, TypeChange,
};

/// Reads the columns and constraints of CREATE TABLE, and the closing parenthesis.
pub(super) fn elements(p: &mut Parser<'_>, name: Vec<String>) -> Parsed<NewTable> {
    let (mut columns, mut constraints) = (Vec::new(), Vec::new());
    if p.consume_token(&Token::RParen) {
        return Ok(NewTable { name, if_not_exists: false, columns, constraints });
    }
    loop {
        if word(p, 0) == "LIKE" {
            return Err(refused("LIKE beside columns", "add the columns with ALTER TABLE"));
        }
        if is_at_parenthesis(p, 1) && take(p, "TAGS") {
            p.advance_token();
            columns.push(tag(p)?);
            while p.consume_token(&Token::Comma) {
                columns.push(tag(p)?);
            }
            p.expect_token(&Token::RParen)?;
        } else if let Some(constraint) = table_constraint(p)? {
            constraints.push(constraint);
        } else {
            columns.push(column(crate::parser::name(p)?, p, &mut constraints, Spelling::Neutral)?);
        }
        if !p.consume_token(&Token::Comma) {
            p.expect_token(&Token::RParen)?;
            return Ok(NewTable { name, if_not_exists: false, columns, constraints });
        }
    }
}

pub(super) fn refused(what: impl std::fmt::Display, hint: &str) -> Failure {
    Error::unsupported(what).hint(hint).into()
}

fn expected(p: &Parser<'_>, what: &str) -> Failure {
    p.expected::<()>(what, p.peek_token()).into()
}

fn is_at_parenthesis(p: &Parser<'_>, n: usize) -> bool {
    p.peek_nth_token_ref(n).token == Token::LParen
}

fn ends_action(p: &Parser<'_>, n: usize) -> bool {
    matches!(p.peek_nth_token_ref(n).token, Token::Comma | Token::SemiColon | Token::EOF)
}

fn constraint_name(p: &mut Parser<'_>) -> Parsed<Option<String>> {
    if take(p, "CONSTRAINT") { name(p).map(Some) } else { Ok(None) }
}

/// Reads a constraint of a table, if one comes next.
fn table_constraint(p: &mut Parser<'_>) -> Parsed<Option<Constraint>> {
    let name = constraint_name(p)?;
    let rule = if take_all(p, &["PRIMARY", "KEY"]) {
        return key(p, name, Rule::PrimaryKey, None).map(Some);
    } else if (is_at_parenthesis(p, 1) || word(p, 1) == "NULLS") && take(p, "UNIQUE") {
        return key(p, name, Rule::Unique, None).map(Some);
    } else if is_at_parenthesis(p, 1) && take(p, "CHECK") {
        check(p)?
    } else if take_all(p, &["FOREIGN", "KEY"]) {
        let columns = names(p)?;
        expect(p, "REFERENCES")?;
        Rule::ForeignKey(reference(p, columns)?)
    } else if word(p, 0) == "EXCLUDE" && (word(p, 1) == "USING" || is_at_parenthesis(p, 1)) {
        return Ok(Some(Constraint::new(name, Rule::Exclusion(indexes::exclusion(p)?))));
    } else if name.is_some() {
        return Err(expected(p, "PRIMARY KEY, UNIQUE, CHECK or FOREIGN KEY"));
    } else {
        return Ok(None);
    };
    let is_unvalidated = take_all(p, &["NOT", "VALID"]);
    Ok(Some(Constraint { is_unvalidated, ..Constraint::new(name, rule) }))
}

/// Reads what follows PRIMARY KEY or UNIQUE of a column, or else of a table.
fn key(
    p: &mut Parser<'_>,
    name: Option<String>,
    rule: fn(Vec<String>) -> Rule,
    column: Option<&str>,
) -> Parsed<Constraint> {
    let nulls_are_equal = indexes::nulls_are_equal(p);
    let rule = rule(column.map_or_else(|| names(p), |column| Ok(vec![column.to_owned()]))?);
    if nulls_are_equal && matches!(rule, Rule::PrimaryKey(_)) {
        return Err(Error::syntax("a primary key cannot have NULLS NOT DISTINCT").into());
    }
    let included = indexes::included(p)?;
    indexes::storage_options(p)?;
    if timing(p)? != Timing::NotDeferrable {
        let hint = "leave DEFERRABLE out: keys are checked at the end of each statement";
        return Err(refused("a deferrable PRIMARY KEY or UNIQUE constraint", hint));
    }
    if take_all(p, &["NOT", "VALID"]) {
        return Err(refused("NOT VALID for a key", "leave it out: existing rows are checked"));
    }
    let bare = Constraint::new(name, rule);
    Ok(Constraint { included, nulls_are_equal, is_of_column: column.is_some(), ..bare })
}

/// Reads an expression with its mark.
fn marked_expression(p: &mut Parser<'_>) -> Parsed<Box<ast::Expr>> {
    let mark = named_ahead(p);
    Ok(Box::new(with_mark(p.parse_expr()?, mark)))
}

fn check(p: &mut Parser<'_>) -> Parsed<Rule> {
    p.expect_token(&Token::LParen)?;
    let condition = marked_expression(p)?;
    p.expect_token(&Token::RParen)?;
    take_all(p, &["NO", "INHERIT"]);
    Ok(Rule::Check(condition))
}

/// Reads what follows REFERENCES.
fn reference(p: &mut Parser<'_>, columns: Vec<String>) -> Parsed<Reference> {
    let parent = object_name(p)?;
    let parent_columns = if is_at_parenthesis(p, 0) { names(p)? } else { Vec::new() };
    // With one column FULL means the same as SIMPLE.
    let is_full = take_all(p, &["MATCH", "FULL"]) && columns.len() > 1;
    if take(p, "MATCH") && !take(p, "SIMPLE") {
        return Err(refused(format!("MATCH {}", word(p, 0)), "use MATCH FULL, or leave it out"));
    }
    let mut set_on_delete = Vec::new();
    let (mut on_delete, mut on_update) = (Action::NoAction, Action::NoAction);
    loop {
        if take_all(p, &["ON", "DELETE"]) {
            on_delete = referential_action(p)?;
            if matches!(on_delete, Action::SetNull | Action::SetDefault) && is_at_parenthesis(p, 0)
            {
                set_on_delete = names(p)?;
            }
        } else if take_all(p, &["ON", "UPDATE"]) {
            on_update = referential_action(p)?;
        } else {
            let timing = timing(p)?;
            return Ok(Reference {
                columns,
                parent,
                parent_columns,
                on_delete,
                set_on_delete,
                is_full,
                on_update,
                timing,
            });
        }
    }
}

fn referential_action(p: &mut Parser<'_>) -> Parsed<Action> {
    const ACTIONS: [(&[&str], Action); 5] = [
        (&["NO", "ACTION"], Action::NoAction),
        (&["RESTRICT"], Action::Restrict),
        (&["CASCADE"], Action::Cascade),
        (&["SET", "NULL"], Action::SetNull),
        (&["SET", "DEFAULT"], Action::SetDefault),
    ];
    let Some((_, action)) = ACTIONS.iter().find(|(words, _)| take_all(p, words)) else {
        return Err(expected(p, "NO ACTION, RESTRICT, CASCADE, SET NULL or SET DEFAULT"));
    };
    Ok(*action)
}

fn timing(p: &mut Parser<'_>) -> Parsed<Timing> {
    let (mut is_deferrable, mut is_deferred) = (None, false);
    loop {
        if take(p, "DEFERRABLE") {
            is_deferrable = Some(true);
        } else if take_all(p, &["NOT", "DEFERRABLE"]) {
            is_deferrable = Some(false);
        } else if take_all(p, &["INITIALLY", "DEFERRED"]) {
            is_deferred = true;
        } else if !take_all(p, &["INITIALLY", "IMMEDIATE"]) {
            break;
        }
    }
    match (is_deferrable, is_deferred) {
        (Some(false), true) => {
            Err(Error::syntax("constraint declared INITIALLY DEFERRED must be DEFERRABLE").into())
        }
        (_, true) => Ok(Timing::Deferred),
        (Some(true), false) => Ok(Timing::Immediate),
        (_, false) => Ok(Timing::NotDeferrable),
    }
}

/// Reads what follows the name of a column, and adds its constraints to those of the table.
pub(super) fn column(
    column: String,
    p: &mut Parser<'_>,
    constraints: &mut Vec<Constraint>,
    spelling: Spelling,
) -> Parsed<NewColumn> {
    let (type_schema, second_digits) = (types::schema(p), types::second_digits(p));
    let type_mark = named_ahead(p);
    let (serial, (column_type, written)) = (types::serial(p), types::any_type(p)?);
    let (is_serial, mut own_codec, mut own_collation) = (serial.is_some(), None, None);
    let mut defaults = Vec::from_iter(is_serial.then_some(Some(NewDefault::Serial)));
    let mut nullable = Vec::from_iter(is_serial.then_some(false));
    loop {
        let name = constraint_name(p)?;
        if let Some(may_be_null) = null(p) {
            nullable.push(may_be_null);
        } else if word(p, 0) == "DEFAULT" {
            defaults.push(default_value(p)?.map(NewDefault::Expression));
        } else if is_at_parenthesis(p, 3) && take_all(p, &["GENERATED", "ALWAYS", "AS"]) {
            let mark = named_behind_next(p);
            let expression = with_mark(p.parse_expr()?, mark);
            defaults.push(Some(NewDefault::Generated(Box::new(expression))));
            expect(p, "STORED")?;
        } else if take(p, "GENERATED") {
            let (is_always, options) = identity(p)?;
            defaults.push(Some(NewDefault::Identity { is_always, options }));
            nullable.push(false);
        } else if let Some(constraint) = column_constraint(p, name.clone(), &column)? {
            constraints.push(constraint);
        } else if take(p, "CODEC") {
            own_codec = Some(codec(p)?);
        } else if name.is_some() {
            return Err(expected(p, "a constraint"));
        } else if let Some(name) = collation(p)? {
            own_collation = Some(name);
        } else {
            break;
        }
    }
    let twice = |what: &str| Error::syntax(format!("{what} for column \"{column}\""));
    let not_null = nullable.contains(&false);
    if not_null && nullable.contains(&true) {
        return Err(twice("conflicting NULL/NOT NULL declarations").into());
    }
    if defaults.len() > 1 {
        return Err(twice("multiple default values specified").into());
    }
    Ok(NewColumn {
        name: column,
        column_type: serial.unwrap_or(column_type),
        written: Some(written),
        spelling: if own_codec.is_some() { Spelling::Field } else { spelling },
        codec: own_codec.unwrap_or_default(),
        type_schema,
        type_mark,
        second_digits,
        collation: own_collation,
        not_null,
        has_null_default: matches!(defaults[..], [None]),
        default: defaults.pop().flatten(),
    })
}

/// Reads `name [type]`.
fn tag(p: &mut Parser<'_>) -> Parsed<NewColumn> {
    let tag = NewColumn::tag(name(p)?);
    if word(p, 0).is_empty() {
        return Ok(tag);
    }
    let (column_type, written) = types::any_type(p)?;
    Ok(NewColumn { column_type, written: Some(written), ..tag })
}

/// Reads `(name)` or `(name(number))`.
fn codec(p: &mut Parser<'_>) -> Parsed<Codec> {
    p.expect_token(&Token::LParen)?;
    let name = name(p)?;
    let argument = if p.consume_token(&Token::LParen) {
        let found = p.next_token();
        let number = match &found.token {
            Token::Number(text, _) => text.parse::<f64>().ok(),
            _ => None,
        };
        let number = number.ok_or_else(|| p.expected::<()>("a number", found))?;
        p.expect_token(&Token::RParen)?;
        Some(number)
    } else {
        None
    };
    p.expect_token(&Token::RParen)?;
    Codec::named(&name, argument).map_err(|message| Error::new("22023", message).into())
}

/// Takes NULL or NOT NULL, if it comes next. Returns whether the column may be NULL.
fn null(p: &mut Parser<'_>) -> Option<bool> {
    if take_all(p, &["NOT", "NULL"]) {
        return Some(false);
    }
    take(p, "NULL").then_some(true)
}

/// Reads `DEFAULT expression`; `None` where it is NULL.
fn default_value(p: &mut Parser<'_>) -> Parsed<Option<String>> {
    let (found, mark) = (p.peek_token(), named_behind_next(p));
    // The parser's own way: it leaves NOT NULL behind the expression.
    match p.parse_optional_column_option()? {
        Some(ast::ColumnOption::Default(value)) => {
            let text = written_marked(&with_mark(value, mark))?;
            Ok((!text.eq_ignore_ascii_case("null")).then_some(text))
        }
        _ => Err(p.expected::<()>("DEFAULT", found).into()),
    }
}

fn column_constraint(
    p: &mut Parser<'_>,
    name: Option<String>,
    column: &str,
) -> Parsed<Option<Constraint>> {
    Ok(Some(if take_all(p, &["PRIMARY", "KEY"]) {
        key(p, name, Rule::PrimaryKey, Some(column))?
    } else if take(p, "UNIQUE") {
        key(p, name, Rule::Unique, Some(column))?
    } else if take(p, "CHECK") {
        Constraint::new(name, check(p)?)
    } else if take(p, "REFERENCES") {
        Constraint::new(name, Rule::ForeignKey(reference(p, vec![column.to_owned()])?))
    } else {
        return Ok(None);
    }))
}

/// Reads what follows GENERATED. Returns whether it says ALWAYS, and the options of the sequence.
fn identity(p: &mut Parser<'_>) -> Parsed<(bool, SequenceOptions)> {
    let is_always = is_always(p)?;
    expect(p, "AS")?;
    expect(p, "IDENTITY")?;
    let mut options = SequenceOptions::default();
    if p.consume_token(&Token::LParen) {
        options = sequences::options(p)?;
        p.expect_token(&Token::RParen)?;
    }
    Ok((is_always, options))
}

fn is_always(p: &mut Parser<'_>) -> Parsed<bool> {
    if take_all(p, &["BY", "DEFAULT"]) {
        return Ok(false);
    }
    expect(p, "ALWAYS").map(|()| true)
}

/// Reads `COLLATE name`, if it comes next.
fn collation(p: &mut Parser<'_>) -> Parsed<Option<String>> {
    if !take(p, "COLLATE") {
        return Ok(None);
    }
    match object_name(p)?.pop().unwrap_or_default().as_str() {
        name @ ("C" | "POSIX" | "default" | "ucs_basic") => Ok(Some(name.to_owned())),
        other => {
            let hint = "texts are compared byte by byte: use COLLATE \"C\", or leave it out";
            Err(refused(format!("collation \"{other}\""), hint))
        }
    }
}

/// Reads the actions of ALTER TABLE.
pub(super) fn actions(p: &mut Parser<'_>) -> Parsed<Vec<TableAction>> {
    let mut actions = vec![action(p)?];
    while p.consume_token(&Token::Comma) {
        actions.push(action(p)?);
    }
    Ok(actions)
}

/// Reads `[CONSTRAINT name] PRIMARY KEY | UNIQUE USING INDEX index`, if it comes next.
fn adopted_index(p: &mut Parser<'_>) -> Parsed<Option<TableAction>> {
    let at = if word(p, 0) == "CONSTRAINT" { 2 } else { 0 };
    let is_primary = word(p, at) == "PRIMARY";
    let words: &[&str] = if is_primary {
        &["PRIMARY", "KEY", "USING", "INDEX"]
    } else {
        &["UNIQUE", "USING", "INDEX"]
    };
    if words.iter().zip(at..).any(|(wanted, at)| word(p, at) != *wanted) {
        return Ok(None);
    }
    let own = constraint_name(p)?;
    take_all(p, words);
    Ok(Some(TableAction::AdoptIndex { name: own, index: name(p)?, is_primary }))
}

/// Reads the column after ADD. The words TAG and FIELD are its name if the rest is a definition.
fn add(p: &mut Parser<'_>) -> Parsed<TableAction> {
    let spelling = match word(p, 0).as_str() {
        "TAG" => Spelling::Tag,
        "FIELD" => Spelling::Field,
        _ => {
            take(p, "COLUMN");
            return add_column(p, Spelling::Neutral, None);
        }
    };
    let or_tag = match p.peek_nth_token(1).token {
        Token::Word(name) if spelling == Spelling::Tag && ends_action(p, 2) => {
            Some(fold(&name.into_ident(Span::empty())))
        }
        _ => None,
    };
    let named_so = attempt(p, |p| match add_column(p, Spelling::Neutral, or_tag)? {
        TableAction::AddColumn { column, .. }
            if column.refusal().is_some() || !ends_action(p, 0) =>
        {
            Err(expected(p, "a column"))
        }
        action => Ok(action),
    });
    named_so.or_else(|_| {
        p.advance_token();
        add_column(p, spelling, None)
    })
}

fn add_column(
    p: &mut Parser<'_>,
    spelling: Spelling,
    or_tag: Option<String>,
) -> Parsed<TableAction> {
    let (if_not_exists, mut constraints) = (if_not_exists(p), Vec::new());
    let column = if spelling == Spelling::Tag {
        tag(p)?
    } else {
        column(name(p)?, p, &mut constraints, spelling)?
    };
    Ok(TableAction::AddColumn { column: Box::new(column), or_tag, constraints, if_not_exists })
}

fn action(p: &mut Parser<'_>) -> Parsed<TableAction> {
    if storage::action(p)? {
        return Ok(TableAction::Storage);
    }
    if take(p, "ADD") {
        if let Some(action) = adopted_index(p)? {
            return Ok(action);
        }
        if let Some(constraint) = table_constraint(p)? {
            return Ok(TableAction::AddConstraint(constraint));
        }
        return add(p);
    }
    if take_all(p, &["DROP", "CONSTRAINT"]) {
        let (if_exists, name) = (if_exists(p), name(p)?);
        return Ok(TableAction::DropConstraint { name, if_exists, cascade: cascade(p) });
    }
    if take(p, "DROP") {
        let is_last = ends_action(p, 1) || ["CASCADE", "RESTRICT"].contains(&word(p, 1).as_str());
        if !take(p, "COLUMN") && !is_last {
            take(p, "FIELD");
        }
        let (if_exists, name) = (if_exists(p), name(p)?);
        return Ok(TableAction::DropColumn { name, if_exists, cascade: cascade(p) });
    }
    if let Some(action) = super::routines::enable_trigger(p)? {
        return Ok(TableAction::Trigger(action));
    }
    if take_all(p, &["VALIDATE", "CONSTRAINT"]) {
        return name(p).map(TableAction::ValidateConstraint);
    }
    if take_all(p, &["RENAME", "TO"]) {
        return Ok(TableAction::Rename(name(p)?));
    }
    if take(p, "RENAME") {
        let is_constraint = !take(p, "COLUMN") && take(p, "CONSTRAINT");
        let from = name(p)?;
        expect(p, "TO")?;
        let action =
            if is_constraint { TableAction::RenameConstraint } else { TableAction::RenameColumn };
        return Ok(action(from, name(p)?));
    }
    if hypertables::follow_next_word(p) && ["SET", "RESET"].contains(&word(p, 0).as_str()) {
        let verb = if word(p, 0) == "SET" { Verb::Set } else { Verb::Reset };
        p.advance_token();
        return Ok(TableAction::Options(hypertables::options(p, verb)?.0));
    }
    if take_all(p, &["OWNER", "TO"]) {
        return name(p).map(|_| TableAction::Owner);
    }
    if take_all(p, &["REPLICA", "IDENTITY"]) {
        return replica_identity(p);
    }
    if take_all(p, &["ALTER", "CONSTRAINT"]) {
        return Ok(TableAction::AlterConstraint(name(p)?, timing(p)?));
    }
    if take(p, "ALTER") {
        take(p, "COLUMN");
        return Ok(TableAction::AlterColumn(name(p)?, column_action(p)?));
    }
    unknown_action(p)
}

fn unknown_action(p: &mut Parser<'_>) -> Parsed<TableAction> {
    const OTHERS: &str = "ATTACH DETACH DISABLE ENABLE FORCE INHERIT NO RESET SET";
    let first = word(p, 0);
    if OTHERS.split(' ').any(|other| other == first) {
        p.advance_token();
        let what = format!("ALTER TABLE … {first} {}", word(p, 0));
        let hint = match word(p, 0).as_str() {
            "TTL" => super::habits::RETENTION,
            _ => "add, drop or rename columns and constraints",
        };
        return Err(refused(what.trim_end(), hint));
    }
    Err(expected(p, "ADD, DROP, ALTER or RENAME"))
}

fn replica_identity(p: &mut Parser<'_>) -> Parsed<TableAction> {
    if take_all(p, &["USING", "INDEX"]) {
        return Ok(TableAction::ReplicaIdentity(Some(name(p)?)));
    }
    match ["DEFAULT", "FULL", "NOTHING"].iter().any(|kind| take(p, kind)) {
        true => Ok(TableAction::ReplicaIdentity(None)),
        false => Err(expected(p, "DEFAULT, FULL, NOTHING or USING INDEX")),
    }
}

fn column_action(p: &mut Parser<'_>) -> Parsed<ColumnAction> {
    if take(p, "TYPE") || take_all(p, &["SET", "DATA", "TYPE"]) {
        let (type_schema, second_digits) = (types::schema(p), types::second_digits(p));
        let (column_type, written) = types::any_type(p)?;
        let collation = collation(p)?;
        let using = if take(p, "USING") { Some(Box::new(p.parse_expr()?)) } else { None };
        return Ok(ColumnAction::Type(TypeChange {
            column_type,
            type_schema,
            second_digits,
            collation,
            written,
            using,
        }));
    }
    if take_all(p, &["SET", "CODEC"]) {
        return codec(p).map(ColumnAction::Codec);
    }
    if take_all(p, &["SET", "NOT", "NULL"]) {
        return Ok(ColumnAction::NotNull(true));
    }
    if take_all(p, &["DROP", "NOT", "NULL"]) {
        return Ok(ColumnAction::NotNull(false));
    }
    if take_all(p, &["DROP", "DEFAULT"]) {
        return Ok(ColumnAction::Default(None));
    }
    if word(p, 1) == "DEFAULT" && take(p, "SET") {
        return Ok(ColumnAction::Default(default_value(p)?));
    }
    if take_all(p, &["DROP", "EXPRESSION"]) {
        return Ok(ColumnAction::DropExpression { if_exists: if_exists(p) });
    }
    if take_all(p, &["DROP", "IDENTITY"]) {
        return Ok(ColumnAction::DropIdentity { if_exists: if_exists(p) });
    }
    if take_all(p, &["ADD", "GENERATED"]) {
        let (is_always, options) = identity(p)?;
        return Ok(ColumnAction::AddIdentity { is_always, options });
    }
    let (mut always, mut options) = (None, SequenceOptions::default());
    loop {
        if take_all(p, &["SET", "GENERATED"]) {
            always = Some(is_always(p)?);
        } else if word(p, 0) != "RESTART" && !take(p, "SET") {
            break;
        } else if !sequences::option(p, &mut options)? {
            let what = format!("ALTER COLUMN … SET {}", word(p, 0));
            return Err(refused(what, "change the type, the default, NOT NULL or the identity"));
        }
    }
    if always.is_none() && options == SequenceOptions::default() {
        return Err(expected(p, "TYPE, SET, DROP, ADD GENERATED or RESTART"));
    }
    Ok(ColumnAction::SetIdentity { is_always: always, options })
}
