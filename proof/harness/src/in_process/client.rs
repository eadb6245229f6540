//! A blocking connection that sends exactly the requests it is given, and never retries.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};

use klamm_protocol::messages::create_topics_request::CreatableTopic;
use klamm_protocol::messages::create_topics_response::CreatableTopicResult;
use klamm_protocol::messages::{ApiVersionsRequest, DeleteTopicsRequest};
use klamm_protocol::{Decode, ErrorCode, IntoStatic, Reader, Request, Writer, frame, header};

use super::requests;
use crate::waiting::PATIENCE;

const CORRELATION_ID: i32 = 7;

/// Opens a socket whose reads fail instead of hanging.
pub fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Returns a request with its size in front.
pub fn framed(request: &[u8]) -> Vec<u8> {
    [&(request.len() as u32).to_be_bytes()[..], request].concat()
}

/// Reads a frame, and returns it without its size.
pub fn read_frame(mut stream: impl Read) -> io::Result<Vec<u8>> {
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut frame = vec![0; u32::from_be_bytes(size) as usize];
    stream.read_exact(&mut frame)?;
    Ok(frame)
}

/// A connection to one listener.
pub struct Client {
    /// The socket, for tests that watch it close or stay silent.
    pub stream: TcpStream,
}

impl Client {
    /// Connects to a listener.
    pub fn connect(address: SocketAddr) -> io::Result<Self> {
        connect(address).map(|stream| Self { stream })
    }

    /// Tells the broker the name of a client library, and returns the connection.
    pub fn named(mut self, software: &str) -> Self {
        let hello = ApiVersionsRequest {
            client_software_name: software.into(),
            client_software_version: "1".into(),
            ..Default::default()
        };
        self.ask(&hello, 3);
        self
    }

    /// Sends a request and waits for its response.
    #[track_caller]
    pub fn ask<R: Request>(&mut self, request: &R, version: i16) -> R::Response<'static> {
        self.try_ask(request, version).expect("the node answers")
    }

    /// The same for a node that may close the connection.
    pub fn try_ask<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> io::Result<R::Response<'static>> {
        self.stream.write_all(&Self::encode(request, version))?;
        let response = read_frame(&mut self.stream)?;
        Ok(decode::<R>(&response, version))
    }

    /// Sends a request without waiting for its response.
    #[track_caller]
    pub fn send<R: Request>(&mut self, request: &R, version: i16) {
        let sent = self.stream.write_all(&Self::encode(request, version));
        sent.expect("the connection is open");
    }

    /// Waits for the response to the oldest request that was sent.
    #[track_caller]
    pub fn receive<R: Request>(&mut self, version: i16) -> R::Response<'static> {
        let response = read_frame(&mut self.stream).expect("the node answers");
        decode::<R>(&response, version)
    }

    /// Returns the bytes that are sent for a request.
    pub fn encode<R: Request>(request: &R, version: i16) -> Vec<u8> {
        let mut writer = Writer::new();
        frame::encode_request(&mut writer, request, version, CORRELATION_ID, None).unwrap();
        writer.into_bytes()
    }

    /// Asks for a topic to be created, and returns the result.
    pub fn create(&mut self, topic: CreatableTopic<'_>) -> CreatableTopicResult<'static> {
        self.ask(&requests::creation(topic), 7).topics.remove(0)
    }

    /// Asks for a topic to be deleted, and returns the result.
    pub fn delete(&mut self, topic: &str) -> ErrorCode {
        let request = DeleteTopicsRequest {
            topic_names: vec![topic.into()],
            timeout_ms: requests::TIMEOUT_MS,
            ..Default::default()
        };
        self.ask(&request, 5).responses[0].error_code
    }

    /// Sends a batch with `acks=all`, and returns its offset.
    pub fn produce(&mut self, topic: &str, partition: i32, batch: &[u8]) -> Result<i64, ErrorCode> {
        let response = self.ask(&requests::produce(topic, partition, batch), 9);
        let result = &response.responses[0].partition_responses[0];
        result.error_code.check().map(|()| result.base_offset)
    }
}

fn decode<R: Request>(response: &[u8], version: i16) -> R::Response<'static> {
    let mut reader = Reader::new(response);
    let correlation_id = header::decode_response(&mut reader, R::KEY, version).unwrap();
    assert_eq!(correlation_id, CORRELATION_ID);

    let response = R::Response::decode(&mut reader, version).unwrap();
    response.into_static()
}
