//! Bounds the memory of connections. A connection's buffers have a fixed size, which limits its window. The first
//! connections get large ones, and later ones smaller ones.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The bytes that the connections of one or all tunnels may hold.
#[derive(Debug)]
pub struct Budget {
    used: AtomicUsize,
    max: usize,
}

impl Budget {
    /// A budget of so many bytes.
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), max: bytes_max })
    }

    /// The bytes that are reserved now. Memory is touched only as far as data fills it.
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Whether more than a quarter is free.
    pub(crate) fn has_spare(&self) -> bool {
        self.used() < self.max / 4 * 3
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
}

/// A connection's share of the budgets, until it is dropped.
pub(crate) struct Reservation {
    budgets: [Arc<Budget>; 2],
    /// The size of each of its two buffers.
    pub(crate) buffer_bytes: usize,
}

impl Reservation {
    /// Reserves what both budgets allow.
    pub(crate) fn new(budgets: &[Arc<Budget>; 2]) -> Option<Self> {
        let buffer_bytes = budgets.iter().map(|budget| budget.buffer_bytes()).min().filter(|bytes| *bytes > 0)?;
        for budget in budgets {
            budget.used.fetch_add(2 * buffer_bytes, Relaxed);
        }
        Some(Self { budgets: budgets.clone(), buffer_bytes })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        for budget in &self.budgets {
            budget.used.fetch_sub(2 * self.buffer_bytes, Relaxed);
        }
    }
}
