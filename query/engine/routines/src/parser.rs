//! Reads PL/pgSQL. Its expressions and statements are cut out by their tokens, and read as SQL.

mod cursors;
mod unsupported;

use datafusion::sql::sqlparser::ast::{self, Expr};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use model::routine::Routine;
use model::sqlstate;
use session::Session;
use sql::ast::quoted;
use sql::dialect::Postgres;
use sql::parser::{fold, parse_tokens};
use sql::statement::Statement;
use sql::tree::Tree;
use values::error::{Error, Result};

use crate::conditions::{ASSERT_FAILURE, sqlstate_of};
use crate::program::{
    Block, Declaration, Declared, Destination, Label, Raise, Repetition, SUBJECT, Source, Step,
    Target,
};

/// How deep blocks, branches and loops are nested.
const NESTING_MAX: usize = 32;
const LEVELS: [&str; 6] = ["debug", "log", "info", "notice", "warning", "exception"];

type Tokens = Vec<TokenWithSpan>;

struct Reader {
    p: Parser<'static>,
    depth: usize,
    /// The blocks and loops around the present place, and whether each is a loop.
    labels: Vec<(Label, bool)>,
    cursors: Vec<cursors::Known>,
    /// Whether the function takes or returns a cursor.
    shares_cursors: bool,
    /// The cursors that a WHERE CURRENT OF names.
    updated_cursors: Vec<String>,
    may_end_transaction: bool,
}

/// Reads the body of a function, or else of DO.
pub(crate) fn parse(session: &Session, body: &str, routine: Option<&Routine>) -> Result<Block> {
    let tokens = session.tokens(body)?;
    let updated_cursors = sql::current_of::cursor_names(&tokens);
    let tokens = tokens.into_iter().map(|one| one.token).collect();
    let mut reader = Reader {
        p: Parser::new(&Postgres).with_tokens(with_ranges(tokens)),
        depth: 0,
        labels: Vec::new(),
        cursors: Vec::new(),
        shares_cursors: false,
        updated_cursors,
        may_end_transaction: false,
    };
    if let Some(routine) = routine {
        reader.note_cursor_arguments(routine);
    }
    reader.compiler_options()?;
    let label = reader.label()?;
    let block = reader.block(label)?;
    reader.take(";");
    reader.expect("EOF").map(|()| block)
}

#[allow(clippy::needless_pass_by_value, reason = "it is given to map_err")]
fn failed(error: ParserError) -> Error {
    Error::parser(&error, "")
}

/// Makes one token of `..`, whose dots the tokenizer has given to the numbers beside them.
fn with_ranges(tokens: Vec<Token>) -> Vec<Token> {
    let dotted = |token: &Token| {
        matches!(token, Token::Period | Token::Number(..)).then(|| token.to_string())
    };
    let number =
        |digits: &str| (!digits.is_empty()).then(|| Token::Number(digits.to_owned(), false));
    let mut all: Vec<Token> = Vec::with_capacity(tokens.len());
    for token in tokens {
        let pair =
            all.last().and_then(dotted).zip(dotted(&token)).map(|(first, second)| first + &second);
        match pair.as_ref().and_then(|pair| pair.split_once("..")) {
            Some((first, last)) => {
                all.pop();
                all.extend(
                    [
                        number(first),
                        Some(Token::CustomBinaryOperator("..".to_owned())),
                        number(last),
                    ]
                    .into_iter()
                    .flatten(),
                );
            }
            None => all.push(token),
        }
    }
    all
}

/// Returns a token as it is written; a word without quotes in lower case.
fn spelling(token: &Token) -> String {
    match token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_lowercase(),
        other => other.to_string(),
    }
}

/// Puts tokens between two constant texts.
fn between(before: &'static str, tokens: Tokens, after: &'static str) -> Tokens {
    let of = |text| {
        Tokenizer::new(&Postgres, text)
            .tokenize()
            .unwrap_or_default()
            .into_iter()
            .map(TokenWithSpan::wrap)
    };
    of(before).chain(tokens).chain(of(after)).collect()
}

fn statement(tokens: Tokens) -> Result<Statement> {
    parse_tokens(tokens, "")?.pop().ok_or_else(|| Error::syntax("a statement is missing"))
}

fn written(tokens: Tokens) -> Result<Source> {
    let lacking = unsupported::in_statement(&tokens);
    match statement(tokens) {
        Err(error) if error.sqlstate != sqlstate::FEATURE_NOT_SUPPORTED => {
            lacking.map(|lacking| Source::Written(Err(lacking))).ok_or(error)
        }
        other => Ok(Source::Written(other.map(Tree::from))),
    }
}

/// A loop over a cursor declares its own record.
fn loop_of(label: Label, repetition: Repetition, body: Vec<Step>) -> Step {
    let (Repetition::Rows(targets, Source::OfCursor(..)) | Repetition::Cursor(targets, ..)) =
        &repetition
    else {
        return Step::Loop(label, repetition, body);
    };
    let (name, declared) = (targets.concat().concat(), Declared::Record);
    Step::Block(Block {
        label: None,
        declarations: vec![Declaration {
            name,
            declared,
            is_constant: false,
            not_null: false,
            default: None,
        }],
        body: vec![Step::Loop(label, repetition, body)],
        may_end_transaction: false,
        handlers: Vec::new(),
    })
}

/// Reads what could follow SELECT.
fn expression(tokens: Tokens) -> Result<Tree<Expr>> {
    // A bare SELECT would be a valid query.
    if tokens.iter().all(|one| matches!(one.token, Token::Whitespace(_))) {
        return Err(Error::syntax("an expression is expected"));
    }
    // Without parentheses, a leading `NEW.*` would be read as a select list.
    let statement = statement(between("SELECT (", tokens.clone(), ")"))
        .or_else(|_| statement(between("SELECT ", tokens, "")))?;
    let query =
        sql::locking::tree(&statement).ok_or_else(|| Error::syntax("an expression is expected"))?;
    Ok(Tree::from(
        only_expression(query).cloned().unwrap_or_else(|| Expr::Subquery(Box::new(query.clone()))),
    ))
}

/// Returns the expression that is all of a query.
pub(crate) fn only_expression(query: &ast::Query) -> Option<&Expr> {
    let select = query.body.as_select()?;
    let is_plain = select.from.is_empty()
        && select.selection.is_none()
        && select.having.is_none()
        && query.with.is_none()
        && query.limit_clause.is_none();
    match select.projection.as_slice() {
        [ast::SelectItem::UnnamedExpr(Expr::Nested(only))] if is_plain => Some(only),
        [ast::SelectItem::UnnamedExpr(only)] if is_plain => Some(only),
        _ => None,
    }
}

impl Reader {
    fn peek(&self, n: usize) -> String {
        spelling(&self.p.peek_nth_token_ref(n).token)
    }

    fn take(&mut self, wanted: &str) -> bool {
        let is_next = self.peek(0) == wanted;
        if is_next {
            self.p.advance_token();
        }
        is_next
    }

    fn expect(&mut self, wanted: &str) -> Result<()> {
        if self.take(wanted) {
            return Ok(());
        }
        self.p.expected(&wanted.to_uppercase(), self.p.peek_token()).map_err(failed)
    }

    fn assignment(&mut self) -> Result<()> {
        if self.take(":=") { Ok(()) } else { self.expect("=") }
    }

    fn name(&mut self) -> Result<String> {
        Ok(fold(&self.p.parse_identifier().map_err(failed)?))
    }

    fn list<T>(
        &mut self,
        separator: &str,
        item: impl Fn(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.take(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn target(&mut self) -> Result<Target> {
        self.refuse_numbered_variable()?;
        self.list(".", Self::name)
    }

    /// Returns what follows the dotted name that comes next.
    fn after_name(&self) -> String {
        (0..).map(|at| self.peek(2 * at + 1)).find(|next| next != ".").unwrap_or_default()
    }

    /// Takes the tokens before a semicolon, or before one of `ends` that is outside of parentheses and CASE.
    fn until(&mut self, ends: &[&str]) -> Tokens {
        let (mut tokens, mut depth, mut last) = (Vec::new(), 0_usize, String::new());
        loop {
            let token = self.p.peek_token_no_skip();
            let next = spelling(&token.token);
            match next.as_str() {
                ";" | "EOF" => return tokens,
                _ if last == "." => {}
                "into" if last == "insert" || last == "merge" => {}
                end if depth == 0 && ends.contains(&end) => return tokens,
                "(" | "[" | "case" => depth += 1,
                ")" | "]" | "end" => depth = depth.saturating_sub(1),
                _ => {}
            }
            if !matches!(token.token, Token::Whitespace(_)) {
                last = next;
            }
            self.p.next_token_no_skip();
            tokens.push(token);
        }
    }

    fn expression(&mut self, ends: &[&str]) -> Result<Tree<Expr>> {
        expression(self.until(ends))
    }

    fn expression_after(&mut self, word: &str, ends: &[&str]) -> Result<Option<Tree<Expr>>> {
        self.take(word).then(|| self.expression(ends)).transpose()
    }

    fn expressions_after(&mut self, word: &str) -> Result<Vec<Tree<Expr>>> {
        if !self.take(word) {
            return Ok(Vec::new());
        }
        self.list(",", |own| own.expression(&[",", "into", "using", "loop"]))
    }

    fn label(&mut self) -> Result<Label> {
        if !self.take("<<") {
            return Ok(None);
        }
        let label = self.name()?;
        self.expect(">>").map(|()| Some(label))
    }

    fn end_label(&mut self) {
        if let Some((Some(label), _)) = self.labels.pop() {
            self.take(&label);
        }
    }

    fn block(&mut self, label: Label) -> Result<Block> {
        let (mut declarations, mut handlers) = (Vec::new(), Vec::new());
        let cursors_count = self.cursors.len();
        while self.take("declare") {
            while !["begin", "declare"].contains(&self.peek(0).as_str()) {
                declarations.push(self.declaration()?);
            }
        }
        self.expect("begin")?;
        self.labels.push((label.clone(), false));
        let body = self.steps()?;
        if self.take("exception") {
            while self.take("when") {
                let caught = self
                    .list("or", |own| if own.take("others") { Ok("") } else { own.condition() })?;
                self.expect("then")?;
                handlers.push((caught, self.steps()?));
            }
        }
        self.expect("end")?;
        self.end_label();
        self.cursors.truncate(cursors_count);
        Ok(Block {
            label,
            declarations,
            body,
            handlers,
            may_end_transaction: self.may_end_transaction,
        })
    }

    fn condition(&mut self) -> Result<&'static str> {
        self.take("sqlstate");
        sqlstate_of(&self.name()?)
    }

    fn declaration(&mut self) -> Result<Declaration> {
        let (name, is_constant) = (self.name()?, self.take("constant"));
        let declared = if let Some(cursor) = self.cursor_declaration(&name)? {
            cursor
        } else if self.take("alias") {
            self.expect("for")?;
            Declared::Alias(if self.peek(0).starts_with('$') {
                self.p.next_token().to_string()
            } else {
                self.name()?
            })
        } else if self.after_name() == "%" {
            let of = self.target()?;
            self.expect("%")?;
            if self.take("rowtype") {
                Declared::RowOf(of)
            } else {
                self.expect("type").map(|()| Declared::TypeOf(of))?
            }
        } else if self.take("record") {
            Declared::Record
        } else {
            Declared::Type(self.p.parse_data_type().map_err(failed)?)
        };
        self.refuse_rest_of_declaration()?;
        if let Declared::Alias(of) = &declared {
            self.note_alias(&name, of);
        }
        let not_null = self.take("not") && self.take("null");
        let has_default = self.take(":=") || self.take("=") || self.take("default");
        let default = has_default.then(|| self.expression(&[])).transpose()?;
        self.expect(";").map(|()| Declaration { name, declared, is_constant, not_null, default })
    }

    fn steps(&mut self) -> Result<Vec<Step>> {
        if self.depth == NESTING_MAX {
            return Err(Error::new(
                sqlstate::STATEMENT_TOO_COMPLEX,
                format!("blocks are nested more than {NESTING_MAX} deep"),
            ));
        }
        self.depth += 1;
        let mut steps = Vec::new();
        while !["end", "else", "elsif", "elseif", "when", "exception", "EOF"]
            .contains(&self.peek(0).as_str())
        {
            if ![":=", "="].contains(&self.after_name().as_str()) && self.take("get") {
                self.take("stacked");
                self.take("current");
                self.expect("diagnostics")?;
                steps.extend(self.list(",", Self::diagnostic)?);
            } else if !self.take("null") {
                steps.push(self.step()?);
            }
            self.expect(";")?;
        }
        self.depth -= 1;
        Ok(steps)
    }

    fn diagnostic(&mut self) -> Result<Step> {
        let target = self.target()?;
        self.assignment()?;
        let variable = match self.name()?.as_str() {
            "returned_sqlstate" => "sqlstate".to_owned(),
            "message_text" => "sqlerrm".to_owned(),
            item @ ("row_count"
            | "pg_exception_detail"
            | "pg_exception_hint"
            | "constraint_name"
            | "table_name"
            | "column_name") => format!("?{item}"),
            other => return Err(Error::unsupported(format!("the diagnostics item {other}"))),
        };
        Ok(Step::Assign(target, Tree::from(Expr::Identifier(quoted(&variable)))))
    }

    fn step(&mut self) -> Result<Step> {
        let label = self.label()?;
        if [":=", "="].contains(&self.after_name().as_str()) {
            let target = self.target()?;
            self.assignment()?;
            return Ok(Step::Assign(target, self.expression(&[])?));
        }
        let first = self.peek(0);
        self.p.advance_token();
        match first.as_str() {
            "declare" | "begin" => {
                self.p.prev_token();
                self.block(label).map(Step::Block)
            }
            "if" | "case" => self.branch(&first),
            "loop" | "while" | "for" | "foreach" => {
                let repetition = self.repetition(&first)?;
                self.labels.push((label.clone(), true));
                let body = self.steps()?;
                self.expect("end")?;
                self.expect("loop")?;
                self.end_label();
                Ok(loop_of(label, repetition, body))
            }
            "open" | "fetch" | "close" => self.cursor_step(&first),
            "exit" | "continue" => self.leave(&first),
            "return" if self.take("query") => self.source().map(Step::ReturnQuery),
            "return" => {
                let step = if self.take("next") { Step::ReturnNext } else { Step::Return };
                (self.peek(0) != ";").then(|| self.expression(&[])).transpose().map(step)
            }
            "raise" if self.peek(0) == ";" => Ok(Step::RaiseAgain),
            "raise" => self.raise().map(Step::Raise),
            "assert" => self.assertion(),
            "perform" => Ok(Step::Run(
                written(between("SELECT ", self.until(&[]), ""))?,
                Destination::Discarded,
            )),
            "execute" => {
                let (text, into, using) = (
                    self.expression(&["into", "using"])?,
                    self.destination()?,
                    self.expressions_after("using")?,
                );
                Ok(Step::Run(
                    Source::Computed(text, using),
                    into.or(self.destination()?).unwrap_or(Destination::Discarded),
                ))
            }
            _ => {
                self.p.prev_token();
                self.refuse_subscript()?;
                self.sql()
            }
        }
    }

    fn sql(&mut self) -> Result<Step> {
        let (before, into, after) = (self.until(&["into"]), self.destination()?, self.until(&[]));
        let source = written([before, after].concat())?;
        if let Source::Written(Ok(statement)) = &source {
            let statement = statement.as_ref();
            self.may_end_transaction |=
                matches!(statement, Statement::Commit | Statement::Rollback)
                    || matches!(statement, Statement::Routine(one) if one.tag() == "CALL");
        }
        Ok(Step::Run(source, into.unwrap_or(Destination::Missing)))
    }

    fn assertion(&mut self) -> Result<Step> {
        let branches = vec![(self.expression(&[","])?, Vec::new())];
        let options = Vec::from_iter(
            self.expression_after(",", &[])?.map(|text| ("message".to_owned(), text)),
        );
        let raise = Raise {
            level: "exception".to_owned(),
            sqlstate: Some(ASSERT_FAILURE),
            format: vec!["assertion failed".to_owned()],
            arguments: Vec::new(),
            options,
        };
        Ok(Step::Branch { subject: None, branches, otherwise: Some(vec![Step::Raise(raise)]) })
    }

    fn destination(&mut self) -> Result<Option<Destination>> {
        if !self.take("into") {
            return Ok(None);
        }
        let is_strict = self.take("strict");
        Ok(Some(Destination::Variables { targets: self.list(",", Self::target)?, is_strict }))
    }

    fn source(&mut self) -> Result<Source> {
        match self.expression_after("execute", &["using", "loop"])? {
            Some(text) => Ok(Source::Computed(text, self.expressions_after("using")?)),
            None => written(self.until(&["loop"])),
        }
    }

    fn branch(&mut self, keyword: &str) -> Result<Step> {
        let is_case = keyword == "case";
        let subject =
            (is_case && self.peek(0) != "when").then(|| self.expression(&["when"])).transpose()?;
        let mut branches = Vec::new();
        while if is_case {
            self.take("when")
        } else {
            branches.is_empty() || self.take("elsif") || self.take("elseif")
        } {
            let condition = match subject {
                Some(_) => {
                    let list =
                        self.list(",", |own| Ok(own.expression(&[",", "then"])?.into_inner()))?;
                    Tree::from(Expr::InList {
                        expr: Box::new(Expr::Identifier(quoted(SUBJECT))),
                        list,
                        negated: false,
                    })
                }
                None => self.expression(&["then"])?,
            };
            self.expect("then")?;
            branches.push((condition, self.steps()?));
        }
        let otherwise =
            if self.take("else") { Some(self.steps()?) } else { (!is_case).then(Vec::new) };
        self.expect("end")?;
        self.expect(keyword).map(|()| Step::Branch { subject, branches, otherwise })
    }

    fn repetition(&mut self, keyword: &str) -> Result<Repetition> {
        let repetition = match keyword {
            "loop" => return Ok(Repetition::While(None)),
            "while" => Repetition::While(Some(self.expression(&["loop"])?)),
            _ => {
                let targets = self.list(",", Self::target)?;
                if keyword == "foreach" {
                    self.slice()?;
                }
                self.expect("in")?;
                if keyword == "foreach" {
                    self.expect("array")?;
                    Repetition::Rows(
                        targets,
                        written(between("SELECT unnest(", self.until(&["loop"]), ")"))?,
                    )
                } else if self.peek(1) == "loop" && !self.cursors.is_empty() {
                    self.cursor_loop(targets)?
                } else if self.peek(0) == "execute" {
                    Repetition::Rows(targets, self.source()?)
                } else {
                    let (is_reverse, first) = (self.take("reverse"), self.until(&["..", "loop"]));
                    match self.expression_after("..", &["by", "loop"])? {
                        Some(last) => Repetition::Range {
                            name: targets.concat().concat(),
                            first: expression(first)?,
                            last,
                            by: self.expression_after("by", &["loop"])?,
                            is_reverse,
                        },
                        None => Repetition::Rows(targets, written(first)?),
                    }
                }
            }
        };
        self.expect("loop").map(|()| repetition)
    }

    fn leave(&mut self, keyword: &str) -> Result<Step> {
        let label =
            (![";", "when"].contains(&self.peek(0).as_str())).then(|| self.name()).transpose()?;
        let continues = keyword == "continue";
        let fits = |(own, is_loop): &(Label, bool)| {
            if label.is_some() { *own == label && (*is_loop || !continues) } else { *is_loop }
        };
        if !self.labels.iter().any(fits) {
            return Err(Error::syntax(format!(
                "{} is outside of the loop that it means",
                keyword.to_uppercase()
            )));
        }
        Ok(Step::Leave { continues, label, condition: self.expression_after("when", &[])? })
    }

    fn raise(&mut self) -> Result<Raise> {
        let level =
            LEVELS.into_iter().find(|level| self.take(level)).unwrap_or("exception").to_owned();
        let mut raise = Raise {
            level,
            sqlstate: None,
            format: Vec::new(),
            arguments: Vec::new(),
            options: Vec::new(),
        };
        if !matches!(self.p.peek_token_ref().token, Token::Word(_)) {
            let format = self.p.parse_value().map_err(failed)?.into_string().unwrap_or_default();
            raise.format =
                format.replace("%%", "\0").split('%').map(|part| part.replace('\0', "%")).collect();
            raise.arguments = self.expressions_after(",")?;
            if raise.format.len() != raise.arguments.len() + 1 {
                return Err(Error::syntax("RAISE needs one parameter for each % of its format"));
            }
        } else if self.peek(0) != "using" {
            self.take("sqlstate");
            let name = self.name()?;
            (raise.sqlstate, raise.format) = (Some(sqlstate_of(&name)?), vec![name]);
        }
        if self.take("using") {
            raise.options = self.list(",", |own| {
                let name = own.name()?;
                own.assignment()?;
                Ok((name, own.expression(&[","])?))
            })?;
        }
        Ok(raise)
    }
}
