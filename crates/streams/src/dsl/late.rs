//! The stream of the records that come after their windows have closed.

use std::rc::Rc;

use super::graph::Traits;
use super::place::GraphPlace;
use super::stream::KStream;
use crate::serde::SharedSerde;
use crate::task::stateless;

/// Builds the application's branch below the place where late records appear.
#[derive(Clone)]
pub(crate) struct LateBranch(Rc<dyn Fn(GraphPlace)>);

impl LateBranch {
    pub(crate) fn new<K: 'static, V: 'static>(
        key: Option<SharedSerde<K>>,
        value: Option<SharedSerde<V>>,
        build: impl Fn(&KStream<K, V>) + 'static,
    ) -> Self {
        Self(Rc::new(move |place| {
            build(&KStream::new(
                place,
                key.clone(),
                value.clone(),
                /* needs_repartition */ false,
            ));
        }))
    }

    /// Adds the branch below the operator that finds the late records.
    pub(crate) fn attach(&self, operator: &GraphPlace) {
        let traits = Traits {
            takes_late_records: true,
            ..Traits::default()
        };
        let pass_on = stateless(|context, flow| context.forward(flow));
        self.0(operator.process(format!("{}-late", operator.name), pass_on, traits));
    }
}

impl<K: 'static, V: 'static> KStream<K, V> {
    /// Gives `build` the stream of this side's records that come after their window in the next join
    /// of two streams has closed. They are not joined then.
    ///
    /// Aggregations have [their own `on_late`](crate::WindowedKStream::on_late). Before an operator
    /// without windows, the topology cannot be built.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// let orders = builder.stream::<String, String>("orders");
    /// let payments = builder.stream::<String, i64>("payments");
    /// let hour = JoinWindows::of_difference(std::time::Duration::from_secs(3600));
    /// let payments = payments.on_late(|late| late.to("late-payments"));
    /// orders.join(&payments, |order, cents| format!("{order}: {cents}"), hour).to("paid");
    /// # builder.build().unwrap();
    /// ```
    pub fn on_late(&self, build: impl Fn(&KStream<K, V>) + 'static) -> Self {
        let mut stream = self.clone();
        stream.place.late = Some(LateBranch::new(self.key.clone(), self.value.clone(), build));
        stream
    }
}
