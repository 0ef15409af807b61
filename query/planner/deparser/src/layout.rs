//! Text whose names and line breaks are decided at the end.
//!
//! The name of a relation depends on the queries around it, which are walked later. The indentation
//! of an expression depends on where it lands, and some land in several places.

use crate::catalog::Catalog;
use crate::deparser::require;
use crate::names::{ColumnId, Names, RelationId};

/// How far a query is indented within another.
pub(crate) const STEP: usize = 8;
/// The indentation beyond which further levels take less room, and start at the left again.
const INDENT_MAX: usize = 40;
/// BETWEEN, IN and ORDER BY repeat expressions, so nested ones could grow without these limits.
const PIECES_MAX: usize = 1 << 18;
const TEXT_BYTES_MAX: usize = 4 << 20;

/// Joins strings, pieces and texts. A function cannot take arguments of several types.
macro_rules! text {
    ($($part:expr),+ $(,)?) => { $crate::layout::Text::default()$(.then($part))+ };
}
pub(crate) use text;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Piece {
    Words(std::rc::Rc<str>),
    Relation(RelationId),
    /// A relation whose whole row is read. That shows the names of its columns, so none may change.
    Row(RelationId),
    /// The alias of a relation and those of its columns, as far as they are needed.
    Aliases(RelationId),
    Column(ColumnId),
    /// `AS` and a name, unless the column has that name.
    Title(ColumnId, String),
    Indent(usize),
    Outdent(usize),
    Line,
    /// A new line, so many columns to the right of where the present query began.
    Clause(usize),
    /// Begins an item of a list that wraps.
    Item(Wrap),
    ItemEnd,
}

/// When an item of a list starts a new line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wrap {
    Never,
    IfLong,
    /// Also after an item of several lines.
    IfLongOrBelow,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Text(Vec<Piece>);

impl From<Piece> for Text {
    fn from(piece: Piece) -> Self {
        Self(vec![piece])
    }
}

impl From<&str> for Text {
    fn from(words: &str) -> Self {
        if words.is_empty() { Self::default() } else { Piece::Words(words.into()).into() }
    }
}

impl From<String> for Text {
    fn from(words: String) -> Self {
        words.as_str().into()
    }
}

impl Text {
    pub(crate) fn joined(
        separator: &str,
        parts: impl IntoIterator<Item = impl Into<Self>>,
    ) -> Self {
        let parts = parts.into_iter().map(Into::<Self>::into);
        parts.reduce(|all, next| all.then(separator).then(next)).unwrap_or_default()
    }

    pub(crate) fn list(parts: impl IntoIterator<Item = impl Into<Self>>) -> Self {
        Self::joined(", ", parts)
    }

    pub(crate) fn wrapping(items: Vec<Self>, wrap: Wrap) -> Self {
        Self::list(items.into_iter().enumerate().map(|(at, item)| match (at, wrap) {
            // The lists within it count the width from the start of its line.
            (0, Wrap::IfLong) => item,
            (0, _) => text![Piece::Item(Wrap::Never), item, Piece::ItemEnd],
            _ => text![Piece::Item(wrap), item, Piece::ItemEnd],
        }))
    }

    /// Appends a part. A text that is too long takes no more, and is never laid out.
    pub(crate) fn push(&mut self, part: impl Into<Self>) {
        if self.is_within_limit() {
            self.0.append(&mut part.into().0);
        }
    }

    pub(crate) fn then(mut self, part: impl Into<Self>) -> Self {
        self.push(part);
        self
    }

    /// Puts something in front, unless the text is empty.
    pub(crate) fn after(self, start: impl Into<Self>) -> Self {
        if self.is_empty() { self } else { text![start, self] }
    }

    pub(crate) fn enclosed(self) -> Self {
        text!["(", self, ")"]
    }

    pub(crate) fn enclosed_if(self, condition: bool) -> Self {
        if condition { self.enclosed() } else { self }
    }

    pub(crate) fn indented(self, width: usize) -> Self {
        text![Piece::Indent(width), self, Piece::Outdent(width)]
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether so many copies of it are within the limit.
    pub(crate) fn may_repeat(&self, count: usize) -> bool {
        self.0.len().saturating_mul(count) <= PIECES_MAX
    }

    pub(crate) fn is_within_limit(&self) -> bool {
        self.may_repeat(1)
    }

    pub(crate) fn laid_out(
        &self,
        names: &Names,
        catalog: &dyn Catalog,
        wrap_column: i32,
    ) -> Option<String> {
        require(self.is_within_limit())?;
        let mut page = Page { width: usize::try_from(wrap_column).ok(), ..Page::default() };
        for piece in &self.0 {
            match piece {
                Piece::Words(words) => page.text.push_str(words),
                Piece::Row(id) if names.relations[*id].has_numbered_columns => return None,
                Piece::Row(id) | Piece::Relation(id) => {
                    page.text.push_str(&catalog.quoted(&names.relations[*id].name))
                }
                Piece::Aliases(id) => page.text.push_str(&names.aliases(*id, catalog)),
                Piece::Column(id) => page.text.push_str(&catalog.quoted(names.column(*id))),
                Piece::Title(id, title) if names.column(*id) == title => {}
                Piece::Title(_, title) => page.text.extend([" AS ", &catalog.quoted(title)]),
                Piece::Indent(width) => page.indent += width,
                Piece::Outdent(width) => page.indent -= width,
                Piece::Line => page.new_line(margin(page.indent)),
                Piece::Clause(offset) => page.new_clause(*offset),
                Piece::Item(wrap) => page.begin_item(*wrap),
                Piece::ItemEnd => page.end_item()?,
            }
            require(page.text.len() <= TEXT_BYTES_MAX)?;
        }
        Some(page.text)
    }
}

fn margin(indent: usize) -> usize {
    indent.checked_sub(INDENT_MAX).map_or(indent, |beyond| beyond / 4 % INDENT_MAX)
}

#[derive(Default)]
struct Page {
    /// What is written of the innermost open item, or of the whole.
    text: String,
    indent: usize,
    width: Option<usize>,
    /// For each open item: the text before it, and the width that it must keep to stay on its line.
    open: Vec<(String, Option<usize>)>,
    last_item_had_lines: bool,
}

impl Page {
    fn trim(&mut self) {
        self.text.truncate(self.text.trim_end_matches(' ').len());
    }

    fn new_line(&mut self, blanks: usize) {
        self.trim();
        self.text.push('\n');
        self.text.extend(std::iter::repeat_n(' ', blanks));
    }

    fn new_clause(&mut self, offset: usize) {
        self.new_line(margin(self.indent.saturating_sub(STEP)) + offset);
    }

    fn begin_item(&mut self, wrap: Wrap) {
        let width = match wrap {
            Wrap::Never => None,
            Wrap::IfLongOrBelow if self.last_item_had_lines => self.width.map(|_| 0),
            Wrap::IfLong | Wrap::IfLongOrBelow => self.width,
        };
        self.open.push((std::mem::take(&mut self.text), width));
    }

    fn end_item(&mut self) -> Option<()> {
        let (before, width) = self.open.pop()?;
        let item = std::mem::replace(&mut self.text, before);
        let line = self.text.rsplit('\n').next().unwrap_or_default();
        if item.starts_with('\n') && self.width.is_some() {
            self.trim();
        } else if width.is_some_and(|width| line.len() + item.len() > width) {
            self.new_clause(STEP / 2);
        }
        self.last_item_had_lines = item.contains('\n');
        self.text.push_str(&item);
        Some(())
    }
}
