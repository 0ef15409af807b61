//! The templates of labels and annotations: Go's template language with Prometheus' functions.
//!
//! Invariant: what is filled in is never read as a template again.
//!
//! | module      | holds                                                     |
//! |-------------|-----------------------------------------------------------|
//! | `syntax`    | the tree of a template                                    |
//! | `parse`     | from text to tree                                         |
//! | `constants` | strings and numbers in that text                          |
//! | `value`     | what expressions give                                     |
//! | `expansion` | fills in the templates of one run, within its limits      |
//! | `lookups`   | the results of `query`, which the caller fetches          |
//! | `functions` | the functions by name                                     |
//! | `strings`   | `title`, `stripPort` and their like                       |
//! | `numbers`   | `humanize` and its like                                   |
//! | `printf`    | Go's formats                                              |

mod constants;
mod expansion;
mod functions;
mod lookups;
mod numbers;
mod parse;
mod printf;
mod strings;
mod syntax;
mod value;

pub(crate) use expansion::Expansion;
pub use lookups::Lookups;
pub(crate) use numbers::plain as plain_number;
pub(crate) use syntax::Template;

/// The longest template, result of a function, and subject of a regular expression.
const STRING_BYTES_MAX: usize = 64 << 10;

/// The error is a message, without the name of the template.
type Fallible<T> = Result<T, String>;

fn check_length(bytes: usize) -> Fallible<()> {
    match bytes <= STRING_BYTES_MAX {
        true => Ok(()),
        false => Err(format!("a string has more than {STRING_BYTES_MAX} bytes")),
    }
}
