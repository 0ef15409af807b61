//! Runs a script: its statements first, and then the streams that are its results.

use std::collections::HashSet;
use std::rc::Rc;

use crate::context::Context;
use crate::csv::write::{Dialect, Writer};
use crate::error::{Error, Result, invalid};
use crate::execute::Execution;
use crate::interpret::Scope;
use crate::meter::Meter;
use crate::parser::parse;
use crate::plan::{Step, Stream};
use crate::source::Source;
use crate::time::Duration;
use crate::value::{Text, Value};

/// The stack of a thread that runs scripts. With it, no script overflows the stack.
pub const STACK_BYTES: usize = 16 << 20;

pub(crate) const DEFAULT_RESULT: &str = "_result";

/// A script, and what a request says about it.
#[derive(Clone, Debug, Default)]
pub struct Script {
    /// The text.
    pub text: String,
    /// The value of `now()`, in nanoseconds.
    pub now: i64,
    /// Options that are set before the first statement.
    pub options: Vec<(String, External)>,
    /// How the answer is written.
    pub dialect: Dialect,
}

/// A value that is given to a script from outside.
#[derive(Clone, Debug)]
pub enum External {
    Null,
    Bool(bool),
    Int(i64),
    UInt(u64),
    Float(f64),
    String(String),
    Time(i64),
    Duration(Duration),
    Regex(String),
    Array(Vec<External>),
    Record(Vec<(String, External)>),
}

impl Script {
    /// Runs the script, and gives its answer to `send` in pieces that end with a line.
    ///
    /// Every piece but the last has at least 256 KiB. If an error follows a piece, the caller ends
    /// the answer with [`Dialect::error_table`]. The thread needs a stack of [`STACK_BYTES`].
    pub fn run(
        &self,
        source: Rc<dyn Source>,
        meter: Meter,
        send: &mut dyn FnMut(Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        let ctx = Rc::new(Context::new(source, meter, self.now));
        let results = self.results(&ctx)?;
        ctx.is_planned.set(true);
        let mut execution = Execution::new(&ctx, results.iter().map(|(_, stream)| stream));
        let mut writer = Writer::new(&self.dialect, &ctx.meter, send);
        for (name, stream) in &results {
            let mut tables = execution.open(stream)?;
            match name {
                Some(name) => writer.write_result(name, tables)?,
                None => tables.try_for_each(|table| table.map(drop))?,
            }
        }
        if let Some(late) = ctx.effects.borrow().first() {
            let error = Error::invalid("it has not run, because a function of rows called it");
            return Err(error.in_call(late.function, late.position));
        }
        writer.finish()
    }

    /// Returns the streams to run. One without a name only writes.
    fn results(&self, ctx: &Rc<Context>) -> Result<Vec<(Option<Text>, Stream)>> {
        let statements = parse(&self.text, &ctx.values)?;
        let mut scope = Scope::new(ctx, &[]);
        for (name, value) in &self.options {
            scope.set_option(&name.as_str().into(), value.to_value(ctx)?)?;
        }
        let mut stated = HashSet::new();
        for statement in &statements {
            if let Some(Value::Stream(stream)) = scope.execute(statement)? {
                stated.insert(Rc::as_ptr(&stream));
                ctx.effects.borrow_mut().push(stream);
            }
        }
        let (mut streams, mut seen) = (ctx.effects.take(), HashSet::new());
        streams.retain(|stream| seen.insert(Rc::as_ptr(stream)));
        let execution = Execution::new(ctx, &streams);
        let (mut results, mut names) = (Vec::new(), HashSet::new());

        let only_writes = streams.iter().all(|stream| stream.writes());
        for stream in streams {
            let name = match &stream.step {
                Step::Yield(name) => Some(Text::clone(name)),
                _ if execution.is_shared(&stream) => continue,
                _ if !stated.contains(&Rc::as_ptr(&stream)) => None,
                _ if stream.writes() && !(only_writes && names.is_empty()) => None,
                _ => Some(DEFAULT_RESULT.into()),
            };
            if let Some(name) = &name
                && !names.insert(Text::clone(name))
            {
                let message = format!(
                    "more than one result has the name {name:?}; name each with yield(name:)"
                );
                return Err(Error::invalid(message).at(stream.position));
            }
            results.push((name, stream));
        }
        if results.is_empty() {
            return invalid(
                "this Flux script returns no streaming data; end it with a stream or call yield()",
            );
        }
        Ok(results)
    }
}

impl External {
    fn to_value(&self, ctx: &Context) -> Result<Value> {
        ctx.admit(match self {
            Self::Null => Value::Null,
            Self::Bool(value) => Value::Bool(*value),
            Self::Int(value) => Value::Int(*value),
            Self::UInt(value) => Value::UInt(*value),
            Self::Float(value) => Value::Float(*value),
            Self::String(text) => text.as_str().into(),
            Self::Time(time) => Value::Time(*time),
            Self::Duration(duration) => Value::Duration(*duration),
            Self::Regex(text) => Value::Regex(ctx.pattern(text.as_str().into())?),
            Self::Array(values) => {
                Value::array(values.iter().map(|value| value.to_value(ctx)).collect::<Result<_>>()?)
            }
            Self::Record(properties) => {
                let properties = properties
                    .iter()
                    .map(|(name, value)| Ok((name.as_str(), value.to_value(ctx)?)));
                Value::record(properties.collect::<Result<Vec<_>>>()?)
            }
        })
    }
}
