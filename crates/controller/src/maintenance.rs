//! A broker in maintenance keeps its replicas, and leads only where no other replica can.
//!
//! An election after a failure may still choose it, since any leader is better than none. The next step here then
//! moves that leader on.

use klamm_metadata::broker_modes::{MAINTENANCE, brokers_in};

use crate::health::Health;
use crate::partition_change::{Election, PartitionChange};
use crate::state::{Controller, Decision};

impl Controller {
    /// Moves leaders from brokers in maintenance to other in-sync replicas, as many as one step may. The response
    /// says whether there may be more.
    pub fn move_leaders_out_of_maintenance(&self) -> Decision<bool> {
        let resting = brokers_in(&self.image, MAINTENANCE);
        let led = resting.iter().flat_map(|broker| self.index.led(*broker));
        let elections = led.filter_map(|id| {
            let topic = self.image.topics.by_id(id.topic_id)?;
            let partition = topic.partition(id.partition)?;

            let is_successor = |broker| {
                !resting.contains(&broker)
                    && self.replica_health(partition, broker) != Health::Failed
                    && self.may_lead(partition, broker, self.is_active(broker))
            };
            // Without a successor the election would leave the partition with no leader.
            partition.isr.iter().find(|broker| is_successor(**broker))?;
            self.with_rules(topic, &is_successor, |rules| {
                let mut change = PartitionChange::of(partition, rules);
                change.election = Election::Online;
                change.record(id)
            })
        });

        self.at_most_one_step(elections)
    }
}
