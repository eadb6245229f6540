//! Waits for conditions, so that no test or instrument has to guess how long something takes.
//!
//! A wait repeats a look, which gives a [`Sighting`]: a `bool`, an `Option`, or a `Result` whose
//! error says what is there instead. Tests use [`until`], [`until_async`], [`becomes`] and
//! [`soon`], which panic. Instruments use [`Wait`], which returns an error.

use std::error::Error;
use std::fmt::{self, Debug, Display, Formatter};
use std::panic::Location;
use std::thread;
use std::time::{Duration, Instant};

/// How long a wait lasts by default. Only a failure uses it up, so it suits a very busy machine.
pub const PATIENCE: Duration = Duration::from_secs(120);

const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Repeats a look until it finds something, and returns that.
///
/// # Panics
/// After [`PATIENCE`], with `what` and the last result.
#[track_caller]
pub fn until<S: Sighting>(what: &str, mut look: impl FnMut() -> S) -> S::Found {
    match Wait::new(what).until(|| Ok::<_, TimedOut>(look())) {
        Ok(found) => found,
        Err(timed_out) => panic!("{timed_out}"),
    }
}

/// The same as [`until`] for a look that awaits. A look that hangs uses up the patience too.
#[track_caller]
pub fn until_async<S: Sighting>(
    what: &str,
    mut look: impl AsyncFnMut() -> S,
) -> impl Future<Output = S::Found> {
    let caller = Location::caller();
    async move {
        let waiting = Wait::new(what).until_async(async || Ok::<_, TimedOut>(look().await));
        match waiting.await {
            Ok(found) => found,
            Err(timed_out) => panic!("{caller}: {timed_out}"),
        }
    }
}

/// Waits as [`until_async`] does until a look gives the expected value.
#[track_caller]
pub fn becomes<T: PartialEq<E> + Debug, E: Debug>(
    expected: E,
    mut look: impl AsyncFnMut() -> T,
) -> impl Future<Output = ()> {
    until_async("the expected value", async move || {
        let found = look().await;
        if found == expected {
            return Ok(());
        }
        Err(format!("{found:?} is not {expected:?}"))
    })
}

/// Awaits work that must end.
///
/// # Panics
/// After [`PATIENCE`], with the place of the call.
#[track_caller]
pub fn soon<T>(work: impl Future<Output = T>) -> impl Future<Output = T> {
    let caller = Location::caller();
    async move {
        match tokio::time::timeout(PATIENCE, work).await {
            Ok(output) => output,
            Err(_) => panic!("{caller}: the work did not end within {PATIENCE:?}"),
        }
    }
}

/// Returns a sighting that is found if the two values are equal, and otherwise shows both.
pub fn equal<A, B>(found: A, expected: B) -> Result<(), impl Display + use<A, B>>
where
    A: PartialEq<B> + Debug,
    B: Debug,
{
    if found == expected {
        return Ok(());
    }
    Err(format!("{found:?} is not {expected:?}"))
}

/// Returns a sighting that is found if the text contains the part, and otherwise shows the text.
pub fn containing(text: String, part: &str) -> Result<String, impl Display + use<>> {
    if text.contains(part) {
        return Ok(text);
    }
    Err(format!("{text:?} lacks {part:?}"))
}

/// The result of one look.
pub trait Sighting {
    /// What the wait returns.
    type Found;

    /// Returns what was found, or what was there instead if the look can tell.
    fn found(self) -> Result<Self::Found, Option<String>>;
}

impl Sighting for bool {
    type Found = ();

    fn found(self) -> Result<(), Option<String>> {
        if self { Ok(()) } else { Err(None) }
    }
}

impl<T> Sighting for Option<T> {
    type Found = T;

    fn found(self) -> Result<T, Option<String>> {
        self.ok_or(None)
    }
}

impl<T, E: Display> Sighting for Result<T, E> {
    type Found = T;

    fn found(self) -> Result<T, Option<String>> {
        self.map_err(|instead| Some(instead.to_string()))
    }
}

/// A wait that returns an error, and whose time can be chosen.
///
/// Its look returns `Ok` with a [`Sighting`], or an error that ends the wait at once.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Wait<'a> {
    what: &'a str,
    patience: Duration,
    pause: Option<Duration>,
}

impl<'a> Wait<'a> {
    /// Returns a wait of [`PATIENCE`]. `what` names the condition in the error.
    pub fn new(what: &'a str) -> Self {
        Self {
            what,
            patience: PATIENCE,
            pause: None,
        }
    }

    /// Gives up after this time.
    pub fn within(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// Pauses for this time between two looks: for a costly look, or a wait that is measured.
    pub fn every(mut self, pause: Duration) -> Self {
        self.pause = Some(pause);
        self
    }

    /// Repeats the look until it finds something, fails, or the time is over.
    pub fn until<S: Sighting, E: From<TimedOut>>(
        self,
        mut look: impl FnMut() -> Result<S, E>,
    ) -> Result<S::Found, E> {
        let began = Instant::now();
        loop {
            match look()?.found() {
                Ok(found) => return Ok(found),
                Err(last) if began.elapsed() >= self.patience => {
                    return Err(self.timed_out(last).into());
                }
                Err(_) => thread::sleep(self.pause_after(began.elapsed())),
            }
        }
    }

    /// The same for a look that awaits. A look that is under way when the time ends is cancelled.
    pub async fn until_async<S: Sighting, E: From<TimedOut>>(
        self,
        mut look: impl AsyncFnMut() -> Result<S, E>,
    ) -> Result<S::Found, E> {
        let began = tokio::time::Instant::now();
        let mut last = Some("the first look has not ended".to_owned());
        let looking = async {
            loop {
                match look().await?.found() {
                    Ok(found) => return Ok(found),
                    Err(instead) => last = instead,
                }
                tokio::time::sleep(self.pause_after(began.elapsed())).await;
            }
        };

        let outcome = tokio::time::timeout(self.patience, looking).await;
        outcome.unwrap_or_else(|_| Err(self.timed_out(last).into()))
    }

    /// By default the pauses grow, so that a short wait ends promptly and a long one costs little.
    fn pause_after(&self, waited: Duration) -> Duration {
        self.pause
            .unwrap_or((waited / 10).clamp(PAUSE_MIN, PAUSE_MAX))
    }

    fn timed_out(&self, last: Option<String>) -> TimedOut {
        TimedOut {
            what: self.what.to_owned(),
            patience: self.patience,
            last,
        }
    }
}

/// A condition was not reached in time.
#[derive(Debug)]
pub struct TimedOut {
    /// What was waited for.
    pub what: String,
    /// How long the wait lasted.
    pub patience: Duration,
    /// What the last look found instead, if it could tell.
    pub last: Option<String>,
}

impl Display for TimedOut {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "not within {:?}: {}", self.patience, self.what)?;
        match &self.last {
            Some(last) => write!(out, "; last seen: {last}"),
            None => Ok(()),
        }
    }
}

impl Error for TimedOut {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_returns_what_a_later_look_finds() {
        let mut looks = [None, None, Some(7)].into_iter();
        assert_eq!(until("the third look", || looks.next().unwrap()), 7);
    }

    #[test]
    fn a_wait_in_vain_names_its_condition_and_the_last_result() {
        let wait = Wait::new("two brokers").within(Duration::ZERO);
        let error = wait.until(|| Ok::<_, TimedOut>(equal(1, 2))).unwrap_err();
        assert_eq!(
            error.to_string(),
            "not within 0ns: two brokers; last seen: 1 is not 2"
        );
    }

    #[test]
    fn an_error_of_a_look_ends_the_wait() {
        let look = || Err::<bool, Box<dyn Error>>("the node has ended".into());
        let error = Wait::new("a leader").until(look).unwrap_err();
        assert_eq!(error.to_string(), "the node has ended");
    }

    #[tokio::test]
    async fn a_look_that_hangs_does_not_outlast_the_wait() {
        let wait = Wait::new("an answer").within(Duration::ZERO);
        let hanging = async || std::future::pending::<Result<bool, TimedOut>>().await;
        let error = wait.until_async(hanging).await.unwrap_err();
        assert_eq!(error.last.unwrap(), "the first look has not ended");
    }
}
