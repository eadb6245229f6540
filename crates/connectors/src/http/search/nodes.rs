//! The nodes of a search cluster. A request goes to the node that answered last, or else to the next one.

use klamm_connect_api::Error;
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;

use crate::http::endpoint::Endpoint;
use crate::limits::DOCUMENTS_BYTES_MAX;

pub(super) struct Nodes {
    endpoints: Vec<Endpoint>,
    next: usize,
}

impl Nodes {
    pub(super) fn new(endpoints: Vec<Endpoint>) -> Self {
        Self { endpoints, next: 0 }
    }

    /// Returns the status, with the body or the error that it stands for. A refusal of a whole request blames
    /// its records only if they are too large.
    pub(super) async fn ask(
        &mut self,
        method: Method,
        path: &str,
        body: String,
    ) -> Result<(u16, Result<Vec<u8>, Error>), Error> {
        let asked = self.next;
        let endpoint = &self.endpoints[self.next];
        // A timeout may drop this future. So the next node is chosen now, and an answer below 500 takes that back.
        self.next = (asked + 1) % self.endpoints.len();

        let request = endpoint.request(
            method,
            &format!("{}/{path}", endpoint.url.trim_end_matches('/')),
        );
        let content_type = if path.starts_with("_bulk") {
            "application/x-ndjson"
        } else {
            "application/json"
        };
        let request = if body.is_empty() {
            request
        } else {
            request.header(CONTENT_TYPE, content_type).body(body)
        };

        let (status, answer) = endpoint.exchange(request, DOCUMENTS_BYTES_MAX).await?;
        if status < 500 {
            self.next = asked;
        }

        // A data error would have records reported as bad. Only a request that is too large (413) remains one.
        let blame = |error: Error| {
            if error.is_data() && status != 413 {
                Error::new(error.message()).retry_after(error.wait())
            } else {
                error
            }
        };
        Ok((status, answer.map_err(blame)))
    }
}
