//! The journal: merged cuts, the catalog at a cut, expiry that waits, and lost readers.

use meta::{
    Command, CutEntry, Formats, JournalCommand, MetaClient, MetaNode, NewCut, NewNode, NewReader,
    NodeRoles, Reader, ReaderKind, ReaderName, ReaderUpdate, SetBounds,
};
use model::{BucketId, DatabaseId, ErrorKind, NodeId, ReplicaSetId};

const DATABASE: DatabaseId = DatabaseId(1);
const SET: ReplicaSetId = ReplicaSetId(1);

/// Returns a catalog with one replica set and one reader.
async fn open(folder: &std::path::Path) -> (MetaNode, Reader) {
    let node = MetaNode::open_alone(folder, NodeId(1)).await.unwrap();
    let own = NewNode {
        identity: "1".to_owned(),
        known_as: None,
        addr: "node".to_owned(),
        name: "node".to_owned(),
        zone: String::new(),
        roles: NodeRoles { meta: true, data: true, query: true },
        reads: Formats::OWN,
    };
    let name = ReaderName { tenant: None, kind: ReaderKind::Slot, name: "s".to_owned() };
    let reader = NewReader { name, databases: None, note: String::new() };
    for command in [
        Command::Bootstrap { verifier: None },
        Command::RegisterNode(own),
        Command::CreateBucket { database: DATABASE, time: 0, nodes: vec![NodeId(1)], now: 0 },
        Command::Journal(JournalCommand::CreateReader { reader, history: 1 }),
    ] {
        node.client().submit(&command).await.unwrap();
    }
    let reader = node.client().readers().await.unwrap().readers.remove(0).reader;
    (node, reader)
}

/// Returns the nth cut after a reader's start, which has the nth record.
fn cut(reader: &Reader, nth: u64) -> Command {
    Command::Journal(JournalCommand::Cut(NewCut {
        previous: reader.position + nth - 1,
        commit: u64::from(u32::MAX) + nth,
        time_ns: 0,
        catalog_version: None,
        sets: [(SET, SetBounds { upto: nth, last: nth, total_bytes: nth })].into(),
        lacking: [].into(),
        is_urgent: false,
    }))
}

async fn advance(client: &MetaClient, reader: &Reader, to: u64) -> meta::Result<meta::Reply> {
    let update = ReaderUpdate { position: Some(to), ..ReaderUpdate::default() };
    client.submit(&Command::Journal(JournalCommand::UpdateReader(reader.id, update))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn old_cuts_beyond_a_readers_window_are_merged_without_a_gap_and_survive_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    let (node, reader) = open(folder.path()).await;
    for nth in 1..=3_050 {
        if [1_010, 1_020].contains(&nth) {
            let change = meta::DatabaseChange::Shards(if nth == 1_010 { 2 } else { 3 });
            node.client()
                .submit(&Command::AlterDatabase { database: DATABASE, change })
                .await
                .unwrap();
        }
        node.client().submit(&cut(&reader, nth)).await.unwrap();
    }
    node.close().await;
    let node = MetaNode::open_alone(folder.path(), NodeId(1)).await.unwrap();
    let client = node.client();
    for (nth, shards) in [(0, 1), (1_000, 1), (1_050, 3)] {
        let catalog = client.catalog_at(&reader, reader.position + nth).await.unwrap();
        assert_eq!(catalog.database_by_id(DATABASE).unwrap().options.shards, shards);
    }
    assert!(client.cuts_after(&reader, reader.position + 1_000).await.unwrap().is_empty());
    assert!(advance(&client, &reader, reader.position + 1_025).await.is_err(), "it was merged");
    let (mut cuts, mut position) = (Vec::<CutEntry>::new(), reader.position);
    while position < reader.position + 3_050 {
        cuts.extend(client.cuts_after(&reader, position).await.unwrap());
        position = cuts.last().unwrap().number;
        advance(&client, &reader, position).await.unwrap();
    }
    assert_eq!(cuts.len(), 3_001);
    for pair in cuts.windows(2) {
        assert_eq!(pair[0].sets[&SET].upto, pair[1].sets[&SET].after);
        assert_eq!(pair[0].commits.end, pair[1].commits.start);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_expires_only_once_its_records_are_read() {
    let folder = tempfile::tempdir().unwrap();
    let (node, reader) = open(folder.path()).await;
    let (client, expire) = (node.client(), Command::DropBucket { bucket: BucketId(1) });
    client.submit(&cut(&reader, 1)).await.unwrap();
    client.submit(&expire).await.unwrap();
    assert!(client.catalog().replica_set(SET).is_some());
    assert_eq!(client.records_read(vec![SET]).await.unwrap(), [0]);
    advance(&client, &reader, reader.position + 1).await.unwrap();
    assert_eq!(client.records_read(vec![SET]).await.unwrap(), [1]);
    client.submit(&expire).await.unwrap();
    assert!(client.catalog().replica_set(SET).is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_destroyed_replica_set_and_a_restored_catalog_lose_the_reader() {
    let folder = tempfile::tempdir().unwrap();
    let (first, second) = (folder.path().join("first"), folder.path().join("second"));
    let (node, reader) = open(&first).await;
    node.close().await;
    let mut dump = Vec::new();
    meta::dump(&first, &mut dump).unwrap();
    meta::restore(&second, NodeId(1), &mut dump.as_slice()).unwrap();
    let destroy = Command::ResetReplicaSet { replica_set: SET, nodes: vec![NodeId(1)] };
    for (path, command, reason) in
        [(first, destroy, "destroyed"), (second, Command::NewSession, "dump")]
    {
        let node = MetaNode::open_alone(&path, NodeId(1)).await.unwrap();
        node.client().submit(&command).await.unwrap();
        let error = node.client().cuts_after(&reader, reader.position).await.unwrap_err();
        assert!(
            error.kind() == ErrorKind::NotFound && error.to_string().contains(reason),
            "{error}"
        );
        assert!(!node.client().catalog().is_recorded(DATABASE));
    }
}
