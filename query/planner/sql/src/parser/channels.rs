//! Reads LISTEN, UNLISTEN and NOTIFY.

use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;

use crate::parser::{Parsed, literal_string, name};
use crate::statement::{ChannelAction, Statement};

/// Reads `LISTEN channel`, `UNLISTEN channel | *` and `NOTIFY channel [, 'payload']`.
pub(super) fn channel(p: &mut Parser<'_>, first: &str) -> Parsed<Statement> {
    p.advance_token();
    let action = match first {
        "LISTEN" => ChannelAction::Listen(name(p)?),
        "UNLISTEN" if p.consume_token(&Token::Mul) => ChannelAction::Unlisten(None),
        "UNLISTEN" => ChannelAction::Unlisten(Some(name(p)?)),
        _ => {
            let channel = name(p)?;
            let has_payload = p.consume_token(&Token::Comma);
            let payload = if has_payload { literal_string(p)? } else { String::new() };
            ChannelAction::Notify(channel, payload)
        }
    };
    Ok(Statement::Channel(action))
}
