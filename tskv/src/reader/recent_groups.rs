//! Row groups at hand: what a reading decoded lately, and what of it is kept for others.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::UInt32Array;
use model::{ColumnId, ValueType};
use runs::{PackedColumn, PackedKeys, Run, RunColumn};

use crate::decoded::{Cached, DecodedCache, FileMark, GroupPart, Part};
use crate::error::Result;
use crate::tsm::{TsmFile, vector_rows};

/// Row groups and vectors kept at hand, for series that share them.
const RECENT_PARTS_MAX: usize = 32;
/// The most bytes they take, but for one alone.
const RECENT_BYTES_MAX: usize = 64 << 20;

/// What was decoded lately.
#[derive(Clone, Default)]
pub(super) struct RecentGroups {
    parts: VecDeque<RecentPart>,
    /// How many bytes they take.
    bytes: usize,
    /// Row groups that were looked into.
    pub(super) groups: usize,
    /// Vectors that were, without the rest of their row group.
    pub(super) vectors: usize,
    cache: Option<Arc<DecodedCache>>,
    /// Whether the cache gets keys and each column in packed form, instead of whole runs.
    packs: bool,
    /// How many bytes this reading, and what it was split into, may still leave in the cache.
    cache_bytes_left: Arc<AtomicUsize>,
}

/// A row group, or a vector of it, with some of its fields.
#[derive(Clone)]
struct RecentPart {
    /// The file, and what of it.
    place: (usize, GroupPart),
    run: Arc<Run>,
    bytes: usize,
}

impl RecentGroups {
    /// Makes one that leaves in a cache what it decoded, and takes from there what others did.
    pub(super) fn with_cache(cache: Arc<DecodedCache>, packs: bool) -> Self {
        let left = AtomicUsize::new(cache.scan_bytes_max());
        Self { cache: Some(cache), packs, cache_bytes_left: Arc::new(left), ..Self::default() }
    }

    /// Returns one with the same cache and nothing at hand.
    pub(super) fn emptied(&self) -> Self {
        Self { parts: VecDeque::new(), bytes: 0, groups: 0, vectors: 0, ..self.clone() }
    }

    /// Returns what is kept for others.
    pub(super) fn cache(&self) -> Option<&Arc<DecodedCache>> {
        self.cache.as_ref()
    }

    /// Returns a part of a file of some number with the fields wanted, and maybe others. Blocks on the disk.
    pub(super) fn read(
        &mut self,
        (number, file): (usize, &TsmFile),
        part: GroupPart,
        fields: &[(ColumnId, ValueType)],
    ) -> Result<Arc<Run>> {
        let place = (number, part);
        let group = &file.groups()[part.group];
        let at = self.parts.iter().position(|one| one.place == place);
        let known = match at {
            Some(at) => Some(self.parts[at].clone()),
            None => self.cached(file, Part::Group(part)).and_then(|cached| {
                let run = match cached {
                    Cached::Run(run) => run,
                    Cached::Keys(keys) => Arc::new(keys.unpack(group.keyless)),
                    _ => return None,
                };
                Some(RecentPart { place, bytes: run.bytes(), run })
            }),
        };
        let is_missing = |(id, _): &&(ColumnId, ValueType)| {
            let of_group = group.column_types().any(|(of_group, _)| of_group == *id);
            let is_known = known.as_ref().is_some_and(|known| known.run.column(*id).is_some());
            of_group && !is_known
        };
        let missing: Vec<_> = fields.iter().filter(is_missing).copied().collect();
        let known_bytes = known.as_ref().map_or(0, |known| known.bytes);
        let run = match (known, part.vector) {
            (Some(known), _) if missing.is_empty() => {
                let run = Arc::clone(&known.run);
                if at.is_none() {
                    self.keep(known);
                }
                return Ok(run);
            }
            (Some(known), _) => {
                let mut run = Arc::unwrap_or_clone(known.run);
                run.columns.extend(self.columns(file, part, &missing)?);
                run
            }
            (None, Some(vector)) => {
                // What of the row group is there is copied, so that it need not be held.
                let all = self.read((number, file), GroupPart { vector: None, ..part }, &[])?;
                let rows = vector_rows(vector, all.rows());
                let picks: UInt32Array = rows.clone().map(|row| row as u32).collect();
                let known = missing.iter().filter_map(|(id, _)| all.column(*id));
                let known: Vec<RunColumn> = known.map(|column| column.pick(&picks)).collect();
                let is_unknown = |(id, _): &&(ColumnId, ValueType)| all.column(*id).is_none();
                let unknown: Vec<_> = missing.iter().filter(is_unknown).copied().collect();
                let mut columns = self.columns(file, part, &unknown)?;
                columns.extend(known);
                Run { columns, ..all.keys(rows) }
            }
            (None, None) => {
                let keys = file.read(group, &[])?;
                if self.packs_more(keys.rows()) {
                    let packed = PackedKeys::new(&keys).map(|keys| Cached::Keys(Arc::new(keys)));
                    let cached = packed.unwrap_or_else(|| Cached::Run(Arc::new(keys.clone())));
                    self.offer(file, Part::Group(part), cached, 0);
                }
                Run { columns: self.columns(file, part, &missing)?, ..keys }
            }
        };
        let (bytes, run) = (run.bytes(), Arc::new(run));
        if !self.packs {
            self.offer(file, Part::Group(part), Cached::Run(Arc::clone(&run)), known_bytes);
        }
        let read = RecentPart { place, run: Arc::clone(&run), bytes };
        match at {
            Some(at) => {
                self.bytes = self.bytes - known_bytes + bytes;
                self.parts[at] = read;
            }
            None => self.keep(read),
        }
        Ok(run)
    }

    /// Returns columns of a part that the row group has: unpacked from the cache, or else decoded.
    fn columns(
        &self,
        file: &TsmFile,
        part: GroupPart,
        fields: &[(ColumnId, ValueType)],
    ) -> Result<Vec<RunColumn>> {
        let group = &file.groups()[part.group];
        let vectors = part.vector.map_or(0..group.vectors(), |vector| vector..vector + 1);
        if !self.packs {
            return file.read_columns(group, fields, vectors);
        }
        let all = group.rows as usize;
        let rows = part.vector.map_or(0..all, |vector| vector_rows(vector, all));
        let places = [(GroupPart { vector: None, ..part }, rows.clone()), (part, 0..rows.len())];
        let mut columns = Vec::with_capacity(fields.len());
        for field in fields {
            let unpacked = places.iter().find_map(|(part, rows)| {
                Some(self.packed_column(file, *part, field.0)?.unpack(std::slice::from_ref(rows)))
            });
            if unpacked.is_some() {
                columns.extend(unpacked);
                continue;
            }
            for column in file.read_columns(group, &[*field], vectors.clone())? {
                if self.packs_more(rows.len()) {
                    self.offer_packed(file, part, &column);
                }
                columns.push(column);
            }
        }
        Ok(columns)
    }

    /// Returns the keys of a row group in packed form, if the cache has them so, or the file.
    pub(super) fn packed_keys(&self, file: &TsmFile, group: usize) -> Option<Arc<PackedKeys>> {
        let all = Part::Group(GroupPart { group, vector: None });
        match self.packs.then(|| self.cached(file, all))? {
            Some(Cached::Keys(keys)) => Some(keys),
            Some(_) => None,
            None => {
                let group = &file.groups()[group];
                let has_room = self.packs_more(group.rows as usize);
                // Whoever decodes the row group instead reports an error.
                let keys = Arc::new(has_room.then(|| file.read_even_keys(group))?.ok()??);
                self.offer(file, all, Cached::Keys(Arc::clone(&keys)), 0);
                Some(keys)
            }
        }
    }

    /// Decodes a column of a row group or of a vector for the cache, if the scan may still add to that.
    pub(super) fn pack_column(
        &self,
        file: &TsmFile,
        part: GroupPart,
        field: (ColumnId, ValueType),
    ) -> Option<Arc<PackedColumn>> {
        let group = &file.groups()[part.group];
        let vectors = part.vector.map_or(0..group.vectors(), |vector| vector..vector + 1);
        let has_room = self.packs_more(group.rows as usize);
        let column = has_room.then(|| file.read_columns(group, &[field], vectors))?.ok()?.pop()?;
        Some(self.offer_packed(file, part, &column))
    }

    fn offer_packed(
        &self,
        file: &TsmFile,
        part: GroupPart,
        column: &RunColumn,
    ) -> Arc<PackedColumn> {
        let packed = Arc::new(PackedColumn::new(column));
        self.offer(file, Part::Column(part, column.id), Cached::Column(Arc::clone(&packed)), 0);
        packed
    }

    /// Returns a column of a row group or of a vector, if the cache has it in packed form.
    pub(super) fn packed_column(
        &self,
        file: &TsmFile,
        part: GroupPart,
        id: ColumnId,
    ) -> Option<Arc<PackedColumn>> {
        match self.cached(file, Part::Column(part, id))? {
            Cached::Column(column) => Some(column),
            _ => None,
        }
    }

    pub(super) fn cached(&self, file: &TsmFile, part: Part) -> Option<Cached> {
        self.cache.as_ref()?.get(file.mark(), part)
    }

    /// Returns whether this many values are worth packing: the scan can still add them to the cache.
    fn packs_more(&self, rows: usize) -> bool {
        self.packs && self.cache_bytes_left.load(Ordering::Relaxed) >= rows * 8
    }

    /// Adds to the cache, within the scan's limit. `replaced_bytes` of it are there already.
    pub(super) fn offer(&self, file: &TsmFile, part: Part, cached: Cached, replaced_bytes: usize) {
        self.offer_as(file.mark(), part, cached, replaced_bytes);
    }

    /// Returns whether the scan has not yet added its share to the cache.
    pub(super) fn may_offer(&self) -> bool {
        self.cache_bytes_left.load(Ordering::Relaxed) > 0
    }

    /// Like [`Self::offer`], under any mark.
    pub(super) fn offer_as(
        &self,
        mark: FileMark,
        part: Part,
        cached: Cached,
        replaced_bytes: usize,
    ) {
        let Some(cache) = &self.cache else { return };
        let bytes = cached.bytes().saturating_sub(replaced_bytes);
        // After the first refusal nothing is left, so that nothing more is decoded for the cache alone.
        let take = |left: usize| Some(left.saturating_sub(bytes));
        let left = self.cache_bytes_left.try_update(Ordering::Relaxed, Ordering::Relaxed, take);
        if left.is_ok_and(|left| left >= bytes) {
            cache.put(mark, part, cached);
        }
    }

    fn keep(&mut self, part: RecentPart) {
        match part.place.1.vector {
            Some(_) => self.vectors += 1,
            None => self.groups += 1,
        }
        self.bytes += part.bytes;
        while self.parts.len() == RECENT_PARTS_MAX || self.bytes > RECENT_BYTES_MAX {
            let Some(oldest) = self.parts.pop_front() else { break };
            self.bytes -= oldest.bytes;
        }
        self.parts.push_back(part);
    }
}
