//! Misfortunes of single clients: they stall until their group has dropped them, and they are killed.

use std::error::Error;
use std::time::Duration;

use super::Workload;

impl Workload {
    /// Runs a client until it ends, or kills it at a random time. Nothing of it reaches a broker afterwards.
    pub(super) async fn live(
        &self,
        name: &str,
        client: impl Future<Output = Result<(), Box<dyn Error>>>,
    ) {
        let life = Duration::from_millis(self.dice.within(500..20_000));
        let life = if self.is_stranded {
            Duration::MAX
        } else {
            life
        };
        let stopped = async {
            while !self.is_stopping() {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        };
        tokio::select! {
            biased;
            ended = client => self.note_end(name, ended),
            _ = tokio::time::timeout(life, stopped) => self.trace.note(format_args!("{name} is killed")),
        }
        self.net.kill_client(name);
    }

    /// Notes why a client has ended.
    pub(super) fn note_end(&self, name: &str, ended: Result<(), Box<dyn Error>>) {
        match ended {
            Ok(()) => self.trace.note(format_args!("{name} ends")),
            Err(error) => self.trace.note(format_args!("{name} fails: {error}")),
        }
    }

    /// In so many of a hundred cases, the client stands still and is cut off, mostly for longer than its
    /// session. Its requests arrive afterwards, and its background tasks may wake before it does.
    pub(super) async fn maybe_stall(&self, name: &str, percent: u64) {
        if self.is_stopping() || self.is_stranded || !self.dice.percent(percent) {
            return;
        }
        let for_ms = self.dice.within(1500..4500);
        self.trace
            .note(format_args!("{name} stalls for {for_ms} ms"));
        self.net.set_cut_off(name, true);
        tokio::time::sleep(Duration::from_millis(for_ms)).await;
        self.net.set_cut_off(name, false);
        if self.dice.percent(50) {
            let ms_max = *self.dice.pick(&[20, 1000]);
            self.pause(ms_max).await;
        }
    }
}
