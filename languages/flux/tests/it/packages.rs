//! The functions of single values.

use crate::harness::{errors, values};

#[test]
fn values_are_converted_or_refused() {
    values(
        r#"[int(v: -2.9), int(v: "+7"), int(v: 1ms)] → [-2, 7, 1000000]
        [string(v: 1.0 / 0.0), string(v: 0.00000001)] → [+Inf, 0.00000001]
        bytes(v: "Az") → 0x417a
        float(v: {}.x) → <null>"#,
    );
    errors(
        r#"int(v: "1.5") → cannot convert string "1.5" to int
        bool(v: 2) → cannot convert
        duration(v: "1 h") → invalid duration
        time(v: "2026-02-30") → invalid time"#,
    );
}

#[test]
fn strings_and_expressions_behave_as_in_go() {
    values(
        r#"strings.title(v: "o'neil x_y") → O'Neil X_y
        strings.toUpper(v: "größe") → GRÖßE
        [strings.strlen(v: "äb"), strings.index(v: "äb", substr: "b")] → [2, 2]
        strings.substring(v: "äöü", start: 1, end: 9) → öü
        strings.split(v: "äb", t: "") → [ä, b]
        strings.split(v: "-a-", t: "-") → [, a, ]
        strings.splitAfterN(v: "a-b-c", t: "-", i: 2) → [a-, b-c]
        strings.replace(v: "aaa", t: "a", u: "b", i: 2) → bba
        strings.trim(v: "xyaxy", cutset: "yx") → a
        regexp.replaceAllString(r: /(\d)(\d)/, v: "a12b", t: "$2$1") → a21b
        regexp.splitRegexp(r: /x*/, v: "axxbc", i: -1) → [a, b, c]
        regexp.findStringIndex(r: regexp.compile(v: regexp.quoteMeta(v: ".")), v: "a.") → [1, 2]"#,
    );
}

#[test]
fn mathematics_has_the_special_cases_of_go() {
    values(
        "[math.round(x: 2.5), math.roundtoeven(x: 2.5), math.gamma(x: 5.0)] → [3, 2, 24]
        [math.mMax(x: 1.0, y: math.NaN()), math.mMin(x: 1.0, y: 2.0)] → [NaN, 1]
        [math.erfinv(x: -1.0), math.erfinv(x: 0.0), math.erfinv(x: 2.0)] → [-Inf, 0, NaN]
        math.round(x: math.erfinv(x: 0.95) * math.sqrt2 * 100000.0) → 195996
        math.frexp(f: 24.0) → {exp: 5, frac: 0.75}",
    );
}

#[test]
fn dates_follow_the_calendar_and_the_clocks_of_a_location() {
    values(
        r#"date.add(d: 1mo, to: 2024-01-31) → 2024-02-29T00:00:00Z
        date.truncate(t: now(), unit: 1w) → 2026-03-26T00:00:00Z
        date.truncate(t: 1969-11-15, unit: 3mo) → 1969-10-01T00:00:00Z
        [date.week(t: 2027-01-01), date.weekDay(t: -1d), date.March] → [53, 6, 3]
        date.sub(d: 1d, from: now(), location: timezone.location(name: "Europe/Rome"))
            → 2026-03-28T13:00:00Z
        date.add(d: 1d, to: 2026-03-28T01:30:00Z, location: timezone.location(name: "Europe/Rome"))
            → 2026-03-29T01:00:00Z"#,
    );
}

#[test]
fn collections_are_changed_by_copying() {
    values(
        "[1, 2, 3] |> array.filter(fn: (x) => x != 2) |> array.map(fn: (x) => x * x) → [1, 9]
        dict.insert(dict: dict.remove(dict: [1: 1, 2: 2], key: 1), key: 2, value: 5) → [2: 5]
        dict.get(dict: [:], key: 1, default: 9) → 9",
    );
}

#[test]
fn a_script_can_use_values_of_a_stream() {
    values(
        r#"data |> findColumn(fn: (key) => key.host == "b", column: "_value") → [2, <null>]
        data |> findRecord(fn: (key) => false, idx: 0) → {}
        (data |> tableFind(fn: (key) => true) |> getRecord(idx: 1))._value → 5"#,
    );
}
