//! A store in an engine of the application's own.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use klamm_harness::waiting::until_async;
use klamm_streams::{BoxError, Materialized, RowIter, StoreEngine, StoredRows, Streams, Topology};

use super::{EXACTLY_ONCE, Outcome, Stage, counting, topology};

/// Keeps each table in one file of JSON, and counts the rows that it has read from files.
#[derive(Default)]
struct JsonFiles(AtomicUsize);

struct Rows(PathBuf, BTreeMap<Vec<u8>, Vec<u8>>);

impl StoreEngine for JsonFiles {
    fn name(&self) -> &str {
        "JSON files"
    }

    fn open(&self, folder: &Path) -> Result<Box<dyn StoredRows>, BoxError> {
        let file = folder.join("rows.json");
        let rows: Vec<_> = if file.exists() {
            serde_json::from_slice(&std::fs::read(&file)?)?
        } else {
            Vec::new()
        };
        self.0.fetch_add(rows.len(), Ordering::Relaxed);
        Ok(Box::new(Rows(file, rows.into_iter().collect())))
    }
}

impl StoredRows for Rows {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, BoxError> {
        Ok(self.1.get(key).cloned())
    }

    fn range(&self, from: Bound<&[u8]>, to: Bound<&[u8]>, backwards: bool) -> RowIter<'_> {
        let rows = self
            .1
            .range::<[u8], _>((from, to))
            .map(|(key, value)| Ok((key.clone(), value.clone())));
        if backwards {
            Box::new(rows.rev())
        } else {
            Box::new(rows)
        }
    }

    fn write(
        &mut self,
        changes: &mut dyn Iterator<Item = (Vec<u8>, Option<Vec<u8>>)>,
    ) -> Result<(), BoxError> {
        for (key, value) in changes {
            match value {
                Some(value) => self.1.insert(key, value),
                None => self.1.remove(&key),
            };
        }
        Ok(std::fs::write(
            &self.0,
            serde_json::to_vec(&Vec::from_iter(&self.1))?,
        )?)
    }

    fn approximate_len(&self) -> usize {
        self.1.len()
    }
}

#[tokio::test]
async fn counts_go_on_from_the_built_in_store_to_an_engine_through_its_files_and_back() -> Outcome {
    let (stage, engine) = (Stage::new().await?, Arc::new(JsonFiles::default()));
    let own = || -> Topology {
        let store = Materialized::named("counts").engine(engine.clone());
        topology(|input, _| input.group_by_key().count(store).to_stream().to("out"))
    };
    for (round, (topology, rows_read)) in
        (1..).zip([(counting(), 0), (own(), 0), (own(), 2), (counting(), 2)])
    {
        let sent = stage.send("in", &[("a", "", 1), ("b", "", 1)]).await?;
        let streams = Streams::start(topology, stage.config("one", &[EXACTLY_ONCE])).await?;
        let store = streams.store::<String, i64>("counts").at_least(sent);
        let mut all = until_async("the stored rows", async || {
            store.range(None, None).await.ok()
        })
        .await
        .value;
        all.sort();
        assert_eq!(all, [("a".to_owned(), round), ("b".to_owned(), round)]);
        assert_eq!(engine.0.load(Ordering::Relaxed), rows_read);
        streams.close().await?;
    }
    let error = Streams::spawn(own(), stage.config("one", &[("state.dir", "")])).unwrap_err();
    assert!(error.to_string().contains("needs a state.dir"), "{error}");
    Ok(())
}
