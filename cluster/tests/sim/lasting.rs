//! Slow disks and links that stay, under which the Raft groups must serve: the liveness mode of
//! TigerBeetle's simulator. `bank::lasting` has the faults that need whole nodes.

use std::sync::Arc;
use std::time::Duration;

use model::NodeId;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::time::{sleep, timeout};

use crate::clients::Client;
use crate::world::{NODES, SETS, World};

/// How long after the fault the groups must serve again.
const RECOVERY: Duration = Duration::from_secs(10);
/// From then on, each set must answer so many writes and reads within this time.
const OPERATIONS: usize = 3;
const OPERATIONS_TIMEOUT: Duration = Duration::from_secs(25);
/// No other client has it.
const SESSION: u64 = 7;

/// Starts the fault of the seed, and demands progress.
pub(crate) async fn run(world: &Arc<World>) {
    let mut random = StdRng::seed_from_u64(world.seed ^ 0x1a57);
    let mut client = Client::new(world, SESSION);
    let leader = loop {
        sleep(Duration::from_millis(random.random_range(500..2_000))).await;
        if let Some((node, _)) = world.leader(0, &mut random).await {
            break node.id;
        }
    };
    let (kind, delay) = (world.seed % 5, Duration::from_millis(random.random_range(250..450)));
    world.trace.fault(format_args!("lasting fault {kind} of {delay:?}; node {leader} leads"));
    let (all, around) = ((1..=NODES).map(NodeId), &world.around);
    match kind {
        0 => around.wires.slow_down(leader, delay),
        1 => around.fsyncs.lock().extend([(leader, delay)]),
        2 | 3 => around.fsyncs.lock().extend(all.map(|node| (node, delay))),
        _ => all.for_each(|node| around.wires.slow_down(node, delay / 2)),
    }
    // These need an election under the fault.
    if kind >= 3 {
        world.cut_power(leader).await;
    }
    sleep(RECOVERY).await;
    for set in 0..SETS {
        let served = async {
            for _ in 0..OPERATIONS {
                while !client.put(set).await {}
                while !client.read(set).await {
                    sleep(Duration::from_millis(100)).await;
                }
            }
        };
        if timeout(OPERATIONS_TIMEOUT, served).await.is_err() {
            around.invariants.broken(format!("set {set} does not serve under fault {kind}"));
        }
    }
}
