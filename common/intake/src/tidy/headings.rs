//! Plain names for columns, the words that hint at a column's meaning, and tags from file names.

use std::collections::{HashMap, HashSet};

use crate::batches::TextKind;
use crate::numbers::is_digits;

/// The tag that gets the name of each file without an option.
pub const FILE_TAG: &str = "file";
/// The tag that numbers rows with the same time and other tags.
pub const OCCURRENCE: &str = "occurrence";

pub(super) const TIME_WORDS: &str = "time timestamp datetime date ts epoch unix unixtime utc logged \
    dt zeit uhrzeit zeitpunkt zeitstempel datum fecha hora heure horodate ora tijd tid dato czas \
    hour hhmm yyyymmdd period 时间 日期 日時 時刻 дата время";
pub(super) const END_WORDS: &str = "to end until stop endtime bis ende fin hasta tot updated close";
/// Words for what a row comes from.
pub(super) const IDENTITY_WORDS: &str = "id station stn sensor device meter logger serial site host \
    machine room location symbol ticker mmsi imei vehicle channel mpan mprn nmi deviceid stationid sensorid";
/// The last words of headings whose values are labels, even if they look like fractions.
pub(super) const LABEL_WORDS: &str = "id version firmware revision label code chapter sku";
/// Words for what changes from row to row.
pub(super) const STATE_WORDS: &str = "status state flag flags quality qc mode alarm error event \
    note notes comment comments remarks remark message description condition conditions unit units zustand estado eor cd \
    qualität qualité calidad kwaliteit kvalitet";
/// The plain names of first columns that number the rows.
const COUNTERS: &str = "no nr record index row line scan sample column_1 unnamed_0 index_level_0";
/// Words that SQL takes as names only in quotes.
const RESERVED: &str = "all analyse analyze and any array as asc both case cast check collate column \
    constraint create cross current_date current_time current_timestamp current_user default desc \
    distinct do else end except false fetch for foreign from full grant group having in inner \
    intersect interval into is join leading left like limit localtime localtimestamp natural not null \
    offset on only or order outer primary references right select some table then to trailing true \
    union unique user using when where window with";
/// This leaves room for a number within PostgreSQL's 63 bytes.
const NAME_BYTES_MAX: usize = 58;

/// Returns whether a column may number the rows. Further right, `NO` is a gas and `line` a place.
pub(super) fn may_number_rows(name: &str, position: usize) -> bool {
    is_among(name, if position == 0 { COUNTERS } else { "record index_level_0" })
}

/// Drops a remark such as `(LGR S/N: 1234)`, which differs between devices.
pub(super) fn without_remark(heading: &str) -> &str {
    let remark = heading
        .rsplit_once('(')
        .filter(|(_, rest)| rest.split(')').next().is_some_and(|inside| inside.contains(": ")));
    let remark =
        remark.or_else(|| heading.split_once("LGR S/N")).filter(|(name, _)| !name.is_empty());
    remark.map_or(heading, |(name, _)| name)
}

/// Makes `temp_c` of `Temp, °C (LGR S/N: 1234)`.
pub fn plain_name(heading: &str) -> String {
    let mut spelled = String::new();
    for sign in without_remark(heading).to_lowercase().chars() {
        match sign {
            '%' => spelled.push_str(" pct "),
            '℃' => spelled.push_str(" c"),
            '℉' => spelled.push_str(" f"),
            'µ' => spelled.push('u'),
            '²' | '₂' => spelled.push('2'),
            '³' | '₃' => spelled.push('3'),
            _ if (sign.is_alphabetic() && sign != 'º') || sign.is_ascii_digit() => {
                spelled.push(sign)
            }
            _ => spelled.push(' '),
        }
    }
    let mut name = spelled.split_whitespace().collect::<Vec<_>>().join("_");
    if name.starts_with(|sign: char| sign.is_ascii_digit()) {
        name.insert(0, '_');
    }
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    if is_among(&name, RESERVED) {
        name.push('_');
    }
    name
}

/// Makes `north` of `data/north_2024-03-14.csv.gz`, so that exports of one device share a tag.
pub fn file_label(path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or(path);
    let unpacked =
        [".gz", ".bz2", ".xz", ".zst"].into_iter().find_map(|end| name.strip_suffix(end));
    let name = unpacked.unwrap_or(name);
    let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
    const SEPARATORS: [char; 4] = ['_', '-', ' ', '.'];
    let pieces: Vec<&str> = stem.split_inclusive(SEPARATORS).collect();
    let word = |at: usize| pieces.get(at).map_or("", |piece| piece.trim_end_matches(SEPARATORS));
    let is_pair = |at: usize| word(at).len() == 2 && is_digits(word(at));
    let (mut label, mut at) = (String::new(), 0);
    while at < pieces.len() {
        // Digits without separators may be a serial number, and two devices must not share a tag.
        let is_year = word(at).len() == 4 && word(at).starts_with("20") && is_digits(word(at));
        if is_year && is_pair(at + 1) && word(at + 1) <= "12" {
            let has_day = is_pair(at + 2) && pieces[at + 1].ends_with(&pieces[at][4..]);
            at += 2 + usize::from(has_day);
        } else {
            label.push_str(pieces[at]);
            at += 1;
        }
    }
    let label = label.trim_matches(SEPARATORS);
    if label.is_empty() { FILE_TAG } else { label }.to_owned()
}

/// Returns a different plain name for each heading. A path of JSON goes by its last part if it can.
pub(super) fn plain_names(headings: &[String], kind: TextKind) -> Vec<String> {
    let end = |heading: &str| plain_name(heading.rsplit('.').next().unwrap_or(heading));
    let mut ends = HashMap::<String, usize>::new();
    headings.iter().for_each(|heading| *ends.entry(end(heading)).or_default() += 1);
    let mut taken = HashSet::new();
    let name = |(at, heading): (usize, &String)| {
        let short = Some(end(heading)).filter(|end| {
            kind == TextKind::Json && ends[end] == 1 && end.starts_with(char::is_alphabetic)
        });
        let name = short.unwrap_or_else(|| plain_name(heading));
        unused(if name.is_empty() { format!("column_{}", at + 1) } else { name }, &mut taken)
    };
    headings.iter().enumerate().map(name).collect()
}

/// Takes a name, with a number if it is taken already.
pub(super) fn unused(stem: String, taken: &mut HashSet<String>) -> String {
    let (mut name, mut number) = (stem.clone(), 1);
    while !taken.insert(name.clone()) {
        number += 1;
        name = format!("{}_{number}", stem.trim_end_matches('_'));
    }
    name
}

pub(super) fn is_among(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

/// Returns whether a heading has a word of a list. `deviceId` has two words.
pub(super) fn has_word(heading: &str, list: &str) -> bool {
    let mut spaced = String::new();
    for sign in heading.chars() {
        if sign.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(sign);
    }
    spaced.to_lowercase().split(|sign: char| !sign.is_alphabetic()).any(|word| is_among(word, list))
}
