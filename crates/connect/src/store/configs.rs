//! The config topic: its replayed state, and writes to it.

use klamm_client::Producer;
use tokio::sync::watch;

use super::StoreRecord;
use super::config_state::ConfigState;
use super::topic_log::TopicLog;
use crate::clients::Clients;
use crate::{Context, Error};

pub(crate) struct ConfigStore {
    state: watch::Sender<ConfigState>,
    log: Option<TopicLog>,
}

impl ConfigStore {
    pub(crate) async fn open(clients: Clients<'_>) -> Result<Self, Error> {
        let state = watch::Sender::new(ConfigState::default());
        if clients.worker.is_standalone {
            return Ok(Self { state, log: None });
        }

        let replayed = state.clone();
        let apply = move |offset, key: &str, value| {
            replayed.send_modify(|state| state.apply(offset, key, &value))
        };
        let log = TopicLog::open(
            clients,
            clients.worker.internal_topic("config")?,
            Box::new(apply),
        )
        .await?;

        if log.partition_count() != 1 {
            return Err(Error::config(
                "config.storage.topic must name a topic with exactly one partition",
            ));
        }
        log.read_to_end().await?;
        Ok(Self {
            state,
            log: Some(log),
        })
    }

    /// Returns the state under a read lock, which must not be taken twice.
    pub(crate) fn state(&self) -> watch::Ref<'_, ConfigState> {
        self.state.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<ConfigState> {
        self.state.subscribe()
    }

    /// Waits until the state holds everything that any worker has written.
    pub(crate) async fn refresh(&self) -> Result<(), Error> {
        match &self.log {
            Some(log) => log.read_to_end().await,
            None => Ok(()),
        }
    }

    /// Writes records, in one transaction if there is a transactional producer. Waits until the state holds
    /// them.
    pub(crate) async fn write(
        &self,
        transactional: Option<&Producer>,
        entries: &[StoreRecord],
    ) -> Result<(), Error> {
        const FAILED: &str =
            "Failed to write to the config topic; this worker may no longer be the leader";
        match (&self.log, transactional) {
            (None, _) => self.state.send_modify(|state| {
                for (key, value) in entries {
                    state.apply(state.offset, key, value);
                }
            }),
            (Some(log), None) => log.write(None, entries).await?,
            (Some(log), Some(producer)) => {
                producer.begin_transaction().context(FAILED)?;
                log.write(transactional, entries).await?;
                producer.commit_transaction().await.context(FAILED)?;
            }
        }
        self.refresh().await
    }
}
