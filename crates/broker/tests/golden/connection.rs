//! A connection of a flow: requests go out as they come, answers are read when the flow expects them.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};

use klamm_harness::in_process::{connect, read_frame};
use klamm_protocol::{ApiKey, Reader, Writer, frame, header};
use serde_json::Value;

use crate::golden::layout::Layouts;

/// A request whose answer has not been read.
struct InFlightRequest {
    api: String,
    version: i16,
    correlation_id: i32,
}

pub(crate) struct Connection<'a> {
    layouts: &'a Layouts,
    stream: TcpStream,
    client_id: String,
    sent: i32,
    unanswered: VecDeque<InFlightRequest>,
}

impl<'a> Connection<'a> {
    pub(crate) fn open(address: SocketAddr, name: &str, layouts: &'a Layouts) -> Self {
        Self {
            layouts,
            stream: connect(address).unwrap(),
            client_id: format!("flow-{name}"),
            sent: 0,
            unanswered: VecDeque::new(),
        }
    }

    pub(crate) fn send(&mut self, api: &str, version: i16, body: &Value) {
        self.sent += 1;
        let layout = self.layouts.request(api);
        let key = ApiKey::from_i16(layout.api_key()).unwrap();
        let mut writer = Writer::new();
        let written = frame::encode(&mut writer, |writer| {
            header::encode_request(writer, key, version, self.sent, Some(&self.client_id))?;
            layout.encode(writer, version, body);
            Ok(())
        });
        written.unwrap();
        self.stream.write_all(writer.as_bytes()).unwrap();
        self.unanswered.push_back(InFlightRequest {
            api: api.to_owned(),
            version,
            correlation_id: self.sent,
        });
    }

    /// The next answer with every field, and its API. `None` if the broker closed the connection.
    pub(crate) fn receive(&mut self) -> Option<(String, Value)> {
        let request = self
            .unanswered
            .pop_front()
            .expect("a request without an answer");
        let response = match read_frame(&mut self.stream) {
            Ok(response) => response,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                panic!("{} is not answered", request.api)
            }
            Err(_) => return None,
        };
        let layout = self.layouts.response(&request.api);
        let mut reader = Reader::new(&response);
        let key = ApiKey::from_i16(layout.api_key()).unwrap();
        let correlation_id = header::decode_response(&mut reader, key, request.version).unwrap();
        assert_eq!(correlation_id, request.correlation_id, "{}", request.api);
        let body = layout.decode(&mut reader, request.version);
        Some((request.api, body))
    }

    pub(crate) fn call(&mut self, api: &str, version: i16, body: &Value) -> Value {
        self.send(api, version, body);
        self.receive().expect("an open connection").1
    }
}
