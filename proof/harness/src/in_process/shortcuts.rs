//! The questions that tests put to a node or a cluster most often, each on a connection of its own.

use klamm_protocol::messages::{DescribeClusterRequest, MetadataRequest, MetadataResponse};
use klamm_protocol::{ErrorCode, Request};

use super::client::Client;
use super::cluster::Cluster;
use super::node::{CONTROLLER, Node, PLAINTEXT};
use super::requests::{self, Resource};

impl Node {
    /// Connects as a client does.
    #[track_caller]
    pub fn client(&self) -> Client {
        Client::connect(self.address(PLAINTEXT)).expect("the node listens")
    }

    /// Sends a request and waits for its response.
    #[track_caller]
    pub fn ask<R: Request>(&self, request: &R, version: i16) -> R::Response<'static> {
        self.client().ask(request, version)
    }

    /// Creates a topic with one partition and one replica.
    #[track_caller]
    pub fn create_topic(&self, name: &str, settings: &[(&str, &str)]) {
        let created = self.client().create(requests::topic(name, 1, 1, settings));
        assert_eq!(created.error_code, ErrorCode::NONE);
    }

    /// Deletes a topic.
    #[track_caller]
    pub fn delete_topic(&self, name: &str) {
        assert_eq!(self.client().delete(name), ErrorCode::NONE);
    }

    /// Writes a record to partition 0, and returns its offset.
    pub fn produce(&self, topic: &str, value: &str) -> Result<i64, ErrorCode> {
        self.client()
            .produce(topic, 0, &requests::batch(0, &[value]))
    }
}

impl Cluster {
    /// Connects to a broker as a client does.
    #[track_caller]
    pub fn client(&self, id: i32) -> Client {
        self.connect(id, PLAINTEXT)
    }

    #[track_caller]
    fn connect(&self, id: i32, listener: &str) -> Client {
        let address = self.address(id, listener).expect("the node has listened");
        Client::connect(address).expect("the node listens")
    }

    /// Asks a broker as a client does.
    #[track_caller]
    pub fn ask<R: Request>(&self, id: i32, request: &R, version: i16) -> R::Response<'static> {
        self.client(id).ask(request, version)
    }

    /// Asks a controller on its own listener.
    #[track_caller]
    pub fn ask_controller<R: Request>(
        &self,
        id: i32,
        request: &R,
        version: i16,
    ) -> R::Response<'static> {
        self.connect(id, CONTROLLER).ask(request, version)
    }

    /// Asks a broker to create a topic of one partition.
    pub fn create_topic(&self, by: i32, name: &str, replicas: i16) -> ErrorCode {
        let topic = requests::topic(name, 1, replicas, &[]);
        self.client(by).create(topic).error_code
    }

    /// Asks a broker to set a setting, or to delete it without a value.
    pub fn set(
        &self,
        by: i32,
        resource: Resource<'_>,
        name: &str,
        value: Option<&str>,
    ) -> ErrorCode {
        let request = requests::change(resource, name, value);
        self.ask(by, &request, 1).responses[0].error_code
    }

    /// Returns a broker's metadata of all topics.
    pub fn metadata(&self, id: i32) -> MetadataResponse<'static> {
        let request = MetadataRequest {
            topics: None,
            ..Default::default()
        };
        self.ask(id, &request, 12)
    }

    /// Returns the sorted ids of the brokers that a broker calls alive.
    pub fn alive(&self, id: i32) -> Vec<i32> {
        let brokers = self.metadata(id).brokers;
        let mut ids: Vec<_> = brokers.iter().map(|broker| broker.node_id).collect();
        ids.sort_unstable();
        ids
    }

    /// Returns the active controller as a controller knows it, or −1 if it knows none.
    pub fn active_controller(&self, asked: i32) -> i32 {
        let request = DescribeClusterRequest {
            endpoint_type: 2,
            ..Default::default()
        };
        self.ask_controller(asked, &request, 2).controller_id
    }
}
