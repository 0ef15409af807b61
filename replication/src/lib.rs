//! openraft made ours: many Raft groups in one process.
//!
//! This crate alone names openraft. It knows neither vnodes nor the catalog: a group is a [`LogStore`]
//! and a [`Machine`] that its owner brings. Commands are opaque bytes.
//!
//! | module    | holds                                                       |
//! |-----------|-------------------------------------------------------------|
//! | `types`   | the types openraft is parameterised with                    |
//! | `runtime` | tokio as openraft wants it                                  |
//! | `codec`   | bytes of entries, votes, log ids and raft states            |
//! | `log`     | the seam to a log, and openraft's view of it                |
//! | `machine` | the seam to a state machine, and openraft's view of it      |
//! | `group`   | one group: open, propose, snapshot, close                   |
//! | `config`  | the settings of groups                                      |
//! | `proposer` | proposals, gathered into entries                           |
//! | `preconditions` | the leader's test of commands, before they enter the log |
//! | `members` | who is in a group and who leads it                          |
//! | `elections` | when a member stands for election                         |
//! | `heartbeats` | one message to a node for all quiet groups               |
//! | `votes`   | majorities; reading and raising a member's vote             |
//! | `barrier` | the confirmation of the lead before a read                  |
//! | `vitals`  | the measured speed of logs and links, which deadlines follow |
//! | `restoration` | a member that starts from a copy of its files           |
//! | `recovery` | a member that becomes the only voter by force              |
//! | `router`  | detours around links that are down                          |
//! | `host`    | the groups of a process, opened on need                     |
//! | `messages`| bytes of what members say to each other                     |
//! | `network` | calls to other members                                      |
//! | `link`    | openraft's requests as such calls                           |
//! | `pipeline` | the appends under way to one member                        |
//! | `service` | the answers to other members                                |
//! | `transport` | the seam between nodes: calls and streams to services     |
//! | `grpc`    | nodes over gRPC, within TLS and behind the cluster's secret |
//! | `suite`   | openraft's own storage tests, for the owners' logs          |
//!
//! Change a byte in `codec`: also touch docs/formats/raft.md; in `messages` or `grpc`:
//! docs/formats/rpc.md.

#![allow(clippy::result_large_err, reason = "openraft's errors are large and not ours to box")]

mod barrier;
mod codec;
mod config;
mod elections;
mod error;
mod group;
pub mod grpc;
mod heartbeats;
mod host;
mod link;
mod log;
mod machine;
mod members;
mod messages;
mod network;
mod pipeline;
mod preconditions;
mod proposer;
mod recovery;
mod restoration;
mod router;
mod runtime;
mod service;
pub mod suite;
pub mod transport;
mod types;
mod vitals;
mod votes;

pub use codec::{BegunAlone, EntryId, begun_alone, begun_together, commands_of, last_entry_of};
pub use config::GroupConfig;
pub use error::{Error, Result};
pub use group::{Group, Origin, Purge};
pub use host::{Hosted, RaftHost};
pub use log::{Completion, LogStore, told};
pub use machine::{Image, Machine, Proposed};
pub use members::{GroupStatus, MemberStatus};
pub use network::{Network, Pieces};
pub use proposer::Bounds;
pub use recovery::force_sole_voter;
pub use restoration::Witnesses;
pub use router::Router;
pub use service::{HoldsGroup, Members, RaftService};
pub use vitals::Vitals;
