//! Reading MySQL and MariaDB, in one snapshot and in UTC.

pub(crate) mod catalog;
mod columns;

use futures::future::BoxFuture;
use model::sqlstate;
use mysql_async::prelude::Queryable;
use mysql_async::{ClientIdentity, Conn, DriverError, OptsBuilder, SslOpts, Value};
use values::error::{Error, Result};

use crate::endpoint::{Demand, Endpoint, LOGIN_TIMEOUT, MESSAGE_BYTES_MAX, SILENCE_MAX, within};
use crate::load::{Load, write_row};

/// MySQL reads only the first comment, and MariaDB only the second.
const SET_UP: [&str; 4] = [
    "SET NAMES utf8mb4",
    "SET time_zone = '+00:00', sql_mode = 'ANSI_QUOTES', net_write_timeout = 600, \
     sql_select_limit = 18446744073709551615 \
     /*!50708 , max_execution_time = 0 */ /*M!100101 , max_statement_time = 0 */",
    "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
    "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY",
];

/// mysql_async waives the name only if the error of rustls has this word. That error now has it
/// only as the name that was expected. The chain is verified before the name.
const WAIVED_NAME: &str = "NotValidForName";

pub(crate) struct Client(Conn);

impl Client {
    pub(crate) async fn connect(endpoint: &Endpoint) -> Result<Self> {
        let config = &endpoint.connection.config;
        let identity = config.cert_file.clone().zip(config.key_file.clone());
        let tls = SslOpts::default()
            .with_root_certs(config.ca_file.iter().map(|file| file.clone().into()).collect())
            .with_disable_built_in_roots(config.ca_file.is_some())
            .with_client_identity(
                identity.map(|(chain, key)| ClientIdentity::new(chain.into(), key.into())),
            );
        let options = OptsBuilder::default()
            .ip_or_hostname(&endpoint.address.host)
            .tcp_port(endpoint.address.port)
            // Otherwise the server could name a socket on this machine to connect to.
            .prefer_socket(false)
            .user(Some(&endpoint.user))
            .pass(endpoint.password.as_ref())
            .db_name(Some(&endpoint.database))
            .max_allowed_packet(Some(MESSAGE_BYTES_MAX))
            .init(SET_UP.to_vec());
        let open =
            |tls: Option<SslOpts>| within(LOGIN_TIMEOUT, Conn::new(options.clone().ssl_opts(tls)));
        let first = match endpoint.tls {
            Demand::Disable => None,
            Demand::Prefer => Some(tls.clone().with_danger_accept_invalid_certs(true)),
            Demand::Require => Some(tls.clone()),
        };
        let opened = match open(first).await? {
            // The server offers no TLS, or none that rustls can use.
            Err(
                mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer)
                | mysql_async::Error::Io(_),
            ) if endpoint.tls == Demand::Prefer => open(None).await?,
            Err(error)
                if !config.verifies_name() && error.to_string().contains("not valid for name") =>
            {
                let tls = tls.with_danger_skip_domain_validation(true);
                open(Some(tls.with_danger_tls_hostname_override(Some(WAIVED_NAME)))).await?
            }
            other => other,
        };
        opened.map(Self).map_err(server_error)
    }

    /// Returns rows of strings, with an empty one for NULL.
    async fn rows<const N: usize>(&mut self, query: &str) -> Result<Vec<[String; N]>> {
        let mut result = answer(self.0.query_iter(query)).await?;
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while let Some(row) = answer(Box::pin(result.next())).await? {
            let row: [String; N] = std::array::from_fn(|index| {
                String::from_utf8_lossy(value(&row, index).unwrap_or_default()).into_owned()
            });
            bytes += size_of_val(&row) + row.iter().map(String::len).sum::<usize>();
            if bytes > MESSAGE_BYTES_MAX {
                let message =
                    format!("the catalog of MySQL exceeds {} MiB", MESSAGE_BYTES_MAX >> 20);
                return Err(Error::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
            }
            rows.push(row);
        }
        Ok(rows)
    }

    pub(crate) async fn copy_out(&mut self, query: &str, load: &mut Load) -> Result<()> {
        let mut result = answer(self.0.query_iter(query)).await?;
        while let Some(row) = answer(Box::pin(result.next())).await? {
            write_row((0..row.len()).map(|index| value(&row, index)), &mut load.part);
            load.end_row().await?;
        }
        // A value whose hexadecimal form exceeds max_allowed_packet becomes NULL, with a warning.
        if result.warnings() > 0
            && let Some([_, _, warning]) = self.rows("SHOW WARNINGS LIMIT 1").await?.pop()
        {
            return Err(Error::new(
                sqlstate::DATA_EXCEPTION,
                format!("MySQL has changed a value: {warning}"),
            ));
        }
        Ok(())
    }
}

/// The text protocol has only strings and NULL.
fn value(row: &mysql_async::Row, index: usize) -> Option<&[u8]> {
    match row.as_ref(index)? {
        Value::Bytes(bytes) => Some(bytes),
        _ => None,
    }
}

async fn answer<T>(request: BoxFuture<'_, mysql_async::Result<T>>) -> Result<T> {
    within(SILENCE_MAX, request).await?.map_err(server_error)
}

fn server_error(error: mysql_async::Error) -> Error {
    let mysql_async::Error::Server(error) = error else {
        let message = format!("the connection to MySQL has failed: {error}");
        let error = Error::new(sqlstate::CONNECTION_FAILURE, message);
        let remedy = "the certificate must be of X.509 version 3, and signed by an authority of the \
                      connection's ca_file; with sslmode=verify-ca it need not name the host";
        return if error.message.contains("certificate") { error.hint(remedy) } else { error };
    };
    let code = match error.code {
        1045 => sqlstate::INVALID_PASSWORD,
        1044 | 1142 | 1143 => sqlstate::INSUFFICIENT_PRIVILEGE,
        _ => sqlstate::CONNECTION_FAILURE,
    };
    Error::new(code, format!("MySQL says: {}", error.message))
}
