//! Remote write 1.0 and 2.0. A series that is refused costs no other.

use std::borrow::Cow;
use std::collections::HashSet;

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use histogram::Histogram;
use model::labels::{HISTOGRAM, tag_of};
use model::time::MILLISECOND_NS;
use prost::Message;
use protocols::prometheus::histograms::HistogramSample;
use protocols::prometheus::{Metadata, Sample, SentSeries, WriteRequest, WriteRequest2};
use protocols::samples::Samples;

use super::metadata::Description;
use super::{NAME, STALE, malformed, message};
use crate::call::AuthenticatedRequest;
use crate::failure::Failure;

/// The most bytes of a write once unpacked; Prometheus sends some hundred KiB.
const WRITE_BYTES_MAX: usize = 16 << 20;
/// The most bytes of memory for the labels of a write of version 2, in which a long text can be named many times.
const LABELS_BYTES_MAX: usize = 64 << 20;
/// The most native histograms of a write, and the most bytes of each. Both take far more memory than they do on the wire.
const HISTOGRAMS_MAX: usize = 200_000;
const HISTOGRAM_BYTES_MAX: usize = 1 << 20;
/// The most series an answer says of what is wrong with them.
const REPORTED_MAX: usize = 10;
const VERSION_1: &str = "prometheus.WriteRequest";
const VERSION_2: &str = "io.prometheus.write.v2.Request";

/// Returns whether a request has a protocol buffer rather than text.
pub(crate) fn is_remote_write(headers: &HeaderMap) -> bool {
    content_type(headers)
        .next()
        .is_some_and(|name| name.eq_ignore_ascii_case("application/x-protobuf"))
}

/// Returns the media type of a request, then its parameters.
fn content_type(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let text = headers.get(CONTENT_TYPE).and_then(|text| text.to_str().ok());
    text.unwrap_or_default().split(';').map(str::trim)
}

/// Takes a remote write.
pub(crate) async fn write(call: AuthenticatedRequest) -> Result<Response, Failure> {
    // Large messages take a while: other requests of this thread go elsewhere meanwhile.
    let (samples, refused, descriptions) = tokio::task::block_in_place(|| samples_of(&call))?;
    let batches = samples.into_batches();
    let written = query::write_batches(&call.session, None, &batches).await?;
    let is_native = |at: usize| batches[at].fields.iter().any(|(name, _)| name == HISTOGRAM);
    let sent = (0..batches.len()).filter(|at| is_native(*at)).map(|at| batches[at].times.len());
    let lost = written.refused.iter().filter(|(it, _)| is_native(it.batch));
    let histograms = sent.sum::<usize>() - lost.map(|(it, _)| it.rows.len()).sum::<usize>();
    call.shared.metrics.rows_in("prometheus", written.kept);
    call.shared.described.store(&call.session, descriptions).await;
    let outcome = match written.refused.first() {
        Some((_, error)) => Err(Failure::of_rows(error)),
        None if refused.count + refused.exemplars > 0 => Err(refused.failure(written.kept)),
        None => Ok(StatusCode::NO_CONTENT),
    };
    let statistics = [
        ("x-prometheus-remote-write-samples-written", written.kept - histograms),
        ("x-prometheus-remote-write-histograms-written", histograms),
        ("x-prometheus-remote-write-exemplars-written", 0),
    ];
    Ok((statistics, outcome).into_response())
}

/// Answers Vector's health check, a GET without a body: 200 if the login and the database are right.
pub(crate) async fn check(call: AuthenticatedRequest) -> Result<StatusCode, Failure> {
    if !call.body.is_empty() {
        return Err(Failure::bad_request("a remote write needs the method POST"));
    }
    call.session.write_batches(&[]).await?;
    Ok(StatusCode::OK)
}

/// The samples of a request, what is wrong with the others, and what it says about metrics.
type Decoded = (Samples, Refused, Vec<Description>);

/// Decodes the message that the content type names.
fn samples_of(call: &AuthenticatedRequest) -> Result<Decoded, Failure> {
    let mut parameters = content_type(&call.headers).filter_map(|pair| pair.split_once('='));
    let proto = parameters.find(|(name, _)| name.eq_ignore_ascii_case("proto"));
    match proto.map_or(VERSION_1, |(_, name)| name.trim_matches('"')) {
        VERSION_1 => of_version_1(&message(call, WRITE_BYTES_MAX)?),
        VERSION_2 => of_version_2(&message(call, WRITE_BYTES_MAX)?),
        other => {
            let message = format!("message \"{other}\" is neither {VERSION_1} nor {VERSION_2}");
            Err(Failure::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "0A000", message))
        }
    }
}

fn of_version_1(request: &WriteRequest) -> Result<Decoded, Failure> {
    let (mut samples, mut refused) = (Samples::default(), Refused::default());
    let (mut series, mut histograms) = (SentSeries::default(), 0);
    for bytes in &request.timeseries {
        match series.decode(bytes) {
            Err(error) if error.is::<std::str::Utf8Error>() => {
                refused.note(Err("a label is not UTF-8".to_owned()));
                continue;
            }
            decoded => decoded.map_err(malformed)?,
        }
        histograms += series.histograms.len();
        check_histograms(histograms)?;
        refused.note(add_series(
            &mut samples,
            &mut series.labels,
            &series.samples,
            &series.histograms,
        ));
    }
    let described = |it: &Metadata| Description::new(&it.metric, it.kind, [&it.help, &it.unit]);
    Ok((samples, refused, request.metadata.iter().filter_map(described).collect()))
}

fn of_version_2(request: &WriteRequest2) -> Result<Decoded, Failure> {
    let (mut samples, mut refused) = (Samples::default(), Refused::default());
    check_histograms(request.timeseries.iter().map(|series| series.histograms.len()).sum())?;
    let (mut bytes, mut seen, mut descriptions) = (0, HashSet::new(), Vec::new());
    let mut symbol = |index: Option<&u32>| {
        let text = index.and_then(|index| request.symbols.get(*index as usize));
        let text = text.ok_or_else(|| Failure::bad_request("a label refers to no symbol"))?;
        bytes += text.len() + size_of::<String>();
        if bytes > LABELS_BYTES_MAX {
            let message = format!("the labels take more than {LABELS_BYTES_MAX} bytes");
            return Err(Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "54000", message));
        }
        Ok(text.as_str())
    };
    for series in &request.timeseries {
        // Version 2 forbids a success if anything was dropped; version 1 does not specify exemplars.
        refused.exemplars += series.exemplars.len();
        let label = |pair: &[u32]| Ok((symbol(pair.first())?, symbol(pair.get(1))?));
        let mut labels: Vec<_> =
            series.labels_refs.chunks(2).map(label).collect::<Result<_, Failure>>()?;
        let name = labels.iter().find(|(label, _)| *label == NAME).map(|(_, name)| *name);
        if let Some((name, it)) = name.zip(series.metadata).filter(|(name, _)| seen.insert(*name)) {
            let texts = [symbol(Some(&it.help_ref))?, symbol(Some(&it.unit_ref))?];
            descriptions.extend(Description::new(name, it.kind, texts));
        }
        refused.note(add_series(&mut samples, &mut labels, &series.samples, &series.histograms));
    }
    Ok((samples, refused, descriptions))
}

fn check_histograms(count: usize) -> Result<(), Failure> {
    if count > HISTOGRAMS_MAX {
        let message = format!("more than {HISTOGRAMS_MAX} native histograms: send fewer at once");
        return Err(Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "54000", message));
    }
    Ok(())
}

/// Series that cost no others of their request.
#[derive(Debug, Default)]
struct Refused {
    count: usize,
    /// Why, of the first.
    reasons: Vec<String>,
    /// How many exemplars were dropped; the samples of their series are stored.
    exemplars: usize,
}

impl Refused {
    fn note(&mut self, added: Result<(), String>) {
        let Err(reason) = added else { return };
        self.count += 1;
        if self.reasons.len() < REPORTED_MAX {
            self.reasons.push(reason);
        }
    }

    /// Says what was not taken, by a status after which Prometheus does not repeat.
    fn failure(&self, stored: usize) -> Failure {
        let Self { count, reasons, exemplars } = self;
        let mut message = format!("{stored} samples were taken");
        if *count > 0 {
            message += &format!(", {count} series were not: {}", reasons.join("; "));
        }
        if *exemplars > 0 {
            message +=
                &format!("; {exemplars} exemplars are not supported: set send_exemplars to false");
        }
        Failure::new(StatusCode::BAD_REQUEST, "22P02", message)
    }
}

fn add_series(
    samples: &mut Samples,
    labels: &mut Vec<(&str, &str)>,
    values: &[Sample],
    histograms: &[impl AsRef<[u8]>],
) -> Result<(), String> {
    labels.sort_unstable_by_key(|(name, _)| *name);
    if let Some(pair) = labels.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        return Err(format!("label \"{}\" stands twice", pair[0].0));
    }
    let place = labels.iter().position(|(name, value)| *name == NAME && !value.is_empty());
    let (_, metric) = labels.remove(place.ok_or_else(|| format!("a series without {NAME}"))?);
    if let Some(sample) =
        values.iter().find(|one| one.timestamp.checked_mul(MILLISECOND_NS).is_none())
    {
        return Err(format!("time {} of \"{metric}\" is out of range", sample.timestamp));
    }
    let tags =
        || labels.iter().map(|(name, value)| (tag_of(Cow::Borrowed(*name)), *value)).collect();
    let stored = |sample: &Sample| {
        (
            sample.timestamp * MILLISECOND_NS,
            (sample.value.to_bits() != STALE).then_some(sample.value),
        )
    };
    samples.add(metric, tags(), values.iter().map(stored));
    if histograms.is_empty() {
        return Ok(());
    }
    let (mut valid, mut outcome) = (Vec::new(), Ok(()));
    for bytes in histograms {
        match stored_histogram(bytes.as_ref()) {
            Ok(sample) => valid.push(sample),
            Err(why) => {
                outcome = Err(format!("a native histogram of \"{metric}\" is invalid: {why}"))
            }
        }
    }
    samples.add_histograms(metric, tags(), valid.iter().map(|(time, it)| (*time, it.as_ref())));
    outcome
}

/// Returns the time of a sample in nanoseconds, and its histogram unless it is a staleness marker.
fn stored_histogram(bytes: &[u8]) -> Result<(i64, Option<Histogram>), String> {
    if bytes.len() > HISTOGRAM_BYTES_MAX {
        return Err(format!("it has more than {HISTOGRAM_BYTES_MAX} bytes"));
    }
    let sample = HistogramSample::decode(bytes).map_err(|error| error.to_string())?;
    let time = sample.timestamp.checked_mul(MILLISECOND_NS);
    let time = time.ok_or_else(|| format!("time {} is out of range", sample.timestamp))?;
    let histogram = (sample.sum.to_bits() != STALE).then(|| sample.histogram()).transpose();
    Ok((time, histogram.map_err(|error| error.to_string())?))
}
