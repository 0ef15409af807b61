//! Calls of functions, aggregates and window functions, and those with a syntax of their own.

use datafusion::sql::sqlparser::ast::{self, Expr};
use sql::ast::parts;
use sql::parser::fold;
use typing::SqlType;
use values::pg_type as pg;

use crate::catalog::Function;
use crate::deparser::{Deparser, require};
use crate::expr::{array, row};
use crate::layout::{Text, text};
use crate::scope::only;
use crate::types::Signature;
use crate::value::{Shape, Value, types_of};

/// The functions that are keywords, and their types.
const KEYWORDS: [(&str, i32); 9] = [
    ("current_catalog", pg::NAME),
    ("current_date", pg::DATE),
    ("current_role", pg::NAME),
    ("current_timestamp", pg::TIMESTAMPTZ),
    ("current_user", pg::NAME),
    ("localtime", pg::TIME),
    ("localtimestamp", pg::TIMESTAMP),
    ("session_user", pg::NAME),
    ("user", pg::NAME),
];

/// A value, and the name of its parameter if that is written.
pub(crate) type Argument = (Option<String>, Value);

/// A call whose function is chosen.
pub(crate) struct Call {
    name: String,
    arguments: Vec<Value>,
    pub(crate) returns: SqlType,
    /// The columns of its result, if that is a row.
    pub(crate) outputs: Vec<(String, SqlType)>,
}

impl Call {
    pub(crate) fn text(&self) -> Text {
        text![self.name.as_str(), Text::list(self.arguments.iter().cloned()).enclosed()]
    }
}

/// Returns the types of the parameters that some arguments are for.
fn parameter_types(function: &Function, arguments: &[Argument]) -> Option<Vec<SqlType>> {
    let input = |(at, (name, _)): (usize, &Argument)| match name {
        Some(name) => function.inputs.iter().find(|(own, _)| own == name),
        None => function.inputs.get(at),
    };
    arguments.iter().enumerate().map(input).map(|input| Some(input?.1.clone())).collect()
}

impl Deparser<'_> {
    pub(crate) fn call(&mut self, call: &ast::Function) -> Option<Value> {
        let ast::Function {
            name,
            uses_odbc_syntax: false,
            parameters: ast::FunctionArguments::None,
            args,
            filter,
            null_treatment: None,
            over,
            within_group,
        } = call
        else {
            return None;
        };
        let path = parts(name).ok()?;
        let is_plain = filter.is_none() && over.is_none() && within_group.is_empty();
        let list = match args {
            ast::FunctionArguments::List(list) => list,
            ast::FunctionArguments::None if is_plain => {
                return self.keyword_call(&only(path)?, Vec::new());
            }
            ast::FunctionArguments::Subquery(query) if is_plain && path == ["array"] => {
                let (text, types) = self.subquery(query)?;
                return Some(Value::new(
                    text!["ARRAY", text],
                    only(types)?.element().array(),
                    Shape::Test,
                ));
            }
            ast::FunctionArguments::None | ast::FunctionArguments::Subquery(_) => return None,
        };
        if self.catalog.functions(&path).is_empty() {
            let (name, trees) = sql::ast::call(call)?;
            return self.exprs(trees).and_then(|values| self.keyword_call(&name, values));
        }
        let mut value = self.call_with_order(&path, list, within_group)?;
        if let Some(condition) = filter {
            value.text.push(text![" FILTER (WHERE ", self.expr_as(condition, pg::BOOL)?, ")"]);
        }
        if let Some(window) = over {
            value.text.push(text![" OVER ", self.over(window)?]);
        }
        Some(value)
    }

    fn call_with_order(
        &mut self,
        path: &[String],
        list: &ast::FunctionArgumentList,
        within_group: &[ast::OrderByExpr],
    ) -> Option<Value> {
        let ast::FunctionArgumentList { duplicate_treatment, args, clauses } = list;
        let has_star =
            matches!(args[..], [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Wildcard)]);
        let mut written = if has_star { Vec::new() } else { self.arguments(args)? };
        for key in within_group {
            written.push((None, self.expr(&key.expr)?));
        }
        let Call { name, mut arguments, returns, outputs: _ } =
            self.resolved(path, written.clone())?;
        let order: &[ast::OrderByExpr] = match clauses.as_slice() {
            [] => &[],
            [ast::FunctionArgumentClause::OrderBy(keys)] => keys,
            _ => return None,
        };
        // A key that is an argument has the cast of that.
        let mut keys = self.exprs(order.iter().map(|key| &key.expr))?;
        for key in &mut keys {
            if let Some(at) = written.iter().position(|(_, argument)| *argument == *key) {
                key.clone_from(arguments.get(at)?);
            }
        }
        let grouped = arguments.split_off(arguments.len().checked_sub(within_group.len())?);
        let is_distinct = *duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
        let within = text![
            if is_distinct { "DISTINCT " } else { "" },
            if has_star { text!["*"] } else { Text::list(arguments) },
            self.sort_keys(keys, order)?.after(" ORDER BY "),
        ];
        let mut text = text![name, within.enclosed()];
        if !grouped.is_empty() {
            text.push(text![
                " WITHIN GROUP (ORDER BY ",
                self.sort_keys(grouped, within_group)?,
                ")"
            ]);
        }
        Some(Value::new(text, returns, Shape::Call))
    }

    pub(crate) fn arguments(&mut self, written: &[ast::FunctionArg]) -> Option<Vec<Argument>> {
        use ast::FunctionArg::{Named, Unnamed};
        let argument = |argument: &ast::FunctionArg| match argument {
            Unnamed(ast::FunctionArgExpr::Expr(tree)) => Some((None, self.expr(tree)?)),
            Unnamed(ast::FunctionArgExpr::QualifiedWildcard(name)) => {
                Some((None, self.whole_row(&parts(name).ok()?)?))
            }
            Named { name, arg: ast::FunctionArgExpr::Expr(tree), operator: _ } => {
                Some((Some(fold(name)), self.expr(tree)?))
            }
            _ => None,
        };
        written.iter().map(argument).collect()
    }

    /// Chooses a function, and casts the arguments to its types.
    pub(crate) fn resolved(&self, path: &[String], written: Vec<Argument>) -> Option<Call> {
        let (functions, name) = (self.catalog.functions(path), path.last()?);
        let actual: Vec<SqlType> = written.iter().map(|(_, value)| value.ty.unmodified()).collect();
        let taking = |types: &[SqlType]| {
            only(functions.iter().filter(|one| {
                one.inputs.len() == types.len()
                    && parameter_types(one, &written).as_deref() == Some(types)
            }))
        };
        let is_built_in = functions.iter().all(|one| one.is_built_in);
        let (function, signature) = if is_built_in && written.iter().all(|(name, _)| name.is_none())
        {
            let signature = Signature::of_function(name, &actual)?;
            // Without an exact match, `text(x)` and its like are casts.
            require(signature.arguments == actual || typing::type_named(name).is_none())?;
            (taking(&signature.arguments), signature)
        } else {
            let possible = functions.iter().filter(|one| parameter_types(one, &written).is_some());
            let fits =
                |(own, given): (&SqlType, &SqlType)| given.is(typing::UNKNOWN) || own == given;
            let fitting = functions.iter().filter(|one| {
                parameter_types(one, &written).is_some_and(|own| own.iter().zip(&actual).all(fits))
            });
            let function = only(possible).or_else(|| taking(&actual)).or_else(|| only(fitting))?;
            (
                Some(function),
                Signature {
                    arguments: parameter_types(function, &written)?,
                    returns: function.returns.clone(),
                },
            )
        };
        let mut arguments = Vec::new();
        for ((name, value), ty) in written.into_iter().zip(signature.arguments) {
            let mut value = self.coerced(value, &ty)?;
            if let Some(name) = name {
                value.text = text![self.catalog.quoted(&name), " => ", value.text];
            }
            arguments.push(value);
        }
        // These are the variadic functions whose last parameter has a type.
        if is_built_in && name.contains("_extract_path") {
            let steps = array(arguments.drain(1..).collect(), &SqlType::of(pg::TEXT));
            arguments.push(Value { text: text!["VARIADIC ", steps.text], ..steps });
        }
        Some(Call {
            name: function.or(functions.first())?.written.clone(),
            arguments,
            returns: signature.returns,
            outputs: function.map(|one| one.outputs.clone()).unwrap_or_default(),
        })
    }

    /// Writes what looks like a call, but is no function of the catalog.
    fn keyword_call(&self, name: &str, values: Vec<Value>) -> Option<Value> {
        let (values, ty) = match name {
            "row" => return row(values),
            "coalesce" | "greatest" | "least" => self.unified(values)?,
            "grouping" => (values, SqlType::of(pg::INT4)),
            "nullif" => {
                let (operands, _) = self.operands("=", values.try_into().ok()?)?;
                let ty = operands[0].ty.clone();
                (operands.into(), ty)
            }
            _ => (values, SqlType::of(KEYWORDS.iter().find(|(known, _)| *known == name)?.1)),
        };
        let has_list = !values.is_empty();
        let shape = if name == "grouping" { Shape::Open } else { Shape::KeywordCall };
        Some(Value::new(
            text![name.to_uppercase(), Text::list(values).enclosed_if(has_list)],
            ty,
            shape,
        ))
    }

    /// Writes a call that the parser knows by its syntax.
    pub(crate) fn spelled_call(&mut self, tree: &Expr) -> Option<Value> {
        use ast::CeilFloorKind::DateTimeField;
        use ast::DateTimeField::NoDateTime;
        match tree {
            Expr::Ceil { expr, field: DateTimeField(NoDateTime) } => {
                self.plain_call("ceil", &[expr])
            }
            Expr::Floor { expr, field: DateTimeField(NoDateTime) } => {
                self.plain_call("floor", &[expr])
            }
            Expr::Extract { field, syntax: _, expr } => {
                let field = field.to_string().trim_matches('\'').to_lowercase();
                require(field.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_'))?;
                let text = text!["EXTRACT(", field, " FROM ", self.expr(expr)?, ")"];
                Some(Value::new(text, SqlType::of(pg::NUMERIC), Shape::Call))
            }
            Expr::AtTimeZone { timestamp, time_zone } => {
                let (values, ty) = self.spelled_arguments("timezone", &[time_zone, timestamp])?;
                let operands = values.into_iter().rev().map(|one| self.operand(one, &Shape::Test));
                Some(Value::new(
                    Text::joined(" AT TIME ZONE ", operands).enclosed(),
                    ty,
                    Shape::Call,
                ))
            }
            Expr::Position { expr, r#in } => {
                let (values, ty) = self.spelled_arguments("position", &[r#in, expr])?;
                let operands = values.into_iter().rev().map(|one| one.text.enclosed());
                Some(Value::new(
                    text!["POSITION(", Text::joined(" IN ", operands), ")"],
                    ty,
                    Shape::Call,
                ))
            }
            Expr::Substring { expr, substring_from, substring_for, special, shorthand } => {
                let first = sql::ast::number(1);
                let mut trees = vec![&**expr, substring_from.as_deref().unwrap_or(&first)];
                trees.extend(substring_for.as_deref());
                match (shorthand, special) {
                    (true, _) => self.plain_call("substr", &trees),
                    (false, true) => self.plain_call("substring", &trees),
                    (false, false) => {
                        self.worded_call("substring", &["", " FROM ", " FOR "], &trees)
                    }
                }
            }
            Expr::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
                let mut trees = vec![&**expr, &**overlay_what, &**overlay_from];
                trees.extend(overlay_for.as_deref());
                self.worded_call("overlay", &["", " PLACING ", " FROM ", " FOR "], &trees)
            }
            Expr::Trim { trim_where, trim_what, expr, trim_characters } => {
                // The parser reads `BOTH FROM x` as `BOTH ' ' FROM x`.
                let letters =
                    trim_what.as_deref().filter(|one| sql::ast::literal_text(one) != Some(" "));
                let mut trees = vec![&**expr];
                trees.extend(letters.into_iter().chain(trim_characters.iter().flatten()));
                let (mut values, ty) = self.spelled_arguments("btrim", &trees)?;
                let side = trim_where.unwrap_or(ast::TrimWhereField::Both).to_string();
                let (value, letters) = (values.remove(0), Text::list(values).after(" "));
                Some(Value::new(
                    text!["TRIM(", side, letters, " FROM ", value, ")"],
                    ty,
                    Shape::Call,
                ))
            }
            _ => None,
        }
    }

    fn plain_call(&mut self, name: &str, trees: &[&Expr]) -> Option<Value> {
        let arguments = self.exprs(trees.iter().copied())?.into_iter().map(|value| (None, value));
        let call = self.resolved(&[name.to_owned()], arguments.collect())?;
        Some(Value::new(call.text(), call.returns, Shape::Call))
    }

    /// Writes a call that has words before its arguments instead of commas.
    fn worded_call(&mut self, name: &str, words: &[&str], trees: &[&Expr]) -> Option<Value> {
        let (values, ty) = self.spelled_arguments(name, trees)?;
        let within =
            Text::joined("", words.iter().zip(values).map(|(word, value)| text![*word, value]));
        Some(Value::new(text![name.to_uppercase(), within.enclosed()], ty, Shape::Call))
    }

    /// Returns the arguments of such a call, which show no implicit casts, and its type.
    fn spelled_arguments(&mut self, name: &str, trees: &[&Expr]) -> Option<(Vec<Value>, SqlType)> {
        let values = self.exprs(trees.iter().copied())?;
        let Signature { arguments, returns } = Signature::of_function(name, &types_of(&values))?;
        let values = values.into_iter().zip(arguments).map(|(value, ty)| self.assigned(value, &ty));
        Some((values.collect::<Option<_>>()?, returns))
    }
}
