//! Several values that become one column: the results of CASE, `coalesce` and its like, arrays, VALUES and UNION.

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::binary::{
    comparison_coercion, type_union_coercion, type_union_resolution,
};
use datafusion::logical_expr::{Case, Expr, cast, lit};
use datafusion::sql::sqlparser::ast;
use expressions::rules::levels::{LEVELS_MAX, levels};
use expressions::walk::Walk;
use model::sqlstate::{CANNOT_COERCE, DATATYPE_MISMATCH};
use typing::{Detail, SqlType, TypeModifier, common_type};
use values::error::{Error, Result};
use values::moment::{is_wide, wide_form};
use values::pg_type as pg;

use super::numerics::common_form;
use crate::analyzer::Analyzer;
use crate::errors::{Located, no_operator};
use crate::typed::Typed;

/// The construct that wants a common type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Choice<'a> {
    Case,
    /// UNION, INTERSECT or EXCEPT.
    SetOperation(&'a str),
    /// `coalesce`, `greatest`, ARRAY, VALUES and the like.
    List(&'a str),
}

impl Choice<'_> {
    /// Returns the form that Arrow's rules give the values. CASE and UNION make texts of numbers beside texts.
    fn arrow_form(self, forms: &[DataType]) -> Option<DataType> {
        let (first, rest) = forms.split_first()?;
        if rest.iter().all(|form| form == first) {
            return Some(first.clone());
        }
        let joined =
            || rest.iter().try_fold(first.clone(), |all, form| type_union_coercion(&all, form));
        match self {
            Self::Case | Self::SetOperation(_) => joined(),
            Self::List("ARRAY") => type_union_resolution(forms).or_else(joined),
            Self::List("COALESCE") if forms.iter().any(DataType::is_string) => {
                let read = || forms.iter().find(|form| !form.is_string()).cloned();
                type_union_resolution(forms).or_else(joined).or_else(read)
            }
            Self::List("NULLIF" | "GREATEST" | "LEAST") => {
                type_union_resolution(forms).or_else(|| {
                    rest.iter().try_fold(first.clone(), |all, form| comparison_coercion(&all, form))
                })
            }
            Self::List(_) => type_union_resolution(forms),
        }
    }

    fn mismatch(self, types: &[&SqlType]) -> Error {
        let name = match self {
            Self::Case => "CASE",
            Self::SetOperation(name) | Self::List(name) => name,
        };
        let oids: Vec<i32> = types.iter().map(|ty| ty.oid()).collect();
        let pair = common_type(&oids)
            .err()
            .map(|pair| pair.map(|oid| oids.iter().position(|one| *one == oid).unwrap_or(0)));
        let [first, second] = pair.unwrap_or([0, types.len() - 1]).map(|at| types[at]);
        if name == "NULLIF" {
            return no_operator(Some(first), "=", second);
        }
        let (first, second) = (first.name(), second.name());
        if common_type(&oids).is_err_and(typing::have_one_category) {
            return Error::new(
                CANNOT_COERCE,
                format!("{name} could not convert type {second} to {first}"),
            );
        }
        Error::new(
            DATATYPE_MISMATCH,
            format!("{name} types {first} and {second} cannot be matched"),
        )
    }
}

/// Returns the detail that all values but a written NULL have.
fn common_detail(values: &[Typed]) -> Detail {
    let counts = |one: &&Typed| !one.ty.form.is_null() || one.is_parameter();
    let details = values.iter().filter(counts).map(|one| one.ty.detail);
    details.reduce(|all, next| if all == next { all } else { Detail::None }).unwrap_or(Detail::None)
}

/// Returns the modifier of some values, if all have the same type.
fn common_modifier(values: &[Typed]) -> TypeModifier {
    let mut types = values.iter().map(|one| (one.ty.base, one.ty.modifier));
    let first = types.next().filter(|first| types.all(|next| next == *first));
    first.map_or(TypeModifier::None, |(_, modifier)| modifier)
}

/// Returns whether a part of a CASE is volatile, or may fail for the rows that do not reach it,
/// or whether the CASE is long.
fn must_be_lazy(case: &Case) -> bool {
    /// Written as AND and OR, each branch repeats the conditions of all before it.
    const EXPANDED_BRANCHES_MAX: usize = 256;
    let may_fail = |part: &Expr| match part {
        Expr::BinaryExpr(both) => Ok(both.op.is_numerical_operators()),
        other => {
            Ok(matches!(other, Expr::Cast(_) | Expr::ScalarFunction(_) | Expr::ScalarSubquery(_)))
        }
    };
    let branches = case.when_then_expr.iter().flat_map(|(condition, result)| [condition, result]);
    let mut parts = branches.chain(&case.else_expr);
    case.when_then_expr.len() > EXPANDED_BRANCHES_MAX
        || parts.next().is_some_and(|first| first.is_volatile())
        || parts.any(|part| part.exists(may_fail).unwrap_or(true))
}

/// Keeps DataFusion from reading the parts of a CASE with too many [levels] again and again. With an operand it reads no
/// condition, and a cast tells it the type.
fn opaque_if_deep(mut expr: Expr, ty: &SqlType) -> Expr {
    if levels(&expr) > LEVELS_MAX
        && let Expr::Case(case) = &mut expr
    {
        case.expr.get_or_insert_with(|| Box::new(lit(true)));
        if let Some((_, first)) = case.when_then_expr.first_mut() {
            **first = cast(std::mem::take(&mut **first), ty.form.clone());
        }
    }
    expr
}

impl Analyzer<'_> {
    /// Returns the common type of some types, none of them unknown.
    fn common_of(&self, types: &[&SqlType], choice: Choice<'_>) -> Result<SqlType> {
        let oids: Vec<i32> = types.iter().map(|ty| ty.oid()).collect();
        let forms: Vec<DataType> = types.iter().map(|ty| ty.form.clone()).collect();
        let of_postgresql = common_type(&oids)
            .ok()
            .and_then(|oid| types.iter().find(|ty| ty.oid() == oid).copied());
        let by_position =
            || forms.iter().try_fold(DataType::Null, |all, form| common_form(&all, form));
        let exact = of_postgresql.and_then(|ty| match ty.base {
            pg::NUMERIC | typing::RECORD => by_position(),
            pg::TIMESTAMP | pg::TIMESTAMPTZ
                if types.iter().any(|ty| ty.base == pg::DATE || is_wide(&ty.element().form)) =>
            {
                Some(wide_form(&ty.form))
            }
            _ => Some(ty.form.clone()),
        });
        // A parameter for an array of UUIDs, documents or labels comes as one of texts.
        let are_texts =
            oids.contains(&pg::TEXT_ARRAY) && forms.iter().all(|form| *form == forms[0]);
        // Only a column of the catalog may be a text here and have another type in PostgreSQL.
        let is_strict = !are_texts
            && (!oids.contains(&pg::TEXT)
                || oids.iter().any(|oid| matches!(*oid, pg::BOOL | pg::BYTEA | pg::TIME))
                || matches!(choice, Choice::List("NULLIF" | "GREATEST" | "LEAST")))
            && !types
                .iter()
                .any(|ty| ty.is_object() || matches!(ty.base, pg::CHAR | typing::UNKNOWN));
        let form = exact.or_else(|| choice.arrow_form(&forms).filter(|_| !is_strict));
        let mut common = SqlType::of_form(form.ok_or_else(|| choice.mismatch(types))?);
        let has_one_enum = types.iter().all(|ty| ty.labels == types[0].labels);
        if let Some(named) = of_postgresql.filter(|ty| has_one_enum && ty.form == common.form) {
            (common.base, common.labels) = (named.base, named.labels.clone());
        }
        common.fields =
            types.iter().find_map(|ty| ty.fields.clone()).filter(|_| common.base == typing::RECORD);
        Ok(common)
    }

    /// Gives some values their common type. Quoted literals and parameters get that of the others.
    pub(crate) fn unify(
        &mut self,
        mut values: Vec<Typed>,
        choice: Choice<'_>,
    ) -> Result<(Vec<Typed>, SqlType)> {
        let known = |values: &[Typed]| -> Vec<SqlType> {
            let mut types: Vec<SqlType> = values
                .iter()
                .filter(|one| !one.ty.is_unknown())
                .map(|one| one.ty.clone())
                .collect();
            types.dedup();
            types
        };
        let (types, domain) = (known(&values), super::domains::common_domain(&values));
        let mut common = match types.is_empty() {
            true => self.usual(pg::TEXT),
            false => self.common_of(&types.iter().collect::<Vec<_>>(), choice)?,
        };
        // The second argument of `nullif` is only compared, and so is a `text`.
        if common.is(pg::VARCHAR) && choice != Choice::List("NULLIF") {
            values.iter().for_each(|value| self.describe_as(value, pg::VARCHAR));
        }
        let are_positions =
            !types.is_empty() && types.iter().all(|ty| ty.detail == Detail::LogPosition);
        if values.iter().any(|value| value.is_quoted()) {
            for value in values.iter_mut().filter(|value| value.is_quoted()) {
                *value = self.convert(value.clone(), &common)?;
            }
            common = self.common_of(&known(&values).iter().collect::<Vec<_>>(), choice)?;
        }
        (common.modifier, common.domain) = (common_modifier(&values), domain);
        common.detail = if are_positions { Detail::LogPosition } else { common_detail(&values) };
        let converted = values.into_iter().map(|value| {
            let is_respelled = value.ty.base == pg::BPCHAR
                || matches!(
                    (value.ty.base, common.base),
                    (pg::CIDR, pg::INET) | (pg::GEOMETRY, pg::GEOGRAPHY)
                );
            match value.ty.form == common.form && !value.ty.is_unknown() && !is_respelled {
                true => Ok(value.with_type(common.clone())),
                false => self.convert_exactly(value, &common),
            }
        });
        Ok((converted.collect::<Result<_>>()?, common))
    }

    /// Gives a value a type in exactly its form.
    pub(crate) fn convert_exactly(&mut self, value: Typed, to: &SqlType) -> Result<Typed> {
        let value = self.convert(value, to)?;
        let value = self.with_width(value, to)?;
        if value.ty.dimensions() != to.dimensions()
            && !value.is_null()
            && Self::items(&value).is_none_or(|items| !items.is_empty())
        {
            return Err(Error::unsupported(
                "a column of arrays with different numbers of dimensions",
            ));
        }
        let origin = value.origin.clone();
        Ok(Typed { expr: super::plain_cast(value, &to.form), ty: to.clone(), origin })
    }

    /// Replaces the results that constant conditions rule out, if the optimizer would fail on them.
    fn drop_dead_results(&self, case: &mut Case, ty: &SqlType) -> Result<()> {
        let constant = |expr: &Expr| self.constant(expr).ok().flatten();
        let Some(operand) = case.expr.as_deref().map_or(Some(true.into()), constant) else {
            return Ok(());
        };
        let drop_failing = |result: &mut Expr| -> Result<()> {
            let is_bad_cast =
                |part: &Expr| Ok(matches!(part, Expr::Cast(_)) && self.constant(part).is_err());
            if self.constant(result).is_err() || result.exists(is_bad_cast)? {
                *result = Typed::null_of(ty.clone())?.expr;
            }
            Ok(())
        };
        let mut is_decided = false;
        for (when, result) in &mut case.when_then_expr {
            let holds = constant(when).map(|when| when == operand && !when.is_null());
            if is_decided || holds == Some(false) {
                drop_failing(result)?;
            }
            is_decided |= holds == Some(true);
        }
        case.else_expr.as_deref_mut().filter(|_| is_decided).map_or(Ok(()), drop_failing)
    }

    pub(super) fn case(
        &mut self,
        operand: Option<&ast::Expr>,
        branches: &[ast::CaseWhen],
        otherwise: Option<&ast::Expr>,
    ) -> Result<Typed> {
        let whens = branches.iter().map(|ast::CaseWhen { condition, result: _ }| condition);
        let mut conditions = match operand {
            Some(operand) => {
                let mut compared = self.exprs(std::iter::once(operand).chain(whens))?;
                if compared[0].ty.is_unknown() && !compared[0].is_parameter() {
                    compared[0] = self.text_of(compared[0].clone())?;
                    if let Some(other) = compared.iter().find(|one| {
                        typing::resolve_operator("=", &[pg::TEXT, one.ty.oid()]).is_err()
                    }) {
                        return Err(no_operator(Some(&compared[0].ty), "=", &other.ty));
                    }
                }
                self.type_by_first(&mut compared)?;
                let has_floats = compared.iter().any(|one| one.ty.form.is_floating());
                // Adding 0 turns -0 into 0.
                let unsigned =
                    |one| if has_floats { cast(one, DataType::Float64) + lit(0.0) } else { one };
                self.by_length(compared, "=")
                    .at(operand)?
                    .into_iter()
                    .map(unsigned)
                    .collect::<Vec<_>>()
            }
            None => whens.map(|when| self.condition(when, "CASE/WHEN")).collect::<Result<_>>()?,
        }
        .into_iter()
        .map(Box::new);
        let operand = operand.and_then(|_| conditions.next());
        // As in PostgreSQL, ELSE is looked at first.
        let results =
            self.exprs(otherwise.into_iter().chain(branches.iter().map(|branch| &branch.result)))?;
        let (results, ty) = self.unify(results, Choice::Case)?;
        let mut results = results.into_iter().map(|result| Box::new(result.expr));
        let otherwise = otherwise.and_then(|_| results.next());
        let mut case = Case::new(operand, conditions.zip(results).collect(), otherwise);
        if !self.is_in_template() {
            self.drop_dead_results(&mut case, &ty)?;
        }
        // Without an operand the optimizer writes a boolean one as AND and OR, which compute all parts, and some twice.
        // DataFusion also runs a condition without columns once, to learn whether its result can be NULL.
        let is_volatile = case.when_then_expr.iter().any(|(condition, _)| condition.is_volatile());
        if case.expr.is_none()
            && (is_volatile || (ty.form == DataType::Boolean && must_be_lazy(&case)))
        {
            case.expr = Some(Box::new(lit(true)));
        }
        Ok(Typed::new(opaque_if_deep(Expr::Case(case), &ty), ty))
    }
}
