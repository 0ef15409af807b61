//! Reads BACKUP, SHOW BACKUPS, SHOW RESTORE POINTS, VERIFY BACKUP, DROP BACKUP and RESTORE.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use model::sqlstate::SYNTAX_ERROR;
use values::error::Error;

use crate::parser::definition::if_exists;
use crate::parser::files::file_options;
use crate::parser::schedules::duration;
use crate::parser::{Parsed, expect, name, object_name, skip, take, take_all, word};
use crate::statement::Statement;
use crate::statement::backups::{
    BackupAction, BackupStatement, Regularly, RestoreTarget, Restored,
};

/// Reads the statement up to its store, then its clauses in any order.
pub(super) fn statement(p: &mut Parser<'_>) -> Parsed<Statement> {
    let mut action = action(p)?;
    expect(p, if matches!(action, BackupAction::Take(..)) { "TO" } else { "FROM" })?;
    let (store, mut connection) = (quoted(p)?, None);
    let mut says_paused = false;
    loop {
        match (word(p, 0).as_str(), &mut action) {
            ("CONNECTION", _) if connection.is_none() => {
                p.advance_token();
                skip(p, &Token::Eq);
                connection = Some(file_options(p)?);
            }
            ("EVERY", BackupAction::Take(_, regularly @ None)) => {
                p.advance_token();
                let every_ns = duration(p, "EVERY")?;
                *regularly = Some(Regularly { every_ns, keep_ns: None, log_ns: None });
            }
            (
                clause @ "KEEP",
                BackupAction::Take(_, Some(Regularly { keep_ns: ns @ None, .. })),
            )
            | (clause @ "LOG", BackupAction::Take(_, Some(Regularly { log_ns: ns @ None, .. }))) => {
                p.advance_token();
                *ns = Some(duration(p, clause)?);
            }
            ("BACKUP", BackupAction::Restore(_, backup @ None, _)) => {
                p.advance_token();
                *backup = Some(quoted(p)?);
            }
            ("LOG", BackupAction::Take(_, None)) => {
                let error = Error::new(SYNTAX_ERROR, "LOG needs regular backups");
                return Err(error.hint("write EVERY '1 day' before it").into());
            }
            ("TO" | "FOLLOW", BackupAction::Restore(what, _, to @ None)) => {
                *to = Some(target(p, what)?)
            }
            // It only says what each restore does to the tasks that affect other systems.
            ("PAUSED", BackupAction::Restore(Restored::All, ..)) if !says_paused => {
                says_paused = take(p, "PAUSED");
            }
            _ => break,
        }
    }
    if says_paused && matches!(action, BackupAction::Restore(.., Some(RestoreTarget::Follow))) {
        let error = Error::new(SYNTAX_ERROR, "FOLLOW cannot be combined with PAUSED");
        return Err(error.hint("a standby runs no schedule of its primary anyway").into());
    }
    let connection = connection.unwrap_or_default();
    Ok(Statement::Backup(Box::new(BackupStatement { action, store, connection })))
}

fn action(p: &mut Parser<'_>) -> Parsed<BackupAction> {
    if take(p, "BACKUP") {
        if take(p, "ALL") {
            return Ok(BackupAction::Take(None, None));
        }
        expect(p, "DATABASE")?;
        return Ok(BackupAction::Take(Some(name(p)?), None));
    }
    if take_all(p, &["SHOW", "BACKUPS"]) {
        return Ok(BackupAction::Show);
    }
    if take_all(p, &["SHOW", "RESTORE", "POINTS"]) {
        return Ok(BackupAction::ShowPoints);
    }
    if take_all(p, &["DROP", "BACKUP"]) {
        return Ok(BackupAction::Drop { if_exists: if_exists(p), backup: quoted(p)? });
    }
    if take(p, "VERIFY") {
        expect(p, "BACKUP")?;
        return Ok(BackupAction::Verify((word(p, 0) != "FROM").then(|| quoted(p)).transpose()?));
    }
    expect(p, "RESTORE")?;
    let what = if take(p, "ALL") {
        Restored::All
    } else if take(p, "TABLE") {
        let old = object_name(p)?;
        let new = if take(p, "AS") { object_name(p)? } else { old.clone() };
        Restored::Table(old, new)
    } else {
        expect(p, "DATABASE")?;
        let old = name(p)?;
        let new = if take(p, "AS") { name(p)? } else { old.clone() };
        Restored::Database(old, new)
    };
    Ok(BackupAction::Restore(what, None, None))
}

fn target(p: &mut Parser<'_>, what: &Restored) -> Parsed<RestoreTarget> {
    if take(p, "FOLLOW") {
        let error = Error::unsupported("a standby of less than the whole cluster")
            .hint("write RESTORE ALL");
        return if matches!(what, Restored::All) {
            Ok(RestoreTarget::Follow)
        } else {
            Err(error.into())
        };
    }
    expect(p, "TO")?;
    if take(p, "LATEST") {
        return Ok(RestoreTarget::Latest);
    }
    if take(p, "CUT") {
        return Ok(RestoreTarget::Cut(p.parse_literal_uint()?));
    }
    expect(p, "TIME")?;
    Ok(RestoreTarget::Time(quoted(p)?))
}

fn quoted(p: &mut Parser<'_>) -> Parsed<String> {
    let found = p.next_token();
    match found.token {
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => Ok(text),
        _ => Err(p.expected::<()>("a text in single quotes", found).into()),
    }
}
