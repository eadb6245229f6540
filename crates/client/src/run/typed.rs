//! Handlers that receive decoded values.

use std::sync::Arc;

use futures_core::future::BoxFuture;
use klamm_records::{Headers, ValueDecoder};

use super::{HandlerError, Run};
use crate::{Consumer, ConsumerRecord};

impl Consumer {
    /// Like [`run_cloned`](Self::run_cloned), but passes the decoded value along with its record.
    ///
    /// A malformed value fails without a retry, and so does a tombstone unless the decoder is
    /// [`Nullable`]. An unreachable schema registry is retried like a handler's error.
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(consumer: Consumer, producer: Producer) -> Result<(), Error> {
    /// let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec());
    /// let shouting = consumer.run_typed(text, async move |line: String, _record| {
    ///     producer.send(ProducerRecord::new("loud").value(&line.to_uppercase())).await?.await?;
    ///     anyhow::Ok(())
    /// });
    /// shouting.await
    /// # }
    /// ```
    pub fn run_typed<T, D, H, F, E>(self, decoder: D, handler: H) -> Run
    where
        T: Send + 'static,
        D: ValueDecoder<T> + Send + Sync + 'static,
        H: FnOnce(T, ConsumerRecord) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<HandlerError>,
    {
        let decoder = Arc::new(decoder);
        self.run_cloned(move |record| async move {
            let value = decode(&*decoder, &record).await?;
            let handled = handler(value, record).await;
            handled.map_err(Into::<HandlerError>::into)
        })
    }
}

async fn decode<T>(
    decoder: &impl ValueDecoder<T>,
    record: &ConsumerRecord,
) -> Result<T, HandlerError> {
    let Some(value) = record.value() else {
        let advice = "the record is a tombstone; wrap the decoder in `Nullable` to accept it";
        return decoder
            .tombstone()
            .ok_or_else(|| HandlerError::permanent(advice));
    };

    match decoder.decode_value(value, record.headers()).await {
        Ok(value) => Ok(value),
        Err(error) if decoder.is_retriable(&error) => Err(Undecoded(error.into()).into()),
        Err(error) => Err(HandlerError::permanent(Undecoded(error.into()))),
    }
}

#[derive(Debug, thiserror::Error)]
#[error("cannot decode the value")]
struct Undecoded(#[source] Box<dyn std::error::Error + Send + Sync>);

/// A decoder for [`Consumer::run_typed`] that returns an `Option`, which is `None` for a tombstone.
#[derive(Debug, Clone)]
pub struct Nullable<D>(D);

impl<D> Nullable<D> {
    /// Wraps the decoder for the records that have a value.
    pub fn new(decoder: D) -> Self {
        Self(decoder)
    }
}

impl<T: 'static, D: ValueDecoder<T>> ValueDecoder<Option<T>> for Nullable<D> {
    type Error = D::Error;

    fn decode_value<'a>(
        &'a self,
        value: &'a [u8],
        headers: Headers<'a>,
    ) -> BoxFuture<'a, Result<Option<T>, D::Error>> {
        let decoding = self.0.decode_value(value, headers);
        Box::pin(async move { decoding.await.map(Some) })
    }

    fn tombstone(&self) -> Option<Option<T>> {
        Some(None)
    }

    fn is_retriable(&self, error: &D::Error) -> bool {
        self.0.is_retriable(error)
    }
}
