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
use values::numeric::Numeric;
use values::numeric::arrays::{self, free_form, is_free, replace_free};

use crate::numeric::arithmetic::{self, integer, round};
use crate::numeric::floats::FloatOperation;
use crate::numeric::{lists, powers, scaled};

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
    /// Multiplies integers by a constant that has the fixed form of the result.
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
    all.map(|kernel| Arc::new(kernel.function())).collect()
}

impl Kernel {
    /// Returns a call of it.
    pub fn call(self, arguments: Vec<Expr>) -> Expr {
        self.function().call(arguments)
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

    pub(crate) fn is(self, function: &ScalarUDF) -> bool {
        function.inner().downcast_ref::<Function>().is_some_and(|own| own.kernel == self)
    }

    fn function(self) -> ScalarUDF {
        let name = match self {
            Self::Listed(at) => format!("__numeric_{}", LISTED[at].0),
            Self::Float(operation) => format!("__float_{operation:?}").to_lowercase(),
            Self::Key => arrays::KEY_FUNCTION.to_owned(),
            other => format!("__numeric_{other:?}").to_lowercase(),
        };
        Function { kernel: self, name, signature: Signature::variadic_any(Volatility::Immutable) }
            .into()
    }

    fn compute(self, arguments: &[ArrayRef]) -> Result<ArrayRef> {
        match (self, arguments) {
            (Self::Listed(at), _) => LISTED[at].1.rows(arguments),
            (Self::Cast, [values, like]) => arrays::cast(values, like.data_type()),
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

impl Compute {
    fn rows(&self, arguments: &[ArrayRef]) -> Result<ArrayRef> {
        let columns =
            arguments.iter().map(|array| arrays::read(&arrays::cast(array, &free_form())?));
        let (mut columns, mut known) = (columns.collect::<Result<Vec<_>>>()?, Vec::new());
        arrays::collect((0..arguments.first().map_or(0, |first| first.len())).map(|_| {
            known.clear();
            let mut first_null = None;
            for (at, column) in columns.iter_mut().enumerate() {
                match column.next().transpose()?.flatten() {
                    Some(value) => known.push(value),
                    None => first_null = first_null.or(Some(at)),
                }
            }
            self.row(&known, first_null)
        }))
    }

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
            (Kernel::Cast | Kernel::Scaled, [_, like]) | (Kernel::Float(_), [like, ..]) => {
                like.clone()
            }
            (Kernel::Key, [form]) => replace_free(form, &DataType::Binary),
            (Kernel::ToBytes, [form]) if is_free(form) => DataType::Binary,
            _ => return Err(unfit().into()),
        })
    }

    fn invoke_with_args(
        &self,
        args: ScalarFunctionArgs,
    ) -> datafusion::common::Result<ColumnarValue> {
        let result = match (self.kernel, args.args.as_slice()) {
            (Kernel::Scaled, [integers, ColumnarValue::Scalar(factor)]) => {
                scaled::multiply(&integers.to_array(1)?, factor)?
            }
            (kernel, all) => kernel.compute(&ColumnarValue::values_to_arrays(all)?)?,
        };
        if args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_))) {
            return ScalarValue::try_from_array(&result, 0).map(ColumnarValue::Scalar);
        }
        Ok(ColumnarValue::Array(result))
    }
}
