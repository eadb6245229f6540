//! Reads the documents of a collection as the server sends them, for `klamm database verify`.

use bson::{RawDocument, RawDocumentBuf, rawdoc};
use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, Settings};

use super::connection::Connection;
use super::server::Server;

/// A connection to the primary.
pub struct Documents(Connection);

impl Documents {
    /// Connects with the settings of a `mongodb-source`.
    pub async fn open(settings: &Settings) -> Result<Self, Error> {
        let server = Server::new(&Config::new(Server::config(), settings.clone())?)?;
        Ok(Self(server.connect().await?.connection))
    }

    /// Visits the documents that match a filter, in the order of their ids.
    pub async fn find(
        &mut self,
        database: &str,
        collection: &str,
        filter: RawDocumentBuf,
        visit: &mut dyn FnMut(&RawDocument) -> Result<(), Error>,
    ) -> Result<(), Error> {
        // In the order of an index that no update changes, each document comes once.
        let find = rawdoc! { "find": collection, "filter": filter, "sort": { "_id": 1 } };
        let mut next = Some(self.0.first(database, find).await?);
        while let Some(batch) = next {
            for document in batch.documents()? {
                visit(document)?;
            }
            next = self.0.next(batch, false).await?;
        }
        Ok(())
    }
}
