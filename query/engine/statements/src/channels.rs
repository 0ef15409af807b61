//! LISTEN, UNLISTEN and NOTIFY.

use sql::statement::ChannelAction;
use values::error::Result;

use crate::output::Output;
use session::Session;

/// Listens on a channel, ceases to, or tells those who listen.
pub(crate) fn run(session: &Session, action: &ChannelAction) -> Result<Output> {
    let mailbox = &session.actor.mailbox;
    match action {
        ChannelAction::Listen(channel) => {
            mailbox.listen(channel)?;
            Ok(Output::Done("LISTEN"))
        }
        ChannelAction::Unlisten(channel) => {
            mailbox.unlisten(channel.as_deref());
            Ok(Output::Done("UNLISTEN"))
        }
        ChannelAction::Notify(channel, payload) => {
            mailbox.tell(channel, payload, session.is_in_block())?;
            Ok(Output::Done("NOTIFY"))
        }
    }
}
