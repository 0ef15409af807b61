//! The HTTP front end: line protocol in, SQL in and rows out. It only translates: everything behind it
//! is a [`query::Session`].
//!
//! | module    | holds                                                                |
//! |-----------|----------------------------------------------------------------------|
//! | `sockets` | a port: accepts so many connections at once, until it is closed       |
//! | `slots`   | which idle connection makes room for a new one                        |
//! | `server`  | TLS, routes, the graceful stop                                        |
//! | `http2`, `grpc` | connections of HTTP/2; the messages and statuses of gRPC        |
//! | `request_id` | a name for each request                                            |
//! | `call`    | a request as the routes take it                                       |
//! | `auth`    | who asks: basic, token or parameters, against the SCRAM verifier      |
//! | `origin`  | refuses pages of other sites, where no password is asked for          |
//! | `cors`    | OPTIONS, and the origins whose pages may read answers                 |
//! | `body`    | request bodies, read at a pace and unpacked within limits             |
//! | `pack`    | answers, packed as their reader accepts                               |
//! | `write`   | the write routes of line protocol                                     |
//! | `utf8`    | replaces the bytes of a write that are not UTF-8                      |
//! | `influxql` | InfluxDB's `/query`: parameters, JSON, CSV, chunks                   |
//! | `flux`    | InfluxDB 2's queries, deletes, buckets and organizations              |
//! | `influx3` | InfluxDB 3's queries, by HTTP and by Flight                           |
//! | `flight`  | Flight SQL: statements, bulk ingestion, metadata                      |
//! | `otlp`    | OpenTelemetry's metrics, logs and traces                              |
//! | `prometheus` | remote write, remote read, and the API for PromQL                  |
//! | `iceberg` | the REST catalog of Iceberg copies                                    |
//! | `opentsdb` | OpenTSDB's lines and JSON                                            |
//! | `telnet`  | OpenTSDB's lines on a port of their own                               |
//! | `metrics` | what was done, counted; `/metrics`                                    |
//! | `status`  | the status port; 503 while the node starts                            |
//! | `profile` | where time goes: `/debug/pprof/profile`                               |
//! | `route`   | the route of a request, and what it moves, counted                    |
//! | `ping`    | says that the server is there                                         |
//! | `sql`     | the SQL route                                                         |
//! | `script`, `import` | several statements in one session; an uploaded file          |
//! | `json_lines` | the answers of those two, as lines of JSON                         |
//! | `login`   | a token for a password; who is asking                                 |
//! | `console` | the files of the web console                                          |
//! | `form`    | the forms that rows are given in, as HTTP names them                  |
//! | `notices` | a session's notices and warnings, as headers                          |
//! | `failure` | errors as status and JSON, in the dialect of the route                |
//!
//! Change a route: also touch docs/reference/http.md and tests/clients.

mod auth;
mod body;
mod call;
mod changes;
mod console;
mod cors;
mod failure;
mod flight;
mod flux;
mod form;
mod grpc;
mod http2;
mod iceberg;
mod import;
mod influx3;
mod influxql;
mod json_lines;
mod login;
mod metrics;
mod notices;
mod opentsdb;
mod origin;
mod otlp;
mod pack;
mod ping;
mod profile;
mod prometheus;
mod read_only;
mod request_id;
mod route;
mod script;
mod server;
mod slots;
mod sockets;
mod sql;
mod status;
mod telnet;
mod utf8;
mod write;

pub use console::{ConsoleConfig, ConsoleFiles};
pub use login::LoginSecrets;
pub use metrics::HttpMetrics;
pub use server::{HttpConfig, HttpServer};
pub use sockets::NewestTls;
pub use status::{refuse_while_starting, serve_status};
pub use telnet::{TelnetConfig, TelnetServer};

/// What clients of other systems are told when they ask for the version.
const VERSION: &str = concat!("CnosDB ", env!("CARGO_PKG_VERSION"));
