//! Which responses a driver may pass to the quorum.

use std::collections::BTreeMap;

/// The requests whose responses still count. The quorum awaits one response from each node, and forgets its requests
/// when its role changes. It would take a late response to a Vote for that of the Fetch which it has sent since.
#[derive(Debug, Default)]
pub struct LatestRequests {
    sent: u64,
    by_node: BTreeMap<i32, u64>,
    /// A response to an older Fetch, also from another node, describes a log that may have changed since.
    fetch: u64,
}

/// Identifies a request that was added to [`LatestRequests`].
#[derive(Clone, Copy, Debug)]
pub struct SentRequest {
    number: u64,
    is_fetch: bool,
}

impl LatestRequests {
    /// Records a request to node `to`, which supersedes the earlier ones.
    pub fn add(&mut self, to: i32, is_fetch: bool) -> SentRequest {
        self.sent += 1;
        self.by_node.insert(to, self.sent);
        if is_fetch {
            self.fetch = self.sent;
        }
        SentRequest {
            number: self.sent,
            is_fetch,
        }
    }

    /// Whether the response to this request, or its failure, still counts.
    pub fn contains(&self, to: i32, request: SentRequest) -> bool {
        self.by_node.get(&to) == Some(&request.number)
            && (!request.is_fetch || request.number == self.fetch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_request_to_a_node_and_the_latest_fetch_count() {
        let mut latest = LatestRequests::default();
        let requests = [(1, false), (2, false), (3, true), (1, true)];
        let sent = requests.map(|(to, is_fetch)| (to, latest.add(to, is_fetch)));
        assert_eq!(
            sent.map(|(to, request)| latest.contains(to, request)),
            [false, true, false, true]
        );
    }
}
