//! Publishes committed images in log order. This runs on the control thread, because applying an image may
//! take long and elections must not wait for it.

use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::{MetadataDelta, MetadataImage};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::driver::Publisher;
use crate::limits::UNOPENED_RETRY_MS;

/// A callback that runs once a decision is committed and the image that contains it is published.
pub(super) type Answer = Box<dyn FnOnce() + Send>;

/// One step of the log that is committed.
pub(super) struct Publication {
    /// The new image, if there is one, and what changed since the one before; nothing for the first.
    pub(super) image: Option<(Arc<MetadataImage>, Option<MetadataDelta>)>,
    /// To be called after that.
    pub(super) answers: Vec<Answer>,
}

/// Publishes the images in order until the driver ends. If too many wait, only the last is
/// published, since it includes the others.
pub(super) async fn publish_all(
    mut publisher: impl Publisher,
    mut publications: mpsc::UnboundedReceiver<Publication>,
    waiting_max: usize,
) {
    let mut published: Option<Arc<MetadataImage>> = None;
    let mut waiting = Vec::new();
    // A publisher that could not apply all of an image gets it again at `retry_at`. That is a fixed time, so that
    // publications with only answers do not put it off.
    let next_attempt = || Instant::now() + Duration::from_millis(UNOPENED_RETRY_MS);
    let mut retry_at = next_attempt();

    loop {
        let receiving = publications.recv_many(&mut waiting, usize::MAX);
        let unfinished = if publisher.is_unfinished() {
            published.clone()
        } else {
            None
        };
        let count = match unfinished {
            None => receiving.await,
            Some(image) => match timeout_at(retry_at, receiving).await {
                Ok(count) => count,
                Err(_) => {
                    publisher
                        .publish(image, Some(MetadataDelta::default()))
                        .await;
                    retry_at = next_attempt();
                    continue;
                }
            },
        };
        if count == 0 {
            return;
        }

        if waiting.len() > waiting_max {
            waiting = vec![merged(published.as_ref(), waiting)];
        }
        for Publication { image, answers } in waiting.drain(..) {
            if let Some((image, delta)) = image {
                published = Some(image.clone());
                publisher.publish(image, delta).await;
                retry_at = next_attempt();
            }
            for answer in answers {
                answer();
            }
        }
    }
}

/// Merges publications into one step from the image that was published before.
fn merged(published: Option<&Arc<MetadataImage>>, all: Vec<Publication>) -> Publication {
    let mut merged = Publication {
        image: None,
        answers: Vec::new(),
    };
    for Publication { image, answers } in all {
        merged.image = image.or(merged.image);
        merged.answers.extend(answers);
    }
    if let (Some(old), Some((new, delta))) = (published, &mut merged.image) {
        *delta = Some(MetadataDelta::between(old, new));
    } else if let Some((_, delta)) = &mut merged.image {
        *delta = None;
    }
    merged
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::Pin;

    use klamm_metadata::Provenance;
    use parking_lot::Mutex;

    use super::*;

    const WAITING_MAX: usize = 8;

    /// Remembers up to where each image reaches, and whether it came with a delta.
    struct RecordingPublisher(Arc<Mutex<Vec<(i64, bool)>>>);

    impl Publisher for RecordingPublisher {
        fn publish(
            &mut self,
            image: Arc<MetadataImage>,
            delta: Option<MetadataDelta>,
        ) -> Pin<Box<dyn Future<Output = ()> + '_>> {
            self.0
                .lock()
                .push((image.provenance.last_offset, delta.is_some()));
            Box::pin(std::future::ready(()))
        }
    }

    fn run(count: i64) -> (Vec<(i64, bool)>, Vec<i64>) {
        let (send, received) = mpsc::unbounded_channel();
        let (seen, answered) = (
            Arc::new(Mutex::new(Vec::new())),
            Arc::new(Mutex::new(Vec::new())),
        );
        for offset in 0..count {
            let provenance = Provenance {
                last_offset: offset,
                ..Provenance::default()
            };
            let image = Arc::new(MetadataImage {
                provenance,
                ..MetadataImage::default()
            });
            let delta = (offset > 0).then(MetadataDelta::default);
            let answered = answered.clone();
            let answer: Answer = Box::new(move || answered.lock().push(offset));
            let sent = send.send(Publication {
                image: Some((image, delta)),
                answers: vec![answer],
            });
            assert!(sent.is_ok());
        }
        drop(send);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        runtime.block_on(publish_all(
            RecordingPublisher(seen.clone()),
            received,
            WAITING_MAX,
        ));
        let (seen, answered) = (seen.lock().clone(), answered.lock().clone());
        (seen, answered)
    }

    #[test]
    fn images_are_published_in_order_and_then_the_answers_given() {
        assert_eq!(
            run(3),
            (vec![(0, false), (1, true), (2, true)], vec![0, 1, 2])
        );
    }

    #[test]
    fn of_too_many_only_the_last_is_published() {
        let count = WAITING_MAX as i64 + 1;
        assert_eq!(run(count), (vec![(count - 1, false)], (0..count).collect()));
    }
}
