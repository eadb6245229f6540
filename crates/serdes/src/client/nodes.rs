//! Chooses among a registry's nodes, so that one that is down or hangs costs little time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::timeout;

use super::Failure;
use crate::Error;

/// After this time without an answer, the next node is asked too.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The node that answered last. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Preference(Arc<AtomicUsize>);

impl Preference {
    /// Asks `count` nodes in turn, and returns the first answer that is not a node's own failure.
    ///
    /// With `may_overlap`, a silent node keeps its request while the next one is asked, since it may only be slow.
    pub(super) async fn first_answer<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        count: usize,
        may_overlap: bool,
        ask: impl Fn(usize) -> F,
    ) -> Result<T, Failure> {
        let first = self.0.load(Ordering::Relaxed);
        let mut turns = 0..count;
        let mut asked = FuturesUnordered::new();
        // This error is returned only if there is no node.
        let mut failure = Failure::Other(Error::Address);

        loop {
            if let Some(turn) = turns.next() {
                let node = (first + turn) % count;
                asked.push(ask(node).map(move |result| (node, result)));
            }
            let ended = if may_overlap && !turns.is_empty() {
                let Ok(ended) = timeout(SILENCE_MAX, asked.next()).await else {
                    continue;
                };
                ended
            } else {
                asked.next().await
            };
            match ended {
                // All nodes have failed.
                None => return Err(failure),
                Some((_, Err(error))) if is_nodes_fault(&error) => failure = error,
                Some((node, result)) => {
                    self.0.store(node, Ordering::Relaxed);
                    return result;
                }
            }
        }
    }
}

fn is_nodes_fault(failure: &Failure) -> bool {
    match failure {
        Failure::NotJson { .. } => true,
        Failure::Other(error) => {
            matches!(error, Error::Unreachable(_) | Error::Refused { code: 500..600 | 50000.., .. })
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// Returns the node that answered, and all that were asked. A node answers after its time, or fails at once.
    async fn ask(
        nodes: &Preference,
        may_overlap: bool,
        times: &[Option<Duration>],
    ) -> (Option<usize>, Vec<usize>) {
        let asked = RefCell::new(Vec::new());
        let answer = nodes.first_answer(times.len(), may_overlap, |node| {
            asked.borrow_mut().push(node);
            async move {
                tokio::time::sleep(times[node].ok_or(Error::Unreachable("down".to_owned()))?).await;
                Ok(node)
            }
        });
        (answer.await.ok(), asked.take())
    }

    #[tokio::test(start_paused = true)]
    async fn a_hanging_node_is_passed_and_not_asked_first_again() {
        let (hangs, slow, fast) = (
            Some(100 * SILENCE_MAX),
            Some(3 * SILENCE_MAX),
            Some(Duration::ZERO),
        );
        let nodes = Preference::default();
        assert_eq!(
            ask(&nodes, true, &[hangs, None, fast]).await,
            (Some(2), vec![0, 1, 2])
        );
        assert_eq!(
            ask(&nodes, true, &[hangs, None, fast]).await,
            (Some(2), vec![2])
        );
        assert_eq!(
            ask(&nodes, true, &[hangs, None, slow]).await,
            (Some(2), vec![2, 0, 1])
        );
        assert_eq!(
            ask(&nodes, false, &[fast, None, hangs]).await,
            (Some(2), vec![2])
        );
        assert_eq!(
            ask(&nodes, true, &[None, None, None]).await,
            (None, vec![2, 0, 1])
        );
    }
}
