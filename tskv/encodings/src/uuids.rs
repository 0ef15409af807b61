//! Pages of UUIDs: texts in their canonical form, as 16 bytes each.

use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, StringBuilder};
use model::wire::{Decoded, Reader};
use uuid::Uuid;
use uuid::fmt::Hyphenated;

use crate::{UUIDS, put_validity, take_validity};

/// Returns the page of texts that are all UUIDs in lower case with hyphens. It needs a reader of TSM 6.
// FORMAT: docs/formats/tsm.md, v6
pub fn encode_uuids(values: &ArrayRef) -> Option<Vec<u8>> {
    let (mut out, mut buffer) = (vec![UUIDS], [0; Hyphenated::LENGTH]);
    put_validity(values, &mut out);
    for text in values.as_string_opt::<i32>()?.iter().flatten() {
        let id = Uuid::try_parse(text).ok()?;
        if id.hyphenated().encode_lower(&mut buffer) != text {
            return None;
        }
        out.extend_from_slice(id.as_bytes());
    }
    Some(out)
}

pub(crate) fn read(reader: &mut Reader<'_>, rows: usize) -> Decoded<ArrayRef> {
    let nulls = take_validity(reader, rows)?;
    let count = nulls.as_ref().map_or(rows, |nulls| rows - nulls.null_count());
    let (ids, _) = reader.take(count * size_of::<Uuid>())?.as_chunks();
    let (mut ids, mut buffer) = (ids.iter(), [0; Hyphenated::LENGTH]);
    let mut texts = StringBuilder::with_capacity(rows, count * Hyphenated::LENGTH);
    for row in 0..rows {
        let is_valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
        let id = is_valid.then(|| ids.next()).flatten().copied().map(Uuid::from_bytes);
        texts.append_option(id.map(|id| &*id.hyphenated().encode_lower(&mut buffer)));
    }
    Ok(Arc::new(texts.finish()))
}

/// Returns whether UUIDs look so random that no page of strings would be smaller than their own.
pub fn are_random_uuids(values: &ArrayRef) -> bool {
    let Some(texts) = values.as_string_opt::<i32>() else { return false };
    // Counters and clocks repeat one of the ends.
    [0..8, 28..36].into_iter().all(|end| {
        let ends: std::collections::HashSet<_> =
            texts.iter().flatten().map(|text| text.get(end.clone())).collect();
        ends.len() * 16 > (values.len() - values.null_count()) * 15
    })
}

#[cfg(test)]
mod tests {
    use arrow::array::StringArray;
    use model::ValueType;

    use super::*;
    use crate::decode;

    const ID: &str = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";

    fn texts(values: &[Option<&str>]) -> ArrayRef {
        Arc::new(StringArray::from(values.to_vec()))
    }

    #[test]
    fn uuids_are_stored_as_their_bytes_and_come_back_with_their_nulls() {
        let values = texts(&[None, Some(ID), None]);
        let page = encode_uuids(&values).unwrap();
        let id = 0xa0ee_bc99_9c0b_4ef8_bb6d_6bb9_bd38_0a11_u128.to_be_bytes();
        assert_eq!(page, [&[18, 1, 0b010], id.as_slice()].concat());
        assert_eq!(&decode(&page, ValueType::Str, 3).unwrap(), &values);
        assert!(decode(page.split_last().unwrap().1, ValueType::Str, 3).is_err());
    }

    #[test]
    fn other_spellings_stay_text() {
        for other in [ID.to_uppercase(), ID.replace('-', ""), format!("{{{ID}}}"), String::new()] {
            assert_eq!(encode_uuids(&texts(&[Some(ID), Some(&other)])), None);
        }
    }
}
