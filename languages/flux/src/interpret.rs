//! Evaluates statements and expressions. Types are checked when values meet.

use std::rc::Rc;

use crate::arguments::{Arguments, FromValue};
use crate::context::Context;
use crate::error::{Error, Result, invalid};
use crate::syntax::{Expr, ExprKind, Lambda, Position, Properties, Statement};
use crate::time::Location;
use crate::value::{Closure, Record, Text, Value};
use crate::{convert, operators, packages};

/// The variables of the script or of one call.
pub(crate) struct Scope<'a> {
    ctx: &'a Rc<Context>,
    captured: &'a [(Text, Value)],
    pub(crate) variables: Vec<(Text, Value)>,
}

impl<'a> Scope<'a> {
    pub(crate) fn new(ctx: &'a Rc<Context>, captured: &'a [(Text, Value)]) -> Self {
        Self { ctx, captured, variables: Vec::new() }
    }

    /// Makes the scope of a call, whose variables are the parameters in their order.
    pub(crate) fn enter(
        ctx: &'a Rc<Context>,
        closure: &'a Closure,
        arguments: &[(&str, Value)],
        mut piped: Option<Value>,
    ) -> Result<Self> {
        let parameters = &closure.lambda.parameters;
        ctx.meter.work(parameters.len() * arguments.len())?;
        let mut scope = Self::new(ctx, &closure.captured);
        if let Some((name, _)) = arguments
            .iter()
            .find(|(name, _)| parameters.iter().all(|parameter| *parameter.name != **name))
        {
            return invalid(format!("the function has no parameter {name}"));
        }
        let mut variables = Vec::with_capacity(parameters.len());
        for parameter in parameters {
            let named = arguments
                .iter()
                .find(|(name, _)| **name == *parameter.name)
                .map(|(_, value)| value.clone());
            let value =
                match (named.or_else(|| piped.take_if(|_| parameter.is_piped)), &parameter.default)
                {
                    (Some(value), _) => value,
                    (None, Some(default)) => scope.evaluate(default)?,
                    (None, None) => {
                        return invalid(format!("missing required argument {}", parameter.name));
                    }
                };
            variables.push((Text::clone(&parameter.name), value));
        }
        if piped.is_some() {
            return invalid(
                "the function takes nothing from |>; give it a parameter such as tables=<-",
            );
        }
        scope.variables = variables;
        Ok(scope)
    }

    pub(crate) fn bind(&mut self, name: Text, value: Value) {
        self.variables.push((name, value));
    }

    /// Runs a statement, and returns its value if it is an expression.
    pub(crate) fn execute(&mut self, statement: &Statement) -> Result<Option<Value>> {
        self.ctx.meter.work(self.variables.len())?;
        match statement {
            Statement::Expr(expr) => return self.evaluate(expr).map(Some),
            Statement::Import { name, path, position } => {
                let package = packages::import(path).map_err(|error| error.at(*position))?;
                self.bind(Text::clone(name), Value::Package(package));
            }
            Statement::Option(name, expr) => self
                .set_option(name, self.evaluate(expr)?)
                .map_err(|error| error.at(expr.position))?,
            Statement::Assign(name, expr) => self.bind(Text::clone(name), self.evaluate(expr)?),
        }
        Ok(None)
    }

    pub(crate) fn set_option(&mut self, name: &Text, value: Value) -> Result<()> {
        match &**name {
            "now" => {
                let time = match value {
                    Value::Closure(closure) => call_closure(self.ctx, &closure, &[], None)?,
                    Value::Builtin(builtin) if builtin.parameters.is_empty() => {
                        call(self.ctx, &value, &[], None, Position { line: 1, column: 1 })?
                    }
                    other => other,
                };
                let Value::Time(time) = time else {
                    return invalid("the option now must be a function that returns a time");
                };
                self.ctx.now.set(time);
            }
            "location" => *self.ctx.location.borrow_mut() = Location::from_value(&value)?,
            _ if name.contains('.') => {
                return invalid(format!("the option {name} is not supported; remove it"));
            }
            _ => self.bind(Text::clone(name), value),
        }
        Ok(())
    }

    pub(crate) fn evaluate(&self, expr: &Expr) -> Result<Value> {
        self.ctx.meter.work(1)?;
        let value = match &expr.kind {
            ExprKind::Literal(value) => return Ok(value.clone()),
            ExprKind::Name(name) => self.look_up(name),
            ExprKind::Member(record, name) => member(&self.evaluate(record)?, name),
            ExprKind::Index(array, index) => {
                element(&self.evaluate(array)?, &self.evaluate(index)?)
            }
            ExprKind::Unary(operator, operand) => {
                operators::unary(*operator, self.evaluate(operand)?)
            }
            ExprKind::Binary(operator, left, right) => operators::binary(
                self.ctx,
                *operator,
                &self.evaluate(left)?,
                &self.evaluate(right)?,
            ),
            ExprKind::And(operands) => self.logical(operands, false),
            ExprKind::Or(operands) => self.logical(operands, true),
            ExprKind::If { branches, otherwise } => self.conditional(branches, otherwise),
            ExprKind::Interpolation(parts) => self.interpolate(parts),
            ExprKind::Array(elements) => self.array(elements),
            ExprKind::Dictionary(entries) => self.dictionary(entries),
            ExprKind::Record { base, properties } => self.record(base.as_deref(), properties),
            ExprKind::Function(lambda) => self.closure(lambda),
            ExprKind::Call { callee, arguments, piped } => {
                self.call(callee, arguments, piped.as_deref())
            }
        };
        value.map_err(|error| error.at(expr.position))
    }

    /// Evaluates a condition, which may be null.
    pub(crate) fn test(&self, expr: &Expr) -> Result<Option<bool>> {
        truth(&self.evaluate(expr)?).map_err(|error| error.at(expr.position))
    }

    fn look_up(&self, name: &str) -> Result<Value> {
        match self.variables.iter().rev().chain(self.captured).find(|(own, _)| **own == *name) {
            Some((_, value)) => Ok(value.clone()),
            None => packages::global(self.ctx, name),
        }
    }

    fn logical(&self, operands: &[Expr], decisive: bool) -> Result<Value> {
        let mut result = Value::Bool(!decisive);
        for operand in operands {
            match self.test(operand)? {
                Some(value) if value == decisive => return Ok(Value::Bool(decisive)),
                Some(_) => {}
                None => result = Value::Null,
            }
        }
        Ok(result)
    }

    fn conditional(&self, branches: &[(Expr, Expr)], otherwise: &Expr) -> Result<Value> {
        for (test, value) in branches {
            if self.test(test)? == Some(true) {
                return self.evaluate(value);
            }
        }
        self.evaluate(otherwise)
    }

    fn interpolate(&self, parts: &[Expr]) -> Result<Value> {
        let mut text = String::with_capacity(16 * parts.len());
        for part in parts {
            let Value::String(part) = convert::to_string(&self.evaluate(part)?)? else {
                return Err(Error::invalid("an interpolated value is null; test it with exists")
                    .at(part.position));
            };
            self.ctx.values.grow(part.len())?;
            text.push_str(&part);
        }
        Ok(text.into())
    }

    fn all(&self, exprs: &[Expr]) -> Result<Vec<Value>> {
        let mut values = Vec::with_capacity(exprs.len());
        for expr in exprs {
            values.push(self.evaluate(expr)?);
        }
        Ok(values)
    }

    fn array(&self, elements: &[Expr]) -> Result<Value> {
        let values = self.all(elements)?;
        let mut types = values.iter().filter(|value| !value.is_null()).map(Value::type_name);
        if let Some(first) = types.next()
            && let Some(other) = types.find(|other| *other != first)
        {
            return invalid(format!("an array cannot hold both {first} and {other}"));
        }
        self.ctx.admit(Value::array(values))
    }

    fn dictionary(&self, entries: &[(Expr, Expr)]) -> Result<Value> {
        let entries = entries
            .iter()
            .map(|(key, value)| Ok((dictionary_key(self.evaluate(key)?)?, self.evaluate(value)?)));
        self.ctx.admit(Value::dictionary(entries.collect::<Result<_>>()?))
    }

    fn record(&self, base: Option<&Expr>, properties: &Properties) -> Result<Value> {
        let (mut names, mut values) = (Rc::clone(&properties.names), self.all(&properties.values)?);
        if let Some(base) = base {
            let base = Rc::<Record>::from_value(&self.evaluate(base)?)?;
            let mut added = Vec::new();
            let mut inherited = Vec::with_capacity(base.values.len() + values.len());
            inherited.extend_from_slice(&base.values);
            for (name, value) in
                properties.names.iter().zip(std::mem::replace(&mut values, inherited))
            {
                self.ctx.meter.work(base.names.len())?;
                if let Some(index) = base.names.iter().position(|own| own == name) {
                    values[index] = value;
                } else {
                    added.push(name);
                    values.push(value);
                }
            }
            names = if added.is_empty() {
                Rc::clone(&base.names)
            } else {
                base.names.iter().chain(added).cloned().collect()
            };
        }
        self.ctx.admit(Value::Record(Rc::new(Record::new(names, values))))
    }

    fn closure(&self, lambda: &Rc<Lambda>) -> Result<Value> {
        let captured = lambda.free_names.iter().map(|(name, position)| {
            self.ctx.meter.work(1)?;
            Ok((Text::clone(name), self.look_up(name).map_err(|error| error.at(*position))?))
        });
        self.ctx.admit(Value::closure(Rc::clone(lambda), captured.collect::<Result<_>>()?))
    }

    fn call(&self, callee: &Expr, arguments: &Properties, piped: Option<&Expr>) -> Result<Value> {
        let piped = piped.map(|piped| self.evaluate(piped)).transpose()?;
        let function = self.evaluate(callee)?;
        let mut named = Vec::with_capacity(arguments.values.len());
        for (name, expr) in arguments.names.iter().zip(&arguments.values) {
            named.push((&**name, self.evaluate(expr)?));
        }
        call(self.ctx, &function, &named, piped, callee.position)
    }
}

pub(crate) fn call(
    ctx: &Rc<Context>,
    function: &Value,
    named: &[(&str, Value)],
    piped: Option<Value>,
    position: Position,
) -> Result<Value> {
    match function {
        Value::Closure(closure) => call_closure(ctx, closure, named, piped),
        Value::Builtin(builtin) => {
            let arguments = Arguments { ctx, builtin, position, named, piped };
            arguments.run().map_err(|error| error.in_call(builtin.name, position))
        }
        other => invalid(format!("a value of type {} cannot be called", other.type_name())),
    }
}

pub(crate) fn call_closure(
    ctx: &Rc<Context>,
    closure: &Closure,
    named: &[(&str, Value)],
    piped: Option<Value>,
) -> Result<Value> {
    let (bytes, effects) = (ctx.values.bytes(), ctx.effects.borrow().len());
    let value = ctx.in_call(|| {
        let mut scope = Scope::enter(ctx, closure, named, piped)?;
        closure
            .lambda
            .statements
            .iter()
            .try_for_each(|statement| scope.execute(statement).map(drop))?;
        scope.evaluate(&closure.lambda.result)
    })?;
    if value.kind().is_some() && ctx.effects.borrow().len() == effects {
        ctx.values.shrink_to(bytes + value.bytes());
    }
    Ok(value)
}

/// Calls a predicate of one parameter. Null counts as false.
pub(crate) fn holds(
    ctx: &Rc<Context>,
    predicate: &Closure,
    name: &str,
    value: Value,
) -> Result<bool> {
    ctx.temporarily(|| {
        Ok(truth(&call_closure(ctx, predicate, &[(name, value)], None)?)? == Some(true))
    })
}

pub(crate) fn dictionary_key(key: Value) -> Result<Value> {
    if key.is_null() || key.kind().is_none() && !matches!(key, Value::Duration(_)) {
        return invalid(format!("a key of a dictionary cannot be of type {}", key.type_name()));
    }
    Ok(key)
}

fn truth(value: &Value) -> Result<Option<bool>> {
    if value.is_null() { Ok(None) } else { bool::from_value(value).map(Some) }
}

fn member(value: &Value, name: &str) -> Result<Value> {
    match value {
        Value::Record(record) => Ok(record.get(name).cloned().unwrap_or_default()),
        Value::Package(package) => package.member(name),
        Value::Null => Ok(Value::Null),
        other => invalid(format!("a value of type {} has no property {name}", other.type_name())),
    }
}

fn element(array: &Value, index: &Value) -> Result<Value> {
    let (Value::Array(array), Value::Int(index)) = (array, index) else {
        return invalid(format!(
            "cannot index {} by {}: an array takes an int, a record a string literal",
            array.type_name(),
            index.type_name()
        ));
    };
    let found = usize::try_from(*index).ok().and_then(|index| array.values.get(index));
    found.cloned().ok_or_else(|| {
        Error::invalid(format!(
            "index {index} is out of bounds of an array of length {}",
            array.values.len()
        ))
    })
}
