//! Bounds the memory of connections. A connection's buffers have a fixed size, which limits its window. The first
//! connections get large ones, and later ones smaller ones.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The bytes that the connections of one tunnel, of some or of all may hold.
#[derive(Debug)]
pub struct Budget {
    used: AtomicUsize,
    max: usize,
    /// The budget that it is a part of.
    whole: Option<Arc<Budget>>,
}

impl Budget {
    /// A budget of so many bytes.
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), max: bytes_max, whole: None })
    }

    /// A budget for one of those who share this one. It leaves a third to the others.
    pub fn share(self: &Arc<Self>) -> Arc<Self> {
        self.part(self.max / 3 * 2)
    }

    /// A budget whose bytes count in this one too.
    pub(crate) fn part(self: &Arc<Self>, bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), max: bytes_max, whole: Some(self.clone()) })
    }

    /// This one, and all that it is a part of.
    fn levels(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |budget| budget.whole.as_deref())
    }

    /// The bytes that are reserved now. Memory is touched only as far as data fills it.
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Whether more than a quarter is free.
    pub(crate) fn has_spare(&self) -> bool {
        self.levels().all(|budget| budget.used() < budget.max / 4 * 3)
    }

    /// The size of each of the next connection's two buffers; 0 if there is no room.
    fn buffer_bytes(&self) -> usize {
        match self.used() {
            used if used < self.max / 4 => 512 << 10,
            used if used < self.max / 2 => 64 << 10,
            used if used < self.max => 16 << 10,
            _ => 0,
        }
    }

    /// The most that can be reserved.
    pub fn bytes_max(&self) -> usize {
        self.max
    }
}

/// A connection's share of a budget, until it is dropped.
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    /// The size of each of its two buffers.
    pub(crate) buffer_bytes: usize,
}

impl Reservation {
    /// Reserves what all levels of the budget allow.
    pub(crate) fn new(budget: &Arc<Budget>) -> Option<Self> {
        let buffer_bytes = budget.levels().map(Budget::buffer_bytes).min().filter(|bytes| *bytes > 0)?;
        for budget in budget.levels() {
            budget.used.fetch_add(2 * buffer_bytes, Relaxed);
        }
        Some(Self { budget: budget.clone(), buffer_bytes })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        for budget in self.budget.levels() {
            budget.used.fetch_sub(2 * self.buffer_bytes, Relaxed);
        }
    }
}
