//! Requests that only the active controller carries out.
//!
//! A client may send them to any broker: one whose controller is active here carries them out, any other
//! hands them on in an Envelope (KIP-590) and passes the answer's bytes back as they are. If the controller
//! is no longer active, its successor is asked, until the request times out. On a controller's listener there
//! is no second attempt: the answer says that this is not the controller.

use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::EnvelopeRequest;
use klamm_protocol::{
    ApiKey, Decode, ErrorCode, IntoStatic, Reader, Request, Writer, frame, header,
};
use tokio::time::Instant;

use crate::broker::Broker;
use crate::controller::ActiveController;
use crate::handlers::{dispatch, served};
use crate::requests::{RequestContext, throttle_time};
use crate::response::{Outcome, RequestError, Response};
use crate::security::forwarded;
use crate::security::peer::{ListenerRole, Peer};

/// A request on its way to the active controller.
struct ForwardedRequest {
    broker: Arc<Broker>,
    peer: Arc<Peer>,
    frame: Vec<u8>,
    received_at: Instant,
}

/// The answer to a request that only the active controller carries out, once it is there.
pub(crate) type ResponseFuture = Pin<Box<dyn Future<Output = Result<Response, RequestError>>>>;

/// Has the active controller carry out a request that came over this connection.
pub(crate) fn forward(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: &[u8],
    received_at: Instant,
) -> ResponseFuture {
    let broker = broker.clone();
    let peer = peer.clone();
    let frame = frame.to_vec();
    let forwarded = ForwardedRequest {
        broker,
        peer,
        frame,
        received_at,
    };

    Box::pin(async move {
        let mut response = match forwarded.peer.role {
            ListenerRole::Broker => forwarded.carry_out_anywhere().await,
            ListenerRole::Controller => match forwarded.carry_out_here().await {
                Err(RequestError::NotController) => forwarded.refuse(ErrorCode::NOT_CONTROLLER),
                answered => answered,
            },
        }?;
        // The controller applies the mutation quota, but the client's connection is here. So this node reads the
        // response's throttle time, and mutes the connection for that long.
        let (_, version) = forwarded.api()?;
        let wait_ms_min = 0;
        let wait_ms = throttle_time::raise(&mut response, version, wait_ms_min);
        forwarded.peer.mute(wait_ms.unwrap_or(0).into());
        Ok(response)
    })
}

/// Has the active controller carry out a request that this node has made of a client's.
pub(crate) fn forward_request<R: Request>(
    context: &RequestContext<'_>,
    request: &R,
) -> Result<impl Future<Output = Result<R::Response<'static>, RequestError>> + use<R>, RequestError>
{
    let api = R::KEY;
    let version = context.version;
    let mut writer = Writer::new();
    frame::encode_request(&mut writer, request, version, 0, Some(context.client_id))
        .map_err(|error| RequestError::Answer { api, error })?;
    let bytes = writer.into_bytes();

    let answer = forward(
        context.broker,
        context.peer,
        &bytes[frame::PREFIX_LEN..],
        context.received_at(),
    );

    Ok(async move {
        let response = answer.await?;
        let mut reader = Reader::new(&response.bytes[frame::PREFIX_LEN..]);
        let decoded = header::decode_response(&mut reader, api, version)
            .and_then(|_| R::Response::decode(&mut reader, version));
        Ok(decoded
            .map_err(|error| RequestError::Body { api, error })?
            .into_static())
    })
}

/// Carries out here what another node hands on; only what is served by the active controller.
pub(crate) fn carry_out(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: &[u8],
    received_at: Instant,
) -> ResponseFuture {
    let broker = broker.clone();
    let peer = peer.clone();
    let frame = frame.to_vec();
    Box::pin(async move {
        let (api, _) =
            header::decode_request(&mut Reader::new(&frame)).map_err(RequestError::Header)?;
        if !served::is_by_controller(api) {
            return Err(RequestError::NotServed(api));
        }
        ForwardedRequest {
            broker,
            peer,
            frame,
            received_at,
        }
        .carry_out_here()
        .await
    })
}

/// Whether an answer says that the node which gave it is not the active controller.
pub(crate) fn is_refused(response: &Response) -> bool {
    let refusal = match response.api {
        ApiKey::DescribeQuorum | ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter => {
            ErrorCode::NOT_LEADER_OR_FOLLOWER
        }
        _ => ErrorCode::NOT_CONTROLLER,
    };
    response.error_codes.contains(&refusal)
}

impl ForwardedRequest {
    /// Asks whichever controller is active, until one answers or the request's time is up.
    async fn carry_out_anywhere(&self) -> Result<Response, RequestError> {
        if self.broker.is_cut_off() {
            return self.refuse(ErrorCode::NOT_CONTROLLER);
        }

        let patience_ms = self.broker.config().request_timeout_ms.max(1) as u64;
        let deadline = self.received_at + Duration::from_millis(patience_ms);
        let attempt = |controller: ActiveController| async move {
            if controller.is_here {
                self.try_here().await.transpose()
            } else {
                self.try_there(&controller, deadline).await.transpose()
            }
        };
        let answer = self
            .broker
            .controller_client()
            .until_controller_answers(deadline, attempt)
            .await;
        answer.unwrap_or_else(|| self.refuse(ErrorCode::REQUEST_TIMED_OUT))
    }

    async fn try_here(&self) -> Result<Option<Response>, RequestError> {
        match self.carry_out_here().await {
            Ok(response) => Ok(Some(response).filter(|response| !is_refused(response))),
            Err(RequestError::NotController) => Ok(None),
            Err(fault) => Err(fault),
        }
    }

    async fn carry_out_here(&self) -> Result<Response, RequestError> {
        match dispatch::run(&self.broker, &self.peer, &self.frame, self.received_at)? {
            Outcome::Respond(response) | Outcome::Last(response) => Ok(response),
            Outcome::Later(later) | Outcome::BlocksConnection(later) => later.await,
            Outcome::Silent => Err(RequestError::NotController),
        }
    }

    /// Hands the request on. Returns `None` if the controller that was asked is not active, or
    /// cannot be reached.
    async fn try_there(
        &self,
        controller: &ActiveController,
        deadline: Instant,
    ) -> Result<Option<Response>, RequestError> {
        let envelope = self.envelope()?;
        let left = deadline.saturating_duration_since(Instant::now());
        let called = self
            .broker
            .controller_client()
            .controllers()
            .call(&controller.host, controller.port, &envelope, left)
            .await;
        let answer = match called {
            Ok(answer) => answer,
            Err(error) => {
                tracing::debug!("cannot forward a request to the controller: {error}");
                return Ok(None);
            }
        };

        match answer.error_code {
            ErrorCode::NONE => self
                .frame_of(answer.response_data.as_deref().unwrap_or_default())
                .map(Some),
            ErrorCode::NOT_CONTROLLER => Ok(None),
            ErrorCode::UNSUPPORTED_VERSION => {
                let (api, version) = self.api()?;
                Err(RequestError::UnsupportedVersion { api, version })
            }
            // The error is about this node's envelope, and would say nothing true about the client's request.
            error_code => {
                tracing::warn!(
                    "controller {} rejected a forwarded request: {error_code}",
                    controller.node_id
                );
                self.refuse(ErrorCode::UNKNOWN_SERVER_ERROR).map(Some)
            }
        }
    }

    fn envelope(&self) -> Result<EnvelopeRequest<'_>, RequestError> {
        let (api, _) = self.api()?;
        let client = match self.broker.security().forwarded_address(&self.peer, api) {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        };
        Ok(EnvelopeRequest {
            request_data: (&*self.frame).into(),
            request_principal: Some(principal(&self.peer)?.into()),
            client_host_address: client.into(),
        })
    }

    /// Makes a frame of the controller's response. It has header and body as this node would write
    /// them, and lacks only the length.
    fn frame_of(&self, response: &[u8]) -> Result<Response, RequestError> {
        let (api, _) = self.api()?;
        let size = i32::try_from(response.len()).unwrap_or(i32::MAX);
        let bytes = [&size.to_be_bytes(), response].concat();
        Ok(Response {
            bytes,
            slices: Vec::new(),
            api,
            received_at: self.received_at,
            error_codes: Vec::new(),
        })
    }

    fn refuse(&self, error_code: ErrorCode) -> Result<Response, RequestError> {
        match dispatch::refuse(
            &self.broker,
            &self.peer,
            &self.frame,
            self.received_at,
            error_code,
        )? {
            Outcome::Respond(response) => Ok(response),
            _ => Err(RequestError::NotController),
        }
    }

    fn api(&self) -> Result<(ApiKey, i16), RequestError> {
        let (api, header) =
            header::decode_request(&mut Reader::new(&self.frame)).map_err(RequestError::Header)?;
        Ok((api, header.request_api_version))
    }
}

/// Encodes the client that asks.
fn principal(peer: &Peer) -> Result<Vec<u8>, RequestError> {
    forwarded::encode(&peer.session.client()).map_err(|error| RequestError::Answer {
        api: ApiKey::Envelope,
        error,
    })
}
