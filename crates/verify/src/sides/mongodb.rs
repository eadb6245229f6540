//! MongoDB as a source. A collection has the two columns that its copies have: `id` and `document`.

use bson::{Bson, Document, RawDocument, RawDocumentBuf, doc};
use klamm_capture::unstable::Documents;
use klamm_connect_api::config::Settings;
use klamm_connect_api::{Context, Error};
use tokio::runtime::Handle;

use super::{Column, Layout, Login, Projection, RowVisitor, TableName, Tables};
use crate::values::{Kind, Value, document, from_hex, to_hex};

const ID: usize = 0;

struct MongoDb {
    settings: Settings,
    runtime: Handle,
    /// `None` after a failure, which may have left a reply unread.
    documents: Option<Documents>,
}

pub(super) fn open(settings: &Settings, login: &Login) -> Result<Box<dyn Tables>, Error> {
    let mut settings = settings.clone();
    if let Some(url) = &login.url {
        settings.insert("mongodb.connection.string".to_owned(), url.clone());
        settings.retain(|name, _| name != "mongodb.user" && name != "mongodb.password");
    }
    if let Some(password) = &login.password {
        settings.insert("mongodb.password".to_owned(), password.clone());
    }

    let runtime = Handle::current();
    let documents = Some(runtime.block_on(Documents::open(&settings))?);
    Ok(Box::new(MongoDb {
        settings,
        runtime,
        documents,
    }))
}

impl Tables for MongoDb {
    /// A collection that does not exist is an empty one, as for every query.
    fn describe(&mut self, table: &TableName) -> Result<Option<Layout>, Error> {
        let column = |name: &str, is_key| Column {
            name: name.to_owned(),
            kind: Kind::Bson { is_key },
            type_name: String::new(),
            is_generated: false,
        };
        Ok(Some(Layout {
            columns: vec![column("id", true), column("document", false)],
            key: vec![ID],
            from: table.to_string(),
        }))
    }

    fn read(
        &mut self,
        reading: &Projection,
        condition: Option<&str>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error> {
        let filter = match condition.and_then(|digits| from_hex(digits.as_bytes())) {
            Some(bytes) => {
                RawDocumentBuf::from_bytes(bytes).context("the filter is not valid BSON")?
            }
            None => RawDocumentBuf::new(),
        };
        let mut on_document = |raw: &RawDocument| {
            let row = reading
                .columns
                .iter()
                .map(|column| cell(raw, *column == ID));
            let row = row.collect::<Option<_>>();
            visit(row.ok_or_else(|| Error::new("a document has no _id, or is not valid BSON"))?)
        };

        let TableName { schema, table } = &reading.table;
        let mut documents = match self.documents.take() {
            Some(documents) => documents,
            None => self.runtime.block_on(Documents::open(&self.settings))?,
        };
        let database = schema.as_deref().unwrap_or_default();
        self.runtime
            .block_on(documents.find(database, table, filter, &mut on_document))?;
        self.documents = Some(documents);
        Ok(())
    }

    /// The condition is the BSON of a filter, in hexadecimal digits.
    fn condition(&self, _: &Projection, keys: &[Vec<Value>]) -> Option<String> {
        let id = |key: &Vec<Value>| match &key[..] {
            [Value::Bson(bytes)] => document::to_bson(bytes),
            _ => None,
        };
        let ids: Vec<Bson> = keys.iter().map(id).collect::<Option<_>>()?;
        Some(to_hex(&doc! { "_id": { "$in": ids } }.to_vec().ok()?))
    }
}

fn cell(raw: &RawDocument, is_id: bool) -> Option<Value> {
    let value = if is_id {
        Bson::try_from(raw.get("_id").ok()??).ok()?
    } else {
        Document::try_from(raw).ok()?.into()
    };
    document::from_bson(value, is_id)
}
