//! The operator of streams that awaits a future for each record.

use std::sync::Arc;

use super::stream::KStream;
use crate::error::BoxError;
use crate::operators::{AsyncCalls, AsyncMap, CallFn};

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
            Box::pin(async move { call.await.map_err(Into::into) })
        });
        // It has the name of `map_values`, which it may replace in an application that has state.
        self.revalue(
            "KSTREAM-MAPVALUES-",
            Arc::new(move || Box::new(AsyncMap::new(start.clone(), limits))),
        )
    }
}
