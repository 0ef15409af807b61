//! Functions that make or take arrays of free numerics.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, ListArray};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::Field;
use model::sqlstate::{INVALID_PARAMETER_VALUE, PROGRAM_LIMIT_EXCEEDED};
use values::error::{Error, Result};
use values::numeric::Numeric;
use values::numeric::arrays::{collect, free_form, is_free, read};

use crate::numeric::arithmetic::add;
use crate::numeric::moments::summarize;
use crate::numeric::scalars::unfit;

/// The most memory of the series of one batch.
const SERIES_BYTES_MAX: u64 = 128 << 20;

type Elements = Vec<Option<Numeric>>;

pub(crate) fn series([first, last, step]: [&ArrayRef; 3]) -> Result<ArrayRef> {
    let mut size_bytes = 0;
    collect_lists(read(first)?.zip(read(last)?).zip(read(step)?).map(|((first, last), step)| {
        let (Some(mut next), Some(last), Some(step)) = (first?, last?, step?) else {
            return Ok(None);
        };
        for (name, value) in [("start value", &next), ("stop value", &last), ("step size", &step)] {
            if value.finite().is_none() {
                return Err(Error::new(
                    INVALID_PARAMETER_VALUE,
                    format!("{name} cannot be {value}"),
                ));
            }
        }
        let (beyond, mut all) = (step.cmp(&Numeric::from(0)), Vec::new());
        if beyond.is_eq() {
            return Err(Error::new(INVALID_PARAMETER_VALUE, "step size cannot equal zero"));
        }
        while next.cmp(&last) != beyond {
            size_bytes +=
                size_of::<Numeric>() as u64 + next.finite().map_or(0, |number| number.digits());
            if size_bytes > SERIES_BYTES_MAX {
                let error = Error::new(PROGRAM_LIMIT_EXCEEDED, "a series of numerics is too long");
                return Err(error.hint("multiply a series of integers by the step"));
            }
            // A further step might overflow.
            if next == last {
                all.push(Some(next));
                break;
            }
            let following = add(&next, &step)?;
            all.push(Some(std::mem::replace(&mut next, following)));
        }
        Ok(Some(all))
    }))
}

pub(crate) fn align(arrays: &ArrayRef, values: &ArrayRef) -> Result<ArrayRef> {
    collect_lists(read_lists(arrays)?.zip(read(values)?).map(|(elements, value)| {
        let (mut elements, value) = (elements?, value?);
        elements
            .iter_mut()
            .flatten()
            .filter(|one| **one == value)
            .for_each(|one| one.clone_from(&value));
        Ok(elements)
    }))
}

pub(crate) fn unique(arrays: &ArrayRef) -> Result<ArrayRef> {
    collect_lists(read_lists(arrays)?.map(|elements| {
        let mut seen = BTreeSet::new();
        Ok(elements?.map(|all| all.into_iter().filter(|one| seen.insert(one.clone())).collect()))
    }))
}

pub(crate) fn summary(arrays: &ArrayRef, names: &ArrayRef) -> Result<ArrayRef> {
    let rows = read_lists(arrays)?.zip(names.as_string_opt::<i32>().ok_or_else(unfit)?);
    collect(rows.map(|(elements, name)| {
        summarize(name.unwrap_or_default(), elements?.iter().flatten().flatten())
    }))
}

fn read_lists(arrays: &ArrayRef) -> Result<impl Iterator<Item = Result<Option<Elements>>>> {
    let lists = arrays
        .as_list_opt::<i32>()
        .filter(|lists| is_free(&lists.value_type()))
        .ok_or_else(unfit)?;
    Ok(lists.iter().map(|list| list.map(|elements| read(&elements)?.collect()).transpose()))
}

fn collect_lists(rows: impl Iterator<Item = Result<Option<Elements>>>) -> Result<ArrayRef> {
    let rows = rows.collect::<Result<Vec<_>>>()?;
    let offsets =
        OffsetBuffer::from_lengths(rows.iter().map(|row| row.as_ref().map_or(0, Vec::len)));
    let nulls = Some(rows.iter().map(Option::is_some).collect());
    let elements = collect(rows.into_iter().flatten().flatten().map(Ok))?;
    Ok(Arc::new(ListArray::try_new(
        Arc::new(Field::new_list_field(free_form(), true)),
        offsets,
        elements,
        nulls,
    )?))
}
