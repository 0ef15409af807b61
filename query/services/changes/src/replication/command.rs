//! The syntax of replication commands, in the forms of PostgreSQL 10 to 18.

use std::collections::VecDeque;

use feeds::slots::Lifetime;
use model::sqlstate;
use runtime::database::slots::Lsn;
use values::error::{Error, Result};

const COMMANDS: [&str; 8] = [
    "identify_system",
    "create_replication_slot",
    "drop_replication_slot",
    "start_replication",
    "alter_replication_slot",
    "read_replication_slot",
    "timeline_history",
    "base_backup",
];
const COMMAND_BYTES_MAX: usize = 64 << 10;

pub(super) enum Command {
    Identify,
    Create(NewSlot),
    Drop { slot: String, waits: bool },
    Start { slot: String, lsn: Lsn, publications: Vec<String> },
}

pub(super) struct NewSlot {
    pub(super) name: String,
    pub(super) plugin: String,
    pub(super) lifetime: Lifetime,
    pub(super) snapshot: SnapshotUse,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SnapshotUse {
    Export,
    Use,
    Nothing,
}

#[derive(PartialEq, Eq)]
enum Token {
    /// A word in lower case, or what stood in quotes.
    Text(String),
    Sign(char),
}

struct Tokens(VecDeque<Token>);

pub(super) fn is_command(text: &str) -> bool {
    let first =
        text.trim_start().split(|letter: char| !letter.is_alphabetic() && letter != '_').next();
    first.is_some_and(|word| COMMANDS.iter().any(|command| command.eq_ignore_ascii_case(word)))
}

impl Command {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let mut tokens = Tokens::of(text)?;
        let command = match tokens.text()?.as_str() {
            "identify_system" => Self::Identify,
            "create_replication_slot" => Self::Create(new_slot(&mut tokens)?),
            "drop_replication_slot" => {
                Self::Drop { slot: tokens.text()?, waits: tokens.take("wait") }
            }
            "start_replication" if tokens.take("slot") => start(&mut tokens)?,
            "alter_replication_slot" => return Err(Error::unsupported("ALTER_REPLICATION_SLOT")),
            _ => return Err(physical()),
        };
        tokens.take_sign(';');
        if tokens.0.is_empty() { Ok(command) } else { Err(syntax()) }
    }
}

impl Tokens {
    fn of(text: &str) -> Result<Self> {
        if text.len() > COMMAND_BYTES_MAX {
            return Err(Error::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "the replication command is too long",
            ));
        }
        let (mut letters, mut tokens) = (text.chars().peekable(), VecDeque::new());
        while let Some(first) = letters.find(|letter| !letter.is_whitespace()) {
            let mut word = String::new();
            if "(),;".contains(first) {
                tokens.push_back(Token::Sign(first));
                continue;
            } else if "'\"".contains(first) {
                loop {
                    match letters.next().ok_or_else(syntax)? {
                        letter if letter != first || letters.next_if_eq(&first).is_some() => {
                            word.push(letter)
                        }
                        _ => break,
                    }
                }
            } else {
                word.push(first);
                word.extend(std::iter::from_fn(|| {
                    letters.next_if(|it| !it.is_whitespace() && !"(),;'\"".contains(*it))
                }));
                word.make_ascii_lowercase();
            }
            tokens.push_back(Token::Text(word));
        }
        Ok(Self(tokens))
    }

    fn text(&mut self) -> Result<String> {
        let Some(Token::Text(text)) = self.0.front_mut() else { return Err(syntax()) };
        let text = std::mem::take(text);
        self.0.pop_front();
        Ok(text)
    }

    fn take(&mut self, word: &str) -> bool {
        matches!(self.0.front(), Some(Token::Text(text)) if text == word)
            && self.0.pop_front().is_some()
    }

    fn take_sign(&mut self, sign: char) -> bool {
        self.0.front() == Some(&Token::Sign(sign)) && self.0.pop_front().is_some()
    }

    /// Reads `(name [value], …)`, or the bare words of older versions.
    fn options(&mut self) -> Result<Vec<(String, String)>> {
        if !self.take_sign('(') {
            return Ok(std::iter::from_fn(|| Some((self.text().ok()?, String::new()))).collect());
        }
        let mut options = Vec::new();
        while !self.take_sign(')') {
            options.push((self.text()?, self.text().unwrap_or_default()));
            self.take_sign(',');
        }
        Ok(options)
    }
}

fn new_slot(tokens: &mut Tokens) -> Result<NewSlot> {
    let name = tokens.text()?;
    let lifetime =
        if tokens.take("temporary") { Lifetime::Connection } else { Lifetime::UntilDropped };
    if !tokens.take("logical") {
        return Err(physical());
    }
    let mut slot =
        NewSlot { name, plugin: tokens.text()?, lifetime, snapshot: SnapshotUse::Export };
    for (option, value) in tokens.options()? {
        match (option.as_str(), value.as_str()) {
            ("export_snapshot", _) | ("snapshot", "export") => slot.snapshot = SnapshotUse::Export,
            ("use_snapshot", _) | ("snapshot", "use") => slot.snapshot = SnapshotUse::Use,
            ("noexport_snapshot", _) | ("snapshot", "nothing") => {
                slot.snapshot = SnapshotUse::Nothing
            }
            ("two_phase" | "failover", "false" | "off" | "0") => {}
            _ => return Err(Error::unsupported(format!("the slot option {option}"))),
        }
    }
    Ok(slot)
}

fn start(tokens: &mut Tokens) -> Result<Command> {
    let slot = tokens.text()?;
    if !tokens.take("logical") {
        return Err(physical());
    }
    let (lsn, mut publications) = (Lsn::parse(&tokens.text()?).ok_or_else(syntax)?, Vec::new());
    for (option, value) in tokens.options()? {
        match (option.as_str(), value.as_str()) {
            ("publication_names", _) => {
                let mut names = Tokens::of(&value)?;
                while !names.0.is_empty() {
                    publications.push(names.text()?);
                    names.take_sign(',');
                }
            }
            // These allow what need not be used: whole transactions in text are valid in all versions.
            ("proto_version", "1" | "2" | "3" | "4")
            | ("binary" | "messages" | "streaming", _)
            | ("origin", "any")
            | ("two_phase", "false" | "off" | "0") => {}
            _ => return Err(Error::unsupported(format!("the pgoutput option {option} '{value}'"))),
        }
    }
    if publications.is_empty() {
        return Err(Error::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            "publication_names parameter missing",
        ));
    }
    Ok(Command::Start { slot, lsn, publications })
}

fn physical() -> Error {
    Error::unsupported("physical replication").hint("subscribe to a PUBLICATION")
}

fn syntax() -> Error {
    Error::syntax("syntax error in a replication command")
}
