//! The operator of streams that awaits a future for each record.

use std::sync::Arc;
use std::time::Duration;

use klamm_client::unstable::Backoff;

use super::stream::KStream;
use crate::error::BoxError;
use crate::operators::{AsyncCalls, AsyncMap, CallFn};

/// How often [`KStream::map_values_async_retrying`] repeats a call that has failed.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Retries {
    count: u32,
    first_pause: Duration,
    pause_max: Duration,
}

impl Retries {
    /// Repeats a call up to this many times. The pause begins at 100 ms, and doubles up to 10 s.
    pub fn at_most(count: u32) -> Self {
        Self {
            count,
            first_pause: Duration::from_millis(100),
            pause_max: Duration::from_secs(10),
        }
    }

    /// Sets the first pause and the longest.
    pub fn backoff(self, first_pause: Duration, pause_max: Duration) -> Self {
        Self {
            first_pause,
            pause_max,
            ..self
        }
    }

    /// Returns the first success, or the last error.
    async fn run<R, F>(self, attempt: impl Fn() -> F) -> Result<R, BoxError>
    where
        F: Future<Output = Result<R, BoxError>>,
    {
        let mut backoff = Backoff::within(self.first_pause, self.pause_max);
        for _ in 0..self.count {
            match attempt().await {
                Ok(result) => return Ok(result),
                Err(error) => tracing::debug!(%error, "an async call failed; trying again"),
            }
            tokio::time::sleep(backoff.next_pause()).await;
        }
        attempt().await
    }
}

impl<K: Clone + 'static, V: 'static> KStream<K, V> {
    /// Gives each record the result of an async call as its value, with many calls in flight. Null values pass by.
    ///
    /// Results keep the order of their records, and a commit waits for them, so the output is exactly-once if the
    /// application is. The calls themselves overlap, also for one key, and are repeated after a crash. An error
    /// or a time-out goes to the processing error handler. All calls of the process run on one thread with a
    /// tokio runtime, so they must not block.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # async fn look_up(address: String) -> Result<String, std::io::Error> { Ok(address) }
    /// # let builder = StreamsBuilder::new();
    /// let addresses = builder.stream::<String, String>("addresses");
    /// addresses.map_values_async(AsyncCalls::at_most(100), |_, address| look_up(address.clone())).to("countries");
    /// # builder.build().unwrap();
    /// ```
    pub fn map_values_async<V2, E, F>(
        &self,
        limits: AsyncCalls,
        call: impl Fn(Option<&K>, &V) -> F + Send + Sync + 'static,
    ) -> KStream<K, V2>
    where
        V2: Send + 'static,
        E: Into<BoxError>,
        F: Future<Output = Result<V2, E>> + Send + 'static,
    {
        let start: CallFn<K, V, V2> = Arc::new(move |key, value| {
            let call = call(key, value);
            Box::pin(limits.attempt(async move { call.await.map_err(Into::<BoxError>::into) }))
        });
        self.add_calls(limits, start)
    }

    /// Like [`Self::map_values_async`], but repeats a call that fails or times out. The processing error
    /// handler gets only the last error. A record keeps its place among the calls in flight meanwhile.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # async fn look_up(address: String) -> Result<String, std::io::Error> { Ok(address) }
    /// # let builder = StreamsBuilder::new();
    /// builder
    ///     .stream::<String, String>("addresses")
    ///     .map_values_async_retrying(AsyncCalls::at_most(100), Retries::at_most(5), |_, address| {
    ///         look_up(address.clone())
    ///     })
    ///     .to("countries");
    /// # builder.build().unwrap();
    /// ```
    pub fn map_values_async_retrying<V2, E, F>(
        &self,
        limits: AsyncCalls,
        retries: Retries,
        call: impl Fn(Option<&K>, &V) -> F + Send + Sync + 'static,
    ) -> KStream<K, V2>
    where
        K: Send + Sync,
        V: Clone + Send + Sync,
        V2: Send + 'static,
        E: Into<BoxError> + 'static,
        F: Future<Output = Result<V2, E>> + Send + 'static,
    {
        let call = Arc::new(call);
        let start: CallFn<K, V, V2> = Arc::new(move |key, value| {
            let call = call.clone();
            let key = key.cloned();
            let value = value.clone();
            Box::pin(retries.run(move || limits.attempt(call(key.as_ref(), &value))))
        });
        self.add_calls(limits, start)
    }

    fn add_calls<V2: Send + 'static>(
        &self,
        limits: AsyncCalls,
        start: CallFn<K, V, V2>,
    ) -> KStream<K, V2> {
        self.place.graph().has_async_calls = true;
        // It has the name of `map_values`, which it may replace in an application that has state.
        self.revalue(
            "KSTREAM-MAPVALUES-",
            Arc::new(move || Box::new(AsyncMap::new(start.clone(), limits))),
        )
    }
}
