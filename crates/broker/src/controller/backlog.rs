//! The work that waits while the active controller is occupied, in order of arrival.
//!
//! It holds at most one client request, so that the requests of nodes never wait behind many of them. A tick's
//! upkeep queues behind the heartbeats that arrived before it, so a slow controller fences no broker.

use std::collections::VecDeque;

use super::decision::Request;
use super::replica_request::ReplicaRequest;

/// Work for the driver.
pub(super) enum Task {
    Request(Request),
    /// The controller's periodic work.
    Upkeep {
        tick_ms: i64,
    },
}

#[derive(Default)]
pub(super) struct Backlog {
    tasks: VecDeque<Task>,
    has_client_request: bool,
    has_upkeep: bool,
}

impl Task {
    /// Whether it uses the controller, or moves the log end at which the running step will append.
    pub(super) fn needs_controller(&self) -> bool {
        match self {
            Self::Upkeep { .. }
            | Self::Request(Request::Decide(..) | Request::UpdateFeatures(..)) => true,
            Self::Request(Request::Replica(request)) => matches!(
                **request,
                ReplicaRequest::AddVoter(..)
                    | ReplicaRequest::RemoveVoter(..)
                    | ReplicaRequest::UpdateVoter(..)
            ),
            Self::Request(Request::DescribeQuorum(_) | Request::Resign(_) | Request::CheckLog) => {
                false
            }
        }
    }
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    pub(super) fn accepts_clients(&self) -> bool {
        !self.has_client_request
    }

    /// Queues a task. An upkeep is dropped if an earlier one is still queued.
    pub(super) fn push(&mut self, task: Task) {
        match &task {
            Task::Upkeep { .. } if self.has_upkeep => return,
            Task::Upkeep { .. } => self.has_upkeep = true,
            Task::Request(request) => self.has_client_request |= !request.is_urgent(),
        }
        self.tasks.push_back(task);
    }

    pub(super) fn pop(&mut self) -> Option<Task> {
        let task = self.tasks.pop_front()?;
        match &task {
            Task::Upkeep { .. } => self.has_upkeep = false,
            Task::Request(request) => self.has_client_request &= request.is_urgent(),
        }
        Some(task)
    }
}
