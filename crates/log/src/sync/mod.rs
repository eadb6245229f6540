//! Locks with a [rank]. A thread takes them in ascending order, so they cannot deadlock.
//!
//! Debug builds check that at every acquisition, so one test that takes two locks in the wrong
//! order fails without any race. They also let a test's [`Scheduler`] decide which thread runs
//! next. In release builds these types are `parking_lot`'s and nothing else.

mod order;
pub mod rank;
mod scheduler;

use std::fmt;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};

pub use order::nested;
pub(crate) use scheduler::switch_point;
pub use scheduler::{Scheduler, with_scheduler};

use order::Registration;
use rank::Rank;

/// A mutex of rank `R`.
pub struct Mutex<T, R = rank::Leaf>(parking_lot::Mutex<T>, PhantomData<R>);

/// A reader-writer lock of rank `R`. A thread must not read-lock it twice, because a waiting
/// writer blocks the second attempt.
pub struct RwLock<T, R = rank::Leaf>(parking_lot::RwLock<T>, PhantomData<R>);

/// Holds a lock until it is dropped.
#[derive(Debug)]
#[must_use = "the lock is released immediately if the guard is not kept"]
pub struct Guard<G> {
    inner: G,
    /// Dropped after `inner`, so that the threads which it wakes find the lock free.
    _registration: Registration,
}

/// Holds a [`Mutex`].
pub type MutexGuard<'a, T> = Guard<parking_lot::MutexGuard<'a, T>>;
/// Holds an [`RwLock`] for reading.
pub type RwLockReadGuard<'a, T> = Guard<parking_lot::RwLockReadGuard<'a, T>>;
/// Holds an [`RwLock`] for writing.
pub type RwLockWriteGuard<'a, T> = Guard<parking_lot::RwLockWriteGuard<'a, T>>;

impl<T, R: Rank> Mutex<T, R> {
    /// Returns an unlocked mutex.
    pub const fn new(value: T) -> Self {
        Self(parking_lot::Mutex::new(value), PhantomData)
    }

    /// Waits for the lock.
    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        Guard {
            _registration: Registration::checked(R::LEVEL, address(self)),
            inner: scheduler::acquire(|| self.0.try_lock(), || self.0.lock()),
        }
    }

    /// Takes the lock if it is free. That cannot deadlock, so it is allowed in any order.
    #[inline]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        switch_point();
        Some(Guard {
            inner: self.0.try_lock()?,
            _registration: Registration::new(R::LEVEL, address(self)),
        })
    }

    /// Returns the value without locking.
    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut()
    }
}

impl<T, R: Rank> RwLock<T, R> {
    /// Returns an unlocked lock.
    pub const fn new(value: T) -> Self {
        Self(parking_lot::RwLock::new(value), PhantomData)
    }

    /// Waits for shared access.
    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        Guard {
            _registration: Registration::checked(R::LEVEL, address(self)),
            inner: scheduler::acquire(|| self.0.try_read(), || self.0.read()),
        }
    }

    /// Waits for exclusive access.
    #[inline]
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        Guard {
            _registration: Registration::checked(R::LEVEL, address(self)),
            inner: scheduler::acquire(|| self.0.try_write(), || self.0.write()),
        }
    }
}

fn address<L>(lock: &L) -> usize {
    std::ptr::from_ref(lock).addr()
}

impl<G: Deref> Deref for Guard<G> {
    type Target = G::Target;

    fn deref(&self) -> &G::Target {
        &self.inner
    }
}

impl<G: DerefMut> DerefMut for Guard<G> {
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.inner
    }
}

impl<T: Default, R: Rank> Default for Mutex<T, R> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T: Default, R: Rank> Default for RwLock<T, R> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T: fmt::Debug, R> fmt::Debug for Mutex<T, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<T: fmt::Debug, R> fmt::Debug for RwLock<T, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
