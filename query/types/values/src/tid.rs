//! `tid`, the type of `ctid`. Queries hold it as a text with leading zeros, which sorts as its numbers do.

use std::fmt;

use model::sqlstate::INVALID_TEXT_REPRESENTATION;

use crate::error::{Error, Result};

/// The address of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tid {
    pub block: u32,
    pub offset: u16,
}

impl Tid {
    /// Reads `(block,offset)`. What stands around it is ignored: DuckDB sends quotes.
    ///
    /// # Errors
    /// 22P02.
    pub fn parse(text: &str) -> Result<Self> {
        let read = || {
            let (block, offset) = text.split_once('(')?.1.split_once(')')?.0.split_once(',')?;
            Some(Self {
                block: block.trim_start().parse().ok()?,
                offset: offset.trim_start().parse().ok()?,
            })
        };
        let message = || format!("invalid input syntax for type tid: \"{text}\"");
        read().ok_or_else(|| Error::new(INVALID_TEXT_REPRESENTATION, message()))
    }

    /// Returns the text that queries hold.
    pub fn sortable(self) -> String {
        format!("({:010},{:05})", self.block, self.offset)
    }
}

impl fmt::Display for Tid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({},{})", self.block, self.offset)
    }
}
