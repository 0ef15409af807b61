//! Decodes a series of remote write 1.0 in place. A derived decoder would copy each label, or count references to it.

use std::error::Error;

use prost::Message;
use prost::encoding::{
    DecodeContext, WireType, check_wire_type, decode_key, decode_varint, skip_field,
};

use super::Sample;

const RECENT_LABELS: usize = 32;

type Decoded<T> = Result<T, Box<dyn Error>>;

/// A [`TimeSeries`](super::TimeSeries) that borrows from its request.
#[derive(Debug, Default)]
pub struct SentSeries<'a> {
    pub labels: Vec<(&'a str, &'a str)>,
    pub samples: Vec<Sample>,
    /// Each is a [`HistogramSample`](super::histograms::HistogramSample).
    pub histograms: Vec<&'a [u8]>,
    /// The last label at each position, with its message. Neighbouring series share most labels.
    recent_labels: [(&'a [u8], (&'a str, &'a str)); RECENT_LABELS],
}

impl<'a> SentSeries<'a> {
    /// Replaces this series by the one in a message, and keeps its memory.
    ///
    /// # Errors
    /// The message is malformed, or a label is not UTF-8.
    pub fn decode(&mut self, mut message: &'a [u8]) -> Decoded<()> {
        self.labels.clear();
        self.samples.clear();
        self.histograms.clear();
        let rest = &mut message;
        while !rest.is_empty() {
            match decode_key(rest)? {
                (1, kind) => self.push_label(delimited(kind, rest)?)?,
                (2, kind) => self.samples.push(Sample::decode(delimited(kind, rest)?)?),
                (4, kind) => self.histograms.push(delimited(kind, rest)?),
                (number, kind) => skip_field(kind, number, rest, DecodeContext::default())?,
            }
        }
        Ok(())
    }

    fn push_label(&mut self, message: &'a [u8]) -> Decoded<()> {
        let recent = &mut self.recent_labels[self.labels.len() % RECENT_LABELS];
        if recent.0 != message {
            *recent = (message, label(message)?);
        }
        self.labels.push(recent.1);
        Ok(())
    }
}

fn label(mut message: &[u8]) -> Decoded<(&str, &str)> {
    let (mut name, mut value, rest) = (&[][..], &[][..], &mut message);
    while !rest.is_empty() {
        match decode_key(rest)? {
            (1, kind) => name = delimited(kind, rest)?,
            (2, kind) => value = delimited(kind, rest)?,
            (number, kind) => skip_field(kind, number, rest, DecodeContext::default())?,
        }
    }
    Ok((str::from_utf8(name)?, str::from_utf8(value)?))
}

/// Takes the bytes of a string or a message.
#[inline]
fn delimited<'a>(kind: WireType, rest: &mut &'a [u8]) -> Decoded<&'a [u8]> {
    check_wire_type(WireType::LengthDelimited, kind)?;
    let length = usize::try_from(decode_varint(rest)?)?;
    Ok(rest.split_off(..length).ok_or("a field is longer than its message")?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prometheus::{Label, TimeSeries};

    /// With bytes, because a `String` would also check a value that a later field replaces.
    #[derive(Message)]
    struct DerivedLabel {
        #[prost(bytes, tag = "1")]
        name: Vec<u8>,
        #[prost(bytes, tag = "2")]
        value: Vec<u8>,
    }

    #[derive(Message)]
    struct Derived {
        #[prost(message, repeated, tag = "1")]
        labels: Vec<DerivedLabel>,
        #[prost(message, repeated, tag = "2")]
        samples: Vec<Sample>,
        #[prost(bytes, repeated, tag = "4")]
        histograms: Vec<Vec<u8>>,
    }

    #[test]
    fn a_message_with_any_one_byte_changed_is_read_as_the_derived_decoder_reads_it() {
        let labels = [("__name__", "up"), ("city", "Zürich"), ("empty", "")];
        let labels = labels.map(|(name, value)| Label { name: name.into(), value: value.into() });
        let samples = vec![Sample { value: 0.5, timestamp: -1 }, Sample::default()];
        let whole = TimeSeries { labels: labels.into(), samples, histograms: Vec::new() };
        let whole = whole.encode_to_vec();
        for (at, byte) in (0..whole.len()).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
            let mut message = whole.clone();
            message[at] = byte;
            let mut ours = SentSeries::default();
            ours.decode(&whole).unwrap();
            let ours = ours.decode(&message).ok().map(|()| ours);
            let derived = Derived::decode(&*message).ok();
            let theirs = derived.as_ref().and_then(|series| {
                let text = |bytes| str::from_utf8(bytes).ok();
                let labels = series.labels.iter().map(|it| text(&it.name).zip(text(&it.value)));
                let histograms = series.histograms.iter().map(Vec::as_slice).collect();
                Some((labels.collect::<Option<_>>()?, series.samples.clone(), histograms))
            });
            assert_eq!(
                ours.map(|it| (it.labels, it.samples, it.histograms)),
                theirs,
                "{message:?}"
            );
        }
    }
}
