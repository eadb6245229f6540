//! Items that only the worker and Klamm's own plug-ins need. They may change in any release.

pub use klamm_client::unstable::Backoff;

pub use crate::config::choice::{choice, chosen, given};
pub use crate::config::parse::items;
pub use crate::connector_events::{ConnectorEvents, Waiting};
pub use crate::converters::json::node::{Node as JsonNode, Text as JsonText};
pub use crate::converters::json::tokens::put_string as put_json_string;
pub use crate::data::map::MapModel;
pub use crate::data::schema_cache::SchemaCache;
pub use crate::plugins::roles::PluginRole;
pub use crate::plugins::sink::{SinkFactory, SinkTaskHandle};
pub use crate::plugins::source::{SourceFactory, SourceTaskHandle, StartedConnector};
pub use crate::plugins::{KAFKA_VERSION, PluginKind, definitions, versions};
pub use crate::record::RawRecord;
pub use crate::sink::context::{DeadLetterSink, Question, Wishes};
pub use crate::source::batch::unpack;
pub use crate::source::context::Boundary;
pub use crate::source::coverage::{ACCEPTED_GAPS, GAPS_PART, TopicIds, WrittenTopics};
pub use crate::source::gauges::SourceGauges;
pub use crate::source::headers::CommonHeaders;
pub use crate::source::sweep::{SweepOrder, SweepOutcome, SweepOutcomes, SweepStep};
pub use crate::source::verification::{
    CopyConnectors, CopyVerifier, ReadAllowance, TableDifference, TableVerdict, VerdictsFuture,
    Verification, VerificationRequest, VerifyFn,
};
pub use crate::wording::{FailedRecord, INVALID_VALUE, at_offset, failed_record, record_cannot_be};
