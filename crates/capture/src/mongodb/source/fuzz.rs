//! The entry point for the fuzz target of replies. No input may make it panic.

use bson::{RawBson, RawDocument};
use klamm_connect_api::data::Schema;

use crate::mongodb::connection::{documents, read_reply};
use crate::mongodb::failure::Failure;
use crate::mongodb::{extended_json, from_bson};
use crate::parsers::Parsers;

impl Parsers {
    /// Reads the reply to the request with the id 1, and converts the documents of its cursor in both ways that the
    /// source has. Returns whether it is a reply.
    pub async fn read_mongodb_reply(mut bytes: &[u8]) -> bool {
        let Ok(reply) = read_reply(&mut bytes, 1).await else {
            return false;
        };
        if Failure::of_reply(&reply).is_some() {
            return true;
        }

        let Ok(cursor) = reply.get_document("cursor") else {
            return false;
        };
        let Ok(batch) = documents(cursor, "firstBatch") else {
            return false;
        };

        let mut last: Option<Schema> = None;
        for document in batch {
            check_text(document);
            if let Ok(converted) =
                from_bson::document(document, &Schema::structure(), last.as_ref())
            {
                last = Some(converted.schema().clone());
            }
        }
        true
    }
}

/// A text that the source writes and the sink reads must stand for the same document.
fn check_text(document: &RawDocument) {
    let Ok(text) = extended_json::write(document.into()) else {
        return;
    };
    let Ok(read) = extended_json::read(&text) else {
        return;
    };
    let Ok(read) = RawBson::try_from(read) else {
        return;
    };
    assert_eq!(
        extended_json::write(read.as_raw_bson_ref()).ok().as_ref(),
        Some(&text)
    );
}
