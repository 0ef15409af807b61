//! Reads by key and seeks share decoded blocks, and long scans leave few.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use rowstore::{BlockCache, BlockId, DecodedBlock, KeyRange};

use crate::map::{Map, key};

#[derive(Debug, Default)]
struct Unlimited {
    blocks: Mutex<HashMap<BlockId, DecodedBlock>>,
    reads: AtomicUsize,
}

impl BlockCache for Unlimited {
    fn block(&self, id: BlockId) -> Option<DecodedBlock> {
        self.blocks.lock().unwrap().get(&id).cloned()
    }

    fn keep(&self, id: BlockId, block: DecodedBlock) {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.blocks.lock().unwrap().insert(id, block);
    }
}

fn write_file(map: &mut Map, value: u8) {
    map.write((0..5_000).map(|number| (key(1, number), Some(vec![value; 20].into()))).collect());
    map.merge(0, None);
}

#[test]
fn a_block_is_read_once_and_never_answers_for_the_file_that_replaces_its_own() {
    let (mut map, cache) = (Map::default(), Arc::new(Unlimited::default()));
    let keys = [key(1, 7), key(1, 4_000)];
    for value in [1, 2] {
        write_file(&mut map, value);
        for _ in 0..3 {
            let snapshot = map.snapshot().with_cache(Arc::clone(&cache) as _);
            let expected = Some(Bytes::from(vec![value; 20]));
            assert_eq!(snapshot.get(&keys).unwrap(), [expected.clone(), expected]);
        }
        assert_eq!(cache.reads.load(Ordering::Relaxed), 2 * usize::from(value));
    }
}

#[test]
fn a_long_scan_leaves_only_its_first_block() {
    let (mut map, cache) = (Map::default(), Arc::new(Unlimited::default()));
    write_file(&mut map, 1);
    let snapshot = map.snapshot().with_cache(Arc::clone(&cache) as _);
    assert_eq!(snapshot.scan(&KeyRange::ALL, usize::MAX).unwrap().entries.len(), 5_000);
    assert_eq!(cache.reads.load(Ordering::Relaxed), 1);
}
