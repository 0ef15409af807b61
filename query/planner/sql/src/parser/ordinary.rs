//! Reads CREATE TABLE and ALTER TABLE in PostgreSQL's grammar, which is that of ordinary tables.

pub(super) mod indexes;
pub(super) mod sequences;
pub(super) mod storage;
pub(super) mod types;

use datafusion::sql::sqlparser::ast;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::ordinary::{Action, ColumnType, Timing};
use values::error::Error;

use crate::dialect_marks::{named_ahead, named_behind_next, with_dialect};
use crate::parser::definition::{cascade, if_exists, if_not_exists, names};
use crate::parser::hypertables::{self, Verb};
use crate::parser::tables::{default_value, null};
use crate::parser::{Failure, Parsed, expect, name, object_name, take, take_all, word};
use crate::statement::ordinary::{
    ColumnAction, Constraint, NewColumn, NewDefault, Reference, Rule, SequenceOptions, TableAction,
    TypeChange,
};

/// Reads the type of a column. Also returns whether it is `serial`.
type TypeReader<'a> = &'a mut dyn FnMut(&mut Parser<'_>) -> Parsed<(ColumnType, bool)>;

/// Reads the columns and constraints of CREATE TABLE, and the closing parenthesis.
pub(super) fn elements(p: &mut Parser<'_>) -> Parsed<(Vec<NewColumn>, Vec<Constraint>)> {
    elements_typed_by(p, &mut types::type_or_serial)
}

pub(super) fn elements_typed_by(
    p: &mut Parser<'_>,
    read_type: TypeReader<'_>,
) -> Parsed<(Vec<NewColumn>, Vec<Constraint>)> {
    if p.consume_token(&Token::RParen) {
        return Err(refused("a table without columns", "add a column"));
    }
    let (mut columns, mut constraints) = (Vec::new(), Vec::new());
    loop {
        if word(p, 0) == "LIKE" {
            return Err(refused("LIKE beside columns", "add the columns with ALTER TABLE"));
        }
        match table_constraint(p)? {
            Some(constraint) => constraints.push(constraint),
            None => columns.push(column(p, &mut constraints, read_type)?),
        }
        if !p.consume_token(&Token::Comma) {
            p.expect_token(&Token::RParen)?;
            return Ok((columns, constraints));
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

fn constraint_name(p: &mut Parser<'_>) -> Parsed<Option<String>> {
    if take(p, "CONSTRAINT") { name(p).map(Some) } else { Ok(None) }
}

/// Reads a constraint of a table, if one comes next.
fn table_constraint(p: &mut Parser<'_>) -> Parsed<Option<Constraint>> {
    let name = constraint_name(p)?;
    let mut included = Vec::new();
    let rule = if take_all(p, &["PRIMARY", "KEY"]) {
        Rule::PrimaryKey(listed_key(p, &mut included)?)
    } else if take(p, "UNIQUE") {
        Rule::Unique(listed_key(p, &mut included)?)
    } else if take(p, "CHECK") {
        check(p)?
    } else if take_all(p, &["FOREIGN", "KEY"]) {
        let columns = names(p)?;
        expect(p, "REFERENCES")?;
        Rule::ForeignKey(reference(p, columns)?)
    } else if word(p, 0) == "EXCLUDE" && (word(p, 1) == "USING" || is_at_parenthesis(p, 1)) {
        return Err(refused("an exclusion constraint", "use UNIQUE, or check in the application"));
    } else if name.is_some() {
        return Err(expected(p, "PRIMARY KEY, UNIQUE, CHECK or FOREIGN KEY"));
    } else {
        return Ok(None);
    };
    let is_unvalidated = take_all(p, &["NOT", "VALID"]);
    if is_unvalidated && rule.key().is_some() {
        return Err(refused("NOT VALID for a key", "leave it out: existing rows are checked"));
    }
    Ok(Some(Constraint { name, rule, included, is_unvalidated }))
}

/// Reads what follows PRIMARY KEY or UNIQUE of a table.
fn listed_key(p: &mut Parser<'_>, included: &mut Vec<String>) -> Parsed<Vec<String>> {
    indexes::nulls_distinct(p)?;
    let columns = names(p)?;
    *included = indexes::included(p)?;
    key_options(p).map(|()| columns)
}

/// Reads what follows PRIMARY KEY or UNIQUE of a column.
fn column_key(p: &mut Parser<'_>, column: &str) -> Parsed<Vec<String>> {
    indexes::nulls_distinct(p)?;
    key_options(p).map(|()| vec![column.to_owned()])
}

fn key_options(p: &mut Parser<'_>) -> Parsed<()> {
    indexes::storage_options(p)?;
    if timing(p)? != Timing::NotDeferrable {
        let hint = "leave DEFERRABLE out: keys are checked at the end of each statement";
        return Err(refused("a deferrable PRIMARY KEY or UNIQUE constraint", hint));
    }
    Ok(())
}

/// Reads an expression that a comment may give a dialect.
fn marked_expression(p: &mut Parser<'_>) -> Parsed<Box<ast::Expr>> {
    let dialect = named_ahead(p);
    Ok(Box::new(with_dialect(p.parse_expr()?, dialect)))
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

/// Reads a column, and adds its constraints to those of the table.
fn column(
    p: &mut Parser<'_>,
    constraints: &mut Vec<Constraint>,
    read_type: TypeReader<'_>,
) -> Parsed<NewColumn> {
    let column = name(p)?;
    let (type_schema, second_digits) = (types::schema(p), types::second_digits(p));
    let type_dialect = named_ahead(p);
    let (column_type, is_serial) = read_type(p)?;
    let mut defaults = Vec::from_iter(is_serial.then_some(Some(NewDefault::Serial)));
    let mut nullable = Vec::from_iter(is_serial.then_some(false));
    loop {
        let name = constraint_name(p)?;
        if let Some(may_be_null) = null(p) {
            nullable.push(may_be_null);
        } else if word(p, 0) == "DEFAULT" {
            defaults.push(default_value(p)?.map(NewDefault::Expression));
        } else if is_at_parenthesis(p, 3) && take_all(p, &["GENERATED", "ALWAYS", "AS"]) {
            let dialect = named_behind_next(p);
            let expression = with_dialect(p.parse_expr()?, dialect);
            defaults.push(Some(NewDefault::Generated(Box::new(expression))));
            expect(p, "STORED")?;
        } else if take(p, "GENERATED") {
            let (is_always, options) = identity(p)?;
            defaults.push(Some(NewDefault::Identity { is_always, options }));
            nullable.push(false);
        } else if let Some(rule) = column_rule(p, &column)? {
            constraints.push(Constraint::new(name, rule));
        } else if name.is_some() {
            return Err(expected(p, "a constraint"));
        } else if !collation(p)? {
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
        column_type,
        type_schema,
        type_dialect,
        second_digits,
        not_null,
        default: defaults.pop().flatten(),
    })
}

fn column_rule(p: &mut Parser<'_>, column: &str) -> Parsed<Option<Rule>> {
    Ok(Some(if take_all(p, &["PRIMARY", "KEY"]) {
        Rule::PrimaryKey(column_key(p, column)?)
    } else if take(p, "UNIQUE") {
        Rule::Unique(column_key(p, column)?)
    } else if take(p, "CHECK") {
        check(p)?
    } else if take(p, "REFERENCES") {
        Rule::ForeignKey(reference(p, vec![column.to_owned()])?)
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

/// Takes `COLLATE name`, if it comes next.
fn collation(p: &mut Parser<'_>) -> Parsed<bool> {
    if !take(p, "COLLATE") {
        return Ok(false);
    }
    match object_name(p)?.pop().unwrap_or_default().as_str() {
        "C" | "POSIX" | "default" | "ucs_basic" => Ok(true),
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
        take(p, "COLUMN");
        let (if_not_exists, mut constraints) = (if_not_exists(p), Vec::new());
        let column = column(p, &mut constraints, &mut types::type_or_serial)?;
        return Ok(TableAction::AddColumn { column, constraints, if_not_exists });
    }
    if take_all(p, &["DROP", "CONSTRAINT"]) {
        let (if_exists, name) = (if_exists(p), name(p)?);
        return Ok(TableAction::DropConstraint { name, if_exists, cascade: cascade(p) });
    }
    if take_all(p, &["DROP", "COLUMN"]) || take(p, "DROP") {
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
        return Ok(TableAction::Options(hypertables::options(p, verb)?.unwrap_or_default()));
    }
    if take_all(p, &["OWNER", "TO"]) {
        return name(p).map(|_| TableAction::Owner);
    }
    if take_all(p, &["ALTER", "CONSTRAINT"]) {
        return Ok(TableAction::AlterConstraint(name(p)?, timing(p)?));
    }
    if take(p, "ALTER") {
        take(p, "COLUMN");
        return Ok(TableAction::AlterColumn(name(p)?, column_action(p)?));
    }
    const OTHERS: &str = "ATTACH DETACH DISABLE ENABLE FORCE INHERIT NO REPLICA RESET SET";
    let first = word(p, 0);
    if OTHERS.split(' ').any(|other| other == first) {
        p.advance_token();
        let what = format!("ALTER TABLE … {first} {}", word(p, 0));
        return Err(refused(what.trim_end(), "add, drop or rename columns and constraints"));
    }
    Err(expected(p, "ADD, DROP, ALTER or RENAME"))
}

fn column_action(p: &mut Parser<'_>) -> Parsed<ColumnAction> {
    if take(p, "TYPE") || take_all(p, &["SET", "DATA", "TYPE"]) {
        let (type_schema, second_digits) = (types::schema(p), types::second_digits(p));
        let column_type = types::column_type(p)?;
        collation(p)?;
        let using = if take(p, "USING") { Some(Box::new(p.parse_expr()?)) } else { None };
        return Ok(ColumnAction::Type(TypeChange {
            column_type,
            type_schema,
            second_digits,
            using,
        }));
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
