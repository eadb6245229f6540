//! The producer as a [`Sink`]. Records keep their order, and every failure is reported once.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_core::future::BoxFuture;
use futures_sink::Sink;

use super::{Delivery, DeliveryError, OwnedRecord, Producer, SendError};

/// Deliveries are checked in order, so one stalled partition would let those of the others pile up.
const UNCHECKED_MAX: usize = 1 << 18;

/// A [`Sink`] of [`OwnedRecord`]s. Flushing waits until the brokers have acknowledged every record.
///
/// An error concerns one record, which may be an earlier one than the last. The sink stays usable.
///
/// The sink takes more records before earlier ones are acknowledged. If they come from a consumer, commit or
/// store their offsets only after a flush; `forward` with automatic commits loses records in a crash.
#[must_use = "a sink sends nothing until it is given records"]
pub struct ProducerSink {
    producer: Producer,
    /// The record that the producer has not accepted yet.
    sending: Option<BoxFuture<'static, Result<Delivery, SendError>>>,
    unchecked: VecDeque<Delivery>,
}

/// Why a record was not accepted, or not acknowledged.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ProduceError {
    /// The producer did not accept it.
    #[error(transparent)]
    Send(#[from] SendError),
    /// The brokers did not acknowledge it.
    #[error(transparent)]
    Delivery(#[from] DeliveryError),
}

impl Producer {
    /// Returns a sink that sends through a clone of this producer.
    pub fn sink(&self) -> ProducerSink {
        ProducerSink {
            producer: self.clone(),
            sending: None,
            unchecked: VecDeque::new(),
        }
    }
}

impl ProducerSink {
    fn poll_accepted(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ProduceError>> {
        if let Some(sending) = &mut self.sending {
            let accepted = ready!(sending.as_mut().poll(cx));
            self.sending = None;
            self.unchecked.push_back(accepted?);
        }
        Poll::Ready(Ok(()))
    }
}

impl Sink<OwnedRecord> for ProducerSink {
    type Error = ProduceError;

    fn poll_ready(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), ProduceError>> {
        match self.as_mut().poll_flush(cx) {
            Poll::Pending if self.sending.is_none() && self.unchecked.len() < UNCHECKED_MAX => {
                Poll::Ready(Ok(()))
            }
            flushed => flushed,
        }
    }

    fn start_send(mut self: Pin<&mut Self>, record: OwnedRecord) -> Result<(), ProduceError> {
        assert!(
            self.sending.is_none(),
            "start_send was called without poll_ready"
        );
        let producer = self.producer.clone();
        self.sending = Some(Box::pin(async move { producer.send_owned(&record).await }));
        Ok(())
    }

    /// Batches still wait for `linger.ms`, because `forward` flushes whenever its stream pauses.
    fn poll_flush(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), ProduceError>> {
        ready!(self.poll_accepted(cx))?;
        while let Some(oldest) = self.unchecked.front_mut() {
            let delivered = ready!(Pin::new(oldest).poll(cx));
            self.unchecked.pop_front();
            delivered?;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_close(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), ProduceError>> {
        ready!(self.poll_accepted(cx))?;
        self.producer.shared.accumulator.lock().begin_flush();
        self.producer.shared.wake.notify_one();
        self.poll_flush(cx)
    }
}

impl fmt::Debug for ProducerSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProducerSink")
            .field("unchecked", &self.unchecked.len())
            .finish_non_exhaustive()
    }
}
