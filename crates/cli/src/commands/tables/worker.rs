//! The worker that a command's options name, as the procedures on tables reach it.

use klamm_iceberg::unstable::{Answer, ConnectApi};
use serde_json::Value;

use crate::commands::connect::Api;

impl ConnectApi for Api {
    fn request<'a>(
        &'a self,
        method: &'a str,
        path: &'a [&'a str],
        query: &'a str,
        body: Option<&'a Value>,
    ) -> Answer<'a> {
        Box::pin(async move { Ok(self.call(method, path, query, body).await?) })
    }
}
