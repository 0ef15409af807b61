//! `COPY … FROM STDIN WITH (file 'NAME')`: an upload over PostgreSQL's protocol.
//!
//! A COPY returns no rows, so the table that the option `propose` asks for comes as a notice of JSON.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use intake::options::switch;
use session::Session;
use session::state::notice::Notice;
use session::state::table_locks::StatementLocks;
use session::write::copy::{CopyIn, Destination, FileReceiver};
use sql::statement::{CopyInto, CopyOption, Statement};
use values::error::{Error, Result};

use crate::output::Output;
use crate::upload::Upload;
use crate::{audit, copy_into};

struct WireUpload {
    upload: Upload,
    /// `None` if only a table is proposed.
    load: Option<CopyInto>,
}

/// Begins to take a file for a table.
pub(crate) fn begin(
    session: &Arc<Session>,
    table: Vec<String>,
    columns: Vec<String>,
    given: &[(String, CopyOption)],
) -> Result<Output> {
    let (mut file, mut is_proposal, mut options) = (String::new(), false, Vec::new());
    for (name, value) in given {
        let value = match value {
            CopyOption::Given => "true".to_owned(),
            CopyOption::Value(text) => text.clone(),
            _ => return Err(Error::syntax(format!("{name} requires a single value"))),
        };
        match name.as_str() {
            "file" => file = value,
            "propose" => is_proposal = switch(name, &value)?,
            _ => options.push((name.clone(), value)),
        }
    }
    let upload = Upload::for_table(session, &file, options, &table, is_proposal)?;
    let load = (!is_proposal).then(|| upload.statement(table, columns));
    let receiver = Box::new(WireUpload { upload, load });
    // The table is locked once the file is there.
    let copy = CopyIn(Destination::File(receiver, None), StatementLocks::default());
    Ok(Output::CopyIn(Box::new(copy)))
}

impl WireUpload {
    async fn read(&self) -> Result<u64> {
        let session = &self.upload.session;
        let Some(copy) = &self.load else {
            session.notice(Notice::plain(self.upload.design().await?.to_json().to_string()));
            return Ok(0);
        };
        let outcome =
            copy_into::copy_from(session, copy, Some(self.upload.location()?)).boxed().await;
        audit::audit(session, &Statement::CopyInto(Box::new(copy.clone())), &outcome);
        match outcome? {
            Output::Affected(_, count) => Ok(count),
            _ => Err(Error::internal("a load returned no count")),
        }
    }
}

impl FileReceiver for WireUpload {
    fn push<'a>(&'a self, bytes: &'a [u8]) -> BoxFuture<'a, Result<()>> {
        self.upload.write(Bytes::copy_from_slice(bytes))
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<u64>> {
        Box::pin(async move { self.read().await.map_err(|error| self.upload.named_in(error)) })
    }
}
