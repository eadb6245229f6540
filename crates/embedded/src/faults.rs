//! Fault injection: errors, delays, lost acknowledgements, rebalances, new leaders and stopped nodes.
//!
//! ```
//! use klamm_embedded::faults::{ApiKey, ErrorCode, Fault};
//!
//! let (broker, faults) = klamm_embedded::Broker::start_with_faults(&[])?;
//! let refusal = Fault::error(ErrorCode::NOT_ENOUGH_REPLICAS).request(ApiKey::Produce);
//! let fault = faults.inject(refusal.topic("orders").times(2))?;
//! // The program under test runs here, and afterwards `fault.hits()` is 2.
//! assert_eq!(fault.hits(), 0);
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```

use std::sync::{Arc, Weak};

pub use klamm_faults::{ApiKey, Effect, Error, ErrorCode, Fault, Faults, Injected};

use crate::nodes::Nodes;
use crate::{Broker, Cluster};

impl Broker {
    /// Starts a broker as [`Broker::start_with`] does, with fault injection enabled.
    pub fn start_with_faults(settings: &[(&str, &str)]) -> Result<(Self, Faults), crate::Error> {
        let (cluster, faults) = Cluster::start_with_faults(1, settings)?;
        Ok((Self(cluster), faults))
    }
}

impl Cluster {
    /// Starts a cluster as [`Cluster::start_with`] does, with fault injection enabled.
    pub fn start_with_faults(
        count: usize,
        settings: &[(&str, &str)],
    ) -> Result<(Self, Faults), crate::Error> {
        let mut cluster = Self::prepare(count, settings)?;
        let faults = Faults::new(Box::new(OfCluster(Arc::downgrade(&cluster.nodes))));
        for node in cluster.nodes.lock().iter_mut() {
            let faults = faults.clone();
            node.when_serving = Some(Arc::new(move |server| faults.attach(server)));
        }

        cluster.start_nodes()?;
        Ok((cluster, faults))
    }
}

/// A weak reference, so that dropping the cluster stops its nodes even if a [`Faults`] outlives it.
struct OfCluster(Weak<Nodes>);

impl OfCluster {
    fn change(&self, change: impl FnOnce(&Nodes) -> Result<(), crate::Error>) -> Result<(), Error> {
        let dropped = || Error::Failed("the cluster was dropped".to_owned());
        let nodes = self.0.upgrade().ok_or_else(dropped)?;
        change(&nodes).map_err(|error| Error::Failed(error.to_string()))
    }
}

impl klamm_faults::Nodes for OfCluster {
    fn stop(&self, id: i32) -> Result<(), Error> {
        self.change(|nodes| nodes.stop(id))
    }

    fn start(&self, id: i32) -> Result<(), Error> {
        self.change(|nodes| nodes.start(id))
    }
}
