//! The scalar functions that plans compute free numerics with. Other nodes find them by their names.

use std::cmp::Ordering;
use std::sync::Arc;

use bigdecimal::RoundingMode;
use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use values::error::{Error, Result};
use values::numeric::arrays::{self, free_form, is_free, replace_free};
use values::numeric::columns::{self, Layout, NumericReader};
use values::numeric::{Divisor, Numeric, Short};

use crate::numeric::arithmetic::{self, integer, round};
use crate::numeric::floats::FloatOperation;
use crate::numeric::{lists, powers, scaled};

/// Ends the name of a function whose results are machine words.
pub const WORDS_SUFFIX: &str = "_words";

/// A function of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kernel {
    /// One that [`function`] has found. It takes numbers of any form, and gives a free one.
    Listed(usize),
    /// Gives its first argument the type of the second.
    Cast,
    /// What a value is compared by.
    Key,
    /// Bytes that sort as the value does, and keep its scale.
    ToBytes,
    /// The value of such bytes.
    FromBytes,
    /// The array of `generate_series(first, last, step)`.
    Series,
    /// Gives the elements of an array that equal a value the scale of that value.
    Align,
    /// Keeps the first of the equal elements of an array.
    Unique,
    /// Computes the aggregate that its second argument names of the elements of an array.
    Summary,
    /// Computes an operation of floats of one form, from the left.
    Float(FloatOperation),
    /// Multiplies integers by a constant that has the fixed form of the result, and may add another.
    Scaled,
}

enum Compute {
    Unary(fn(&Numeric) -> Result<Numeric>),
    Binary(fn(&Numeric, &Numeric) -> Result<Numeric>),
    /// With at least so many arguments.
    Many(usize, fn(&[Numeric]) -> Result<Numeric>),
    /// The scale of a finite result; else NULL.
    Scale(fn(&Numeric) -> Result<Numeric>),
    /// The first argument that no other is beyond. NULL is ignored.
    Extreme(Ordering),
    NullIf,
}

const LISTED: [(&str, Compute); 30] = [
    ("+", Compute::Binary(arithmetic::add)),
    ("-", Compute::Binary(arithmetic::subtract)),
    ("*", Compute::Binary(arithmetic::multiply)),
    ("/", Compute::Binary(arithmetic::divide)),
    ("%", Compute::Binary(arithmetic::remainder)),
    ("abs", Compute::Unary(|value| Ok(arithmetic::abs(value)))),
    ("ceil", Compute::Many(1, |all| round(all, RoundingMode::Ceiling))),
    ("div", Compute::Binary(arithmetic::divide_whole)),
    ("exp", Compute::Unary(powers::exp)),
    ("factorial", Compute::Unary(arithmetic::factorial)),
    ("fit", Compute::Many(3, fit)),
    ("floor", Compute::Many(1, |all| round(all, RoundingMode::Floor))),
    ("gcd", Compute::Binary(arithmetic::gcd)),
    ("greatest", Compute::Extreme(Ordering::Greater)),
    ("lcm", Compute::Binary(arithmetic::lcm)),
    ("least", Compute::Extreme(Ordering::Less)),
    ("ln", Compute::Unary(powers::ln)),
    ("log", Compute::Binary(powers::log)),
    ("log10", Compute::Unary(|value| powers::log(&Numeric::from(10), value))),
    ("min_scale", Compute::Scale(Numeric::trimmed)),
    ("negate", Compute::Unary(|value| Ok(arithmetic::negate(value)))),
    ("nullif", Compute::NullIf),
    ("power", Compute::Binary(powers::power)),
    ("round", Compute::Many(1, |all| round(all, RoundingMode::HalfUp))),
    ("scale", Compute::Scale(|value| Ok(value.clone()))),
    ("signum", Compute::Unary(|value| Ok(arithmetic::sign(value)))),
    ("sqrt", Compute::Unary(powers::sqrt)),
    ("trim_scale", Compute::Unary(Numeric::trimmed)),
    ("trunc", Compute::Many(1, |all| round(all, RoundingMode::Down))),
    ("width_bucket", Compute::Many(4, arithmetic::width_bucket)),
];

/// Finds a function of numerics by its name, or an operator by its symbol.
pub fn function(name: &str) -> Option<Kernel> {
    LISTED.iter().position(|(known, _)| *known == name).map(Kernel::Listed)
}

/// Returns the functions for the registry of a session.
pub fn scalars() -> Vec<Arc<ScalarUDF>> {
    use Kernel::{Align, Cast, Float, FromBytes, Key, Listed, Series, Summary, ToBytes, Unique};
    let all = (0..LISTED.len()).map(Listed).chain(FloatOperation::ALL.map(Float)).chain([
        Kernel::Scaled,
        Cast,
        Key,
        ToBytes,
        FromBytes,
        Series,
        Align,
        Unique,
        Summary,
    ]);
    let of_words = (0..LISTED.len()).map(Listed).chain([Cast]);
    let of_words = of_words.map(|kernel| kernel.function(Layout::Words));
    all.map(|kernel| kernel.function(Layout::Sortable)).chain(of_words).map(Arc::new).collect()
}

impl Kernel {
    /// Returns a call of it.
    pub fn call(self, arguments: Vec<Expr>) -> Expr {
        self.function(Layout::Sortable).call(arguments)
    }

    /// Calls an operator. The end of a long `a + b + c …` becomes one call, because nested calls take the cube of their
    /// depth to plan. Its start stays nested, so that GROUP BY finds `a + b` in it.
    pub fn chain(self, mut left: Expr, right: Expr) -> Expr {
        const NESTED_MAX: usize = 8;
        let starts = std::iter::successors(Some(&left), |&expr| match expr {
            Expr::ScalarFunction(call) if self.is(&call.func) => call.args.first(),
            _ => None,
        });
        if starts.count() > NESTED_MAX
            && let Expr::ScalarFunction(call) = &mut left
        {
            call.args.push(right);
            return left;
        }
        self.call(vec![left, right])
    }

    /// Returns whether a function computes it.
    pub fn is(self, function: &ScalarUDF) -> bool {
        function.inner().downcast_ref::<Function>().is_some_and(|own| own.kernel == self)
    }

    pub(super) fn of(function: &ScalarUDF) -> Option<(Self, Layout)> {
        function.inner().downcast_ref::<Function>().map(|own| (own.kernel, own.layout))
    }

    /// Returns it as a function whose results have a layout.
    pub fn function(self, layout: Layout) -> ScalarUDF {
        let mut name = match self {
            Self::Listed(at) => format!("__numeric_{}", LISTED[at].0),
            Self::Float(operation) => format!("__float_{operation:?}").to_lowercase(),
            Self::Key => arrays::KEY_FUNCTION.to_owned(),
            other => format!("__numeric_{other:?}").to_lowercase(),
        };
        if layout == Layout::Words {
            name.push_str(WORDS_SUFFIX);
        }
        let signature = Signature::variadic_any(Volatility::Immutable);
        Function { kernel: self, layout, name, signature }.into()
    }

    fn compute(self, arguments: &[ArrayRef]) -> Result<ArrayRef> {
        match (self, arguments) {
            (Self::Float(operation), [first, rest @ ..]) => rest
                .iter()
                .try_fold(Arc::clone(first), |left, right| operation.compute(&left, right)),
            (Self::Key, [values]) => arrays::keys(values),
            (Self::ToBytes, [values]) => Ok(Arc::new(arrays::to_bytes(values)?)),
            (Self::FromBytes, [bytes]) => {
                Ok(arrays::from_bytes(bytes.as_binary_opt().ok_or_else(unfit)?.clone()))
            }
            (Self::Series, [first, last, step]) => lists::series([first, last, step]),
            (Self::Align, [arrays, values]) => lists::align(arrays, values),
            (Self::Unique, [arrays]) => lists::unique(arrays),
            (Self::Summary, [arrays, names]) => lists::summary(arrays, names),
            _ => Err(unfit()),
        }
    }
}

pub(crate) fn unfit() -> Error {
    Error::unsupported("a function of numerics with these arguments")
}

/// `fit(value, precision, scale)`.
fn fit(arguments: &[Numeric]) -> Result<Numeric> {
    let most = values::numeric::SCALE_MAX;
    arguments[0].fitted(integer(&arguments[1])?, integer(&arguments[2])?.clamp(-most, most))
}

/// Returns the length of the arrays among some arguments, or 1.
fn row_count(arguments: &[ColumnarValue]) -> usize {
    let length = |argument: &ColumnarValue| match argument {
        ColumnarValue::Array(array) => Some(array.len()),
        ColumnarValue::Scalar(_) => None,
    };
    arguments.iter().find_map(length).unwrap_or(1)
}

/// Computes a function of [`LISTED`]: the common ones in 128 bits, for each row that fits.
fn compute_listed(at: usize, arguments: &[ColumnarValue], layout: Layout) -> Result<ArrayRef> {
    let (name, long) = &LISTED[at];
    let readers = arguments.iter().map(|argument| NumericReader::new(&argument.to_array(1)?));
    let readers = readers.collect::<Result<_>>()?;
    let call = Call { readers, row_count: row_count(arguments), layout, long };
    match (*name, arguments.len()) {
        ("+", 2) => call.binary(Short::plus),
        ("-", 2) => call.binary(|left, right| left.plus(right.negated())),
        ("*", 2) => call.binary(Short::times),
        ("/", 2) => call.divide(),
        ("%", 2) => call.binary(Short::remainder),
        ("abs", 1) => call.unary(|value| Some(value.abs())),
        ("ceil", 1) => call.round(RoundingMode::Ceiling),
        ("floor", 1) => call.round(RoundingMode::Floor),
        ("greatest", 2) => {
            call.binary(|one, next| Some(if one.is_below(next)? { next } else { one }))
        }
        ("least", 2) => call.binary(|one, next| Some(if next.is_below(one)? { next } else { one })),
        ("negate", 1) => call.unary(|value| Some(value.negated())),
        ("nullif", 2) => {
            call.binary(|one, other| (other.is_below(one)? || one.is_below(other)?).then_some(one))
        }
        ("power", 2) => call.binary(Short::raised),
        ("round", 1 | 2) => call.round(RoundingMode::HalfUp),
        ("sqrt", 1) => call.unary(Short::root),
        ("trunc", 1 | 2) => call.round(RoundingMode::Down),
        _ => call.rows(|_| None),
    }
}

/// A function with its arguments for one batch.
struct Call<'a> {
    readers: Vec<NumericReader>,
    row_count: usize,
    layout: Layout,
    long: &'a Compute,
}

impl Call<'_> {
    fn unary(&self, short: impl Fn(Short) -> Option<Short>) -> Result<ArrayRef> {
        let values = &self.readers[0];
        self.rows(|row| short(values.short(row)?))
    }

    fn binary(&self, short: impl Fn(Short, Short) -> Option<Short>) -> Result<ArrayRef> {
        let (left, right) = (&self.readers[0], &self.readers[1]);
        self.rows(|row| short(left.short(row)?, right.short(row)?))
    }

    fn divide(&self) -> Result<ArrayRef> {
        let by = self.readers[1].constant().filter(|_| self.row_count > 1);
        match by.zip(by.and_then(Divisor::new)) {
            Some((by, divisor)) => {
                self.unary(|value| divisor.divide(value).or_else(|| value.over(by)))
            }
            None => self.binary(Short::over),
        }
    }

    fn round(&self, mode: RoundingMode) -> Result<ArrayRef> {
        match self.readers.len() {
            1 => self.unary(|value| value.rounded(0, mode)),
            _ => self.binary(|value, scale| value.rounded(scale.to_count()?, mode)),
        }
    }

    fn rows(&self, short: impl Fn(usize) -> Option<Short>) -> Result<ArrayRef> {
        let mut known = Vec::new();
        columns::build(self.row_count, self.layout, short, &mut |row| {
            self.long_row(row, &mut known)
        })
    }

    fn long_row(&self, row: usize, known: &mut Vec<Numeric>) -> Result<Option<Numeric>> {
        known.clear();
        for reader in &self.readers {
            known.extend(reader.value(row)?);
        }
        self.long.row(known, self.readers.iter().position(|reader| reader.is_null(row)))
    }
}

impl Compute {
    fn row(&self, known: &[Numeric], first_null: Option<usize>) -> Result<Option<Numeric>> {
        Ok(match (self, known, first_null) {
            (Self::Extreme(beyond), ..) => known
                .iter()
                .reduce(|best, next| if next.cmp(best) == *beyond { next } else { best })
                .cloned(),
            (Self::NullIf, [value, rest @ ..], None | Some(1)) => {
                (!rest.contains(value)).then(|| value.clone())
            }
            (.., Some(_)) => None,
            (Self::Unary(compute), [value], _) => Some(compute(value)?),
            (Self::Binary(compute), [left, right], _) => Some(compute(left, right)?),
            (Self::Many(least, compute), ..) if known.len() >= *least => Some(compute(known)?),
            (Self::Scale(compute), [value], _) => {
                compute(value)?.finite().map(|number| arithmetic::scale(number).into())
            }
            _ => return Err(unfit()),
        })
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Function {
    kernel: Kernel,
    layout: Layout,
    name: String,
    signature: Signature,
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, forms: &[DataType]) -> datafusion::common::Result<DataType> {
        Ok(match (self.kernel, forms) {
            (Kernel::Listed(_) | Kernel::FromBytes | Kernel::Summary, _) => free_form(),
            (Kernel::Series | Kernel::Align | Kernel::Unique, _) => {
                DataType::new_list(free_form(), true)
            }
            (Kernel::Cast, [_, like])
            | (Kernel::Scaled, [_, like, ..])
            | (Kernel::Float(_), [like, ..]) => like.clone(),
            (Kernel::Key, [form]) => replace_free(form, &DataType::Binary),
            (Kernel::ToBytes, [form]) if is_free(form) => DataType::Binary,
            _ => return Err(unfit().into()),
        })
    }

    fn invoke_with_args(
        &self,
        args: ScalarFunctionArgs,
    ) -> datafusion::common::Result<ColumnarValue> {
        if let (
            Kernel::Float(operation),
            [ColumnarValue::Scalar(left), ColumnarValue::Scalar(right)],
        ) = (self.kernel, args.args.as_slice())
            && let Some(result) = operation.compute_normal(left, right)
        {
            return Ok(ColumnarValue::Scalar(result.into()));
        }
        let rows = row_count(&args.args);
        // One value may become a constant of the plan, which older nodes must be able to read.
        let layout = if rows == 1 { Layout::Sortable } else { self.layout };
        let result = match (self.kernel, args.args.as_slice()) {
            (Kernel::Scaled, [integers, ColumnarValue::Scalar(factor), offset @ ..]) => {
                scaled::multiply(&integers.to_array(1)?, factor, offset.first())?
            }
            (
                Kernel::Float(operation),
                [ColumnarValue::Array(left), ColumnarValue::Scalar(right)],
            ) if operation.is_operator() => operation.compute(left, &right.to_scalar()?)?,
            (
                Kernel::Float(operation),
                [ColumnarValue::Scalar(left), ColumnarValue::Array(right)],
            ) if operation.is_operator() => operation.compute(&left.to_scalar()?, right)?,
            (Kernel::Listed(at), all) => compute_listed(at, all, layout)?,
            (Kernel::Cast, [values, like]) => match layout {
                Layout::Words => columns::to_free(&values.to_array(rows)?, Layout::Words)?,
                Layout::Sortable => arrays::cast(&values.to_array(rows)?, &like.data_type())?,
            },
            (kernel, all) => kernel.compute(&ColumnarValue::values_to_arrays(all)?)?,
        };
        if args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_))) {
            return ScalarValue::try_from_array(&result, 0).map(ColumnarValue::Scalar);
        }
        Ok(ColumnarValue::Array(result))
    }
}
