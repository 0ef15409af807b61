//! Time slices for long scans. Tokio lets a task take 128 batches in a row, whatever the operators
//! above do with each, and a short query would wait for all of them.

use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use tokio::task::yield_now;
use tokio::time::Instant;

/// How long a task works on the batches of a scan before other tasks have their turn.
const SLICE: Duration = Duration::from_micros(500);

/// Makes a stream yield to other tasks whenever its reader has been busy for a time slice.
pub fn in_slices<S: Stream + Unpin>(mut batches: S) -> impl Stream<Item = S::Item> + Unpin {
    let mut began: Option<Instant> = None;
    stream::poll_fn(move |context| {
        // Unlike a plain wake, `yield_now` also lets the tasks go first that connections spawn.
        if began.take_if(|began| began.elapsed() >= SLICE).is_some()
            && pin!(yield_now()).poll(context).is_pending()
        {
            return Poll::Pending;
        }
        began.get_or_insert_with(Instant::now);
        let next = batches.poll_next_unpin(context);
        began.take_if(|_| next.is_pending());
        next
    })
}
