//! Connects to running nodes as another node would.

use std::time::Duration;

use futures_util::future::join_all;
use klamm_net::peer::{Link, LinkSecurity, PeerConnection, PeerError};
use klamm_net::{BufferPool, SecuritySettings, TcpNetwork};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::DescribeQuorumRequest;
use klamm_protocol::messages::describe_quorum_request::{PartitionData, TopicData};

use super::plan::{Machine, Plan, Port};
use crate::runtime::block_on;
use crate::terminal::failure::{Context, Failure};

const TIMEOUT: Duration = Duration::from_secs(5);
/// A node notices new certificate files within two seconds.
const RELOAD_DELAY: Duration = Duration::from_secs(3);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

pub(super) struct Probe<'p> {
    plan: &'p Plan,
    security: LinkSecurity,
}

impl<'p> Probe<'p> {
    pub(super) fn new(plan: &'p Plan, key_store: &str, trust_store: &str) -> Result<Self, Failure> {
        let mut settings = SecuritySettings::default();
        settings.set("security.protocol", "SSL");
        settings.set("ssl.keystore.key", key_store);
        settings.set("ssl.keystore.certificate.chain", key_store);
        settings.set("ssl.truststore.certificates", trust_store);
        let security = klamm_login::link_security(&settings);
        let security = security.context(|| "cannot use the node certificates".to_owned())?;
        Ok(Self { plan, security })
    }

    /// Returns an error for each node that is down, rejects the key store, or is rejected by the trust store.
    pub(super) fn connection_errors(&self) -> Result<Vec<PeerError>, Failure> {
        let error_of = async |machine: &Machine| {
            let port = if machine.is_broker() {
                Port::Internal
            } else {
                Port::Controller
            };
            self.dial(machine, port).await.err()?;
            tokio::time::sleep(RELOAD_DELAY).await;
            self.dial(machine, port).await.err()
        };

        let mut errors = Vec::new();
        block_on(async {
            let nodes = self
                .plan
                .machines
                .iter()
                .filter(|machine| machine.node.is_some());
            errors.extend(join_all(nodes.map(&error_of)).await.into_iter().flatten());
            Ok(())
        })?;
        Ok(errors)
    }

    /// Whether a controller leads the quorum, which shows that the cluster exists.
    pub(super) fn has_leader(&self) -> Result<bool, Failure> {
        let topic = TopicData {
            topic_name: "__cluster_metadata".into(),
            partitions: vec![PartitionData { partition_index: 0 }],
        };
        let request = DescribeQuorumRequest {
            topics: vec![topic],
        };
        let leads = async |machine: &Machine| {
            let link = self.dial(machine, Port::Controller).await.ok()?;
            let buffers = BufferPool::new(RESPONSE_BYTES_MAX);
            let mut connection = PeerConnection::resume(link, buffers, RESPONSE_BYTES_MAX);
            let response = connection.call(&request, TIMEOUT).await.ok()?;
            Some(response.topics.first()?.partitions.first()?.error_code == ErrorCode::NONE)
        };

        let mut has_leader = false;
        block_on(async {
            let controllers = self.plan.controllers();
            has_leader = join_all(controllers.map(&leads))
                .await
                .contains(&Some(true));
            Ok(())
        })?;
        Ok(has_leader)
    }

    async fn dial(&self, machine: &Machine, port: Port) -> Result<Link, PeerError> {
        let host = &machine.host;
        let port = self.plan.port(port);
        Link::dial(&TcpNetwork, host, port, "klamm", &self.security, TIMEOUT).await
    }
}
