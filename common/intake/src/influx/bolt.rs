//! Reads a file of bbolt, the B+tree in which InfluxDB 2 keeps all but its rows. Numbers are little-endian.
//!
//! The root tree maps names to further trees. Only the trees that are asked for are visited.

use super::cursor::{Cursor, Decoded};

const MAGIC: usize = 0xED0C_DAED;
const PAGE_HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
/// The root page and a sequence number. A small tree has root 0, and its only page follows.
const TREE_HEADER_BYTES: usize = 16;
/// The bytes of a meta page that its checksum covers.
const META_BYTES: usize = 56;
const BRANCH_PAGE: usize = 1;
const LEAF_PAGE: usize = 2;

/// A key and its value.
type Entry<'a> = (&'a [u8], &'a [u8]);

/// A file, as of its last complete transaction.
pub(super) struct Bolt<'a> {
    file: &'a [u8],
    page_bytes: usize,
    root: usize,
    transaction: usize,
}

impl<'a> Bolt<'a> {
    /// Chooses the newer of the two meta pages. The place of the second depends on the page size.
    pub(super) fn open(file: &'a [u8]) -> Decoded<Self> {
        let second = (10..=16).map(|shift| 1 << shift).find_map(|offset| {
            Self::with_meta(file, offset).ok().filter(|bolt| bolt.page_bytes == offset)
        });
        let valid = Self::with_meta(file, 0).into_iter().chain(second);
        valid.max_by_key(|bolt| bolt.transaction).ok_or("it has no valid meta page")
    }

    /// Returns the entries of a tree, in no order.
    pub(super) fn tree(&self, name: &str) -> Decoded<Vec<Entry<'a>>> {
        let trees = self.entries(self.page(self.root)?)?;
        let found = trees.into_iter().find(|(key, _)| *key == name.as_bytes());
        let (_, tree) = found.ok_or("it describes no buckets")?;
        self.entries(match number(tree, 0, 8)? {
            0 => after(tree, TREE_HEADER_BYTES)?,
            root => self.page(root)?,
        })
    }

    fn with_meta(file: &'a [u8], offset: usize) -> Decoded<Self> {
        let mut page = Cursor(after(file, offset + PAGE_HEADER_BYTES)?);
        let meta = page.take(META_BYTES as u64)?;
        if number(meta, 0, 4)? != MAGIC || page.take(8)? != fnv1a(meta).to_le_bytes() {
            return Err("a meta page is invalid");
        }
        let (page_bytes, root) = (number(meta, 8, 4)?, number(meta, 16, 8)?);
        Ok(Self { file, page_bytes, root, transaction: number(meta, 48, 8)? })
    }

    fn page(&self, id: usize) -> Decoded<&'a [u8]> {
        after(self.file, id.saturating_mul(self.page_bytes))
    }

    fn entries(&self, root: &'a [u8]) -> Decoded<Vec<Entry<'a>>> {
        let (mut pages, mut entries) = (vec![root], Vec::new());
        // A tree cannot be larger than its file, unless its pages form a cycle or overlap.
        let mut bytes_left = self.file.len();
        while let Some(page) = pages.pop() {
            for index in 0..number(page, 10, 2)? {
                let element = after(page, PAGE_HEADER_BYTES + index * ELEMENT_BYTES)?;
                let mut bytes = ELEMENT_BYTES;
                match number(page, 8, 2)? {
                    BRANCH_PAGE => pages.push(self.page(number(element, 8, 8)?)?),
                    LEAF_PAGE => {
                        let mut entry = Cursor(after(element, number(element, 4, 4)?)?);
                        let key = entry.take(number(element, 8, 4)? as u64)?;
                        let value = entry.take(number(element, 12, 4)? as u64)?;
                        bytes += key.len() + value.len();
                        entries.push((key, value));
                    }
                    _ => return Err("a page is neither a branch nor a leaf"),
                }
                bytes_left = bytes_left.checked_sub(bytes).ok_or("its pages overlap")?;
            }
        }
        Ok(entries)
    }
}

fn after(bytes: &[u8], offset: usize) -> Decoded<&[u8]> {
    bytes.get(offset..).ok_or("it ends too early")
}

fn number(bytes: &[u8], offset: usize, size_bytes: u64) -> Decoded<usize> {
    let digits = Cursor(after(bytes, offset)?).take(size_bytes)?;
    Ok(digits.iter().rfold(0, |number, byte| number << 8 | usize::from(*byte)))
}

fn fnv1a(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}
