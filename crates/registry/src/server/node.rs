//! Executes a request: reads from the node's state, changes through the leader.
//!
//! A change is acknowledged only if it was decided on the whole topic. The leader catches up, decides,
//! appends, reads its records back, and checks that no other writer's came between.
//!
//! The numbers of the refusals are Confluent's error codes: 50001 for the store, 50002 for a timeout, 50003 for
//! forwarding, and 50004 for an unknown leader.

use std::sync::Arc;
use std::time::Duration;

use klamm_http::requester::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, InvalidHeaderValue};
use klamm_http::requester::{self, NoAnswer, Options, Requester};
use klamm_net::tls::TlsConnector;
use serde_json::Value;
use tokio::sync::{Mutex, Semaphore, watch};
use tokio::time::{Instant, timeout};

use super::access::Access;
use super::topic::Topic;
use crate::api::{MEDIA_TYPE, Refusal, SCHEMA_NOT_FOUND};
use crate::limits::{ANSWER_BYTES_MAX, EVALUATIONS_MAX, RIGHTS_ROUNDS_MAX};
use crate::{Record, Registry, Request, Response};

/// Longer than the default session, so that a change outlasts the crash of a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);
const REPAIR_INTERVAL: Duration = Duration::from_secs(1);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) enum Leader {
    /// With the reason.
    Unknown(String),
    This {
        lease_end: Instant,
    },
    Other {
        url: String,
    },
}

/// Why the leader's answer to a request cannot be passed on.
#[derive(Debug, thiserror::Error)]
enum ForwardError {
    #[error("the method is unknown")]
    Method,
    #[error(transparent)]
    Url(#[from] url::ParseError),
    #[error(
        "the path has a segment that cannot be forwarded in a URL; send the request to the leader"
    )]
    Path,
    #[error(transparent)]
    ContentType(#[from] InvalidHeaderValue),
    #[error("{leader}: {source}")]
    NoAnswer { leader: String, source: NoAnswer },
    #[error("the response is not UTF-8")]
    NotText,
}

pub(super) struct Node {
    topic: Topic,
    leader: watch::Sender<Leader>,
    /// Held during a change. False if a record may still be in flight: after an election, and after
    /// a write that did not finish.
    is_settled: Mutex<bool>,
    evaluations: Arc<Semaphore>,
    forwarding: Requester,
}

impl Node {
    pub(super) fn new(topic: Topic, forwarding_tls: Option<&TlsConnector>) -> Self {
        let forwarding = Requester::new(&Options {
            tls: forwarding_tls,
            connect_timeout: ELECTION_TIMEOUT + WRITE_TIMEOUT,
            timeout: ELECTION_TIMEOUT + WRITE_TIMEOUT,
            answer_bytes_max: ANSWER_BYTES_MAX,
            obeys_proxies: false,
            keeps_connections: true,
        });
        Self {
            topic,
            leader: watch::Sender::new(Leader::Unknown(
                "the schema registry's first leader election has not completed".to_owned(),
            )),
            is_settled: Mutex::new(false),
            evaluations: Arc::new(Semaphore::new(EVALUATIONS_MAX)),
            forwarding,
        }
    }

    pub(super) fn follow(&self, leader: Leader) {
        self.leader.send_replace(leader);
    }

    /// Stops taking changes, and waits for the one in progress.
    pub(super) async fn step_down(&self, reason: String) {
        self.follow(Leader::Unknown(reason));
        *self.is_settled.lock().await = false;
    }

    /// Returns the response, and whether a change was tried.
    pub(super) async fn answer(
        &self,
        request: &Arc<Request>,
        access: &Access,
        is_forwarded: bool,
        authorization: Option<&HeaderValue>,
    ) -> Result<(Response, bool), Refusal> {
        // An evaluation writes nothing. For a change it only returns the records that would make it.
        let response = self
            .evaluate(self.topic.snapshot().registry, request, access)
            .await?;
        if !request.is_change() {
            if response.status != 404 {
                return Ok((response, false));
            }

            // A consumer may ask for an id that another node has only just given out.
            let caught_up = timeout(CATCH_UP_TIMEOUT, self.topic.catch_up()).await;
            if matches!(caught_up, Ok(Ok(()))) {
                let registry = self.topic.snapshot().registry;
                return Ok((self.evaluate(registry, request, access).await?, false));
            }

            // Consumers may skip a record whose schema does not exist, so a node that lags must not say that.
            if is_schema_not_found(&response) {
                let cause = "This node does not have the schema, and cannot read the latest schemas from its topic";
                return Err(Refusal::new(50002, format!("{cause}; check the brokers")));
            }
            return Ok((response, false));
        }

        // Producers register their schema at every start. Such a change without records needs no leader, and neither
        // does a missing right. The leader decides all else again, since this node's state may be behind.
        if response.status == 403 || (response.status == 200 && response.records.is_empty()) {
            return Ok((response, false));
        }
        let led = self
            .through_leader(request, access, is_forwarded, authorization)
            .await;
        Ok((led.unwrap_or_else(Response::from), true))
    }

    async fn through_leader(
        &self,
        request: &Arc<Request>,
        access: &Access,
        is_forwarded: bool,
        authorization: Option<&HeaderValue>,
    ) -> Result<Response, Refusal> {
        match self.elected().await {
            Leader::This { .. } => {
                let late = Refusal::new(
                    50002,
                    "The operation timed out, and may still take effect; check the brokers",
                );
                timeout(WRITE_TIMEOUT, self.change(request, access))
                    .await
                    .unwrap_or(Err(late))
            }
            Leader::Other { url } if !is_forwarded => self
                .forward(&url, request, authorization)
                .await
                .map_err(|cause| {
                    Refusal::new(
                        50003,
                        format!("Error while forwarding the request to the leader {url}: {cause}"),
                    )
                }),
            Leader::Other { .. } => Err(no_leader("the leader has just changed; try again")),
            Leader::Unknown(reason) => Err(no_leader(&reason)),
        }
    }

    async fn elected(&self) -> Leader {
        let mut leader = self.leader.subscribe();
        let _ = timeout(
            ELECTION_TIMEOUT,
            leader.wait_for(|leader| !matches!(leader, Leader::Unknown(_))),
        )
        .await;
        self.leader.borrow().clone()
    }

    /// Parsing and comparing large schemas takes a while, and must not delay heartbeats.
    async fn evaluate(
        &self,
        registry: Registry,
        request: &Arc<Request>,
        access: &Access,
    ) -> Result<Response, Refusal> {
        let mut rights = access.rights();
        let failed = || Refusal::new(500, "Internal Server Error");
        for _ in 0..RIGHTS_ROUNDS_MAX {
            let permit = self.evaluations.clone().acquire_owned().await;
            let registry = registry.clone();
            let request = request.clone();
            let evaluation = tokio::task::spawn_blocking(move || {
                let _permit = permit;
                (registry.handle_with(&request, &rights), rights)
            });
            let response;
            (response, rights) = evaluation.await.map_err(|_| failed())?;

            let missed = rights.take_missed();
            if missed.is_empty() {
                return Ok(response);
            }
            access.fetch(missed, &mut rights).await?;
        }
        Err(failed())
    }

    async fn change(&self, request: &Arc<Request>, access: &Access) -> Result<Response, Refusal> {
        let mut is_settled = self.is_settled.lock().await;
        // The flag stays false until the end, so a change that fails or is dropped leaves the node
        // unsettled.
        if !std::mem::take(&mut *is_settled) {
            self.topic.append(&[Record::noop()]).await?;
        }

        let before = self.topic.snapshot();
        let response = self.evaluate(before.registry, request, access).await?;
        if !self.leads() {
            return Err(no_leader("this node has just lost leadership; try again"));
        }

        self.topic.append(&response.records).await?;
        if self.topic.snapshot().changes != before.changes + response.records.len() {
            let advice =
                "try again, and check that all nodes have the same schema.registry.group.id";
            return Err(Refusal::new(
                50001,
                format!("Another node wrote to the topic at the same time; {advice}"),
            ));
        }
        *is_settled = true;
        Ok(response)
    }

    fn leads(&self) -> bool {
        matches!(*self.leader.borrow(), Leader::This { lease_end } if Instant::now() < lease_end)
    }

    /// Undoes the records that a deposed leader wrote too late. Never returns.
    pub(super) async fn keep_repairing(self: Arc<Self>) -> super::ServerError {
        let since_ms = std::time::UNIX_EPOCH
            .elapsed()
            .unwrap_or_default()
            .as_millis() as i64;
        loop {
            tokio::time::sleep(REPAIR_INTERVAL).await;
            let mut is_settled = self.is_settled.lock().await;
            let repairs = self.topic.snapshot().registry.store.repairs(since_ms);
            if self.leads() && !repairs.is_empty() {
                // An unsettled leader first catches up, and repairs in the next round.
                let records = if *is_settled {
                    repairs
                } else {
                    vec![Record::noop()]
                };
                *is_settled = matches!(
                    timeout(WRITE_TIMEOUT, self.topic.append(&records)).await,
                    Ok(Ok(()))
                );
            }
        }
    }

    /// Sends a change to the leader, which checks the caller's login again. `x-forward` keeps it from being passed on.
    async fn forward(
        &self,
        leader: &str,
        request: &Request,
        authorization: Option<&HeaderValue>,
    ) -> Result<Response, ForwardError> {
        let method = request.method.parse().map_err(|_| ForwardError::Method)?;

        // Parsing a URL removes the segments `.` and `..`, so the leader would get another path. The default context
        // `.` has a second spelling, and any other path that loses a segment is refused.
        let target = request.target.replacen("/contexts/./", "/contexts/:.:/", 1);
        let url = url::Url::parse(&format!("{leader}{target}"))?;
        let steps = |path: &str| {
            path.split('?')
                .next()
                .map(|path| path.split_terminator('/').count())
        };
        if steps(url.path()) != steps(&target) {
            return Err(ForwardError::Path);
        }

        let content_type =
            HeaderValue::try_from(request.content_type.as_deref().unwrap_or(MEDIA_TYPE));
        let mut forwarded = requester::Request::new(method, url);
        forwarded.body = request.body.clone();
        forwarded
            .headers
            .insert("x-forward", HeaderValue::from_static("true"));
        forwarded.headers.insert(CONTENT_TYPE, content_type?);
        if let Some(authorization) = authorization {
            forwarded
                .headers
                .insert(AUTHORIZATION, authorization.clone());
        }

        let answer =
            self.forwarding
                .send(forwarded)
                .await
                .map_err(|source| ForwardError::NoAnswer {
                    leader: leader.to_owned(),
                    source,
                })?;

        let status = answer.status.as_u16();
        let body = String::from_utf8(answer.body).map_err(|_| ForwardError::NotText)?;
        let json: Value = serde_json::from_str(&body).unwrap_or_default();
        // Confluent's registry appends the code to the message of a forwarded error.
        if let (Some(code), Some(message)) = (json["error_code"].as_u64(), json["message"].as_str())
        {
            return Ok(Response {
                status,
                ..Refusal::new(code as u32, format!("{message}; error code: {code}")).into()
            });
        }

        // The client's next read of this node sees its change, unless the brokers are too slow to say.
        let _ = timeout(CATCH_UP_TIMEOUT, self.topic.catch_up()).await;
        Ok(Response {
            status,
            content_type: (!body.is_empty()).then_some(MEDIA_TYPE),
            body,
            records: Vec::new(),
        })
    }
}

fn is_schema_not_found(response: &Response) -> bool {
    serde_json::from_str::<Value>(&response.body)
        .is_ok_and(|body| body["error_code"] == SCHEMA_NOT_FOUND)
}

fn no_leader(reason: &str) -> Refusal {
    Refusal::new(50004, format!("Leader not known: {reason}"))
}
