//! Streams groups: the instances of one Kafka Streams application, to which the coordinator assigns tasks
//! (KIP-1071).
//!
//! The first member brings the application's topology. Its topics decide how many tasks there are (`topics`).
//! Missing internal topics are created. Epochs, drafts and deadlines work as in consumer groups: a member
//! gives up what it has to, takes over what is free, and has then reached the assignment's epoch.
//!
//! A task's state lies on the disk of the process that runs it. So a task runs once in the group, and a
//! process has it once, to run it or to keep a copy.
//!
//! Klamm's own library asks for more with client `tags`: a `restart` without waiting, the `rollout` of a
//! topology that adds topics, and `moves` of tasks only after a warm-up.

mod current;
mod describe;
mod draft;
mod endpoints;
mod error;
mod group;
mod heartbeat;
mod invariants;
mod leave;
mod member;
mod moves;
mod offsets;
mod record;
mod request;
mod restart;
mod rollout;
mod state;
mod status;
mod tags;
mod target;
mod terms;
mod topics;
mod topology;

pub(crate) use error::Refusal;
pub(crate) use group::StreamsGroup;
pub(crate) use heartbeat::HeartbeatOutcome;
pub(crate) use member::Tasks;
pub(crate) use offsets::CommitPermission;
pub(crate) use record::group_id;
pub(crate) use request::validate as validate_heartbeat;
pub(crate) use target::AssignorInput;
pub(crate) use terms::EffectiveSettings;
