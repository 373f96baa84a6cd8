//! Compiles many expressions on a few threads. Each thread compiles equal expressions once.

use std::{cell::RefCell, panic::resume_unwind, thread};

use crate::{BoundedMap, Error, lower::Lowered, parse::STACK_BYTES};

/// The most expressions in a thread's cache, of at most 10 000 bytes each.
const KNOWN_MAX: usize = 10_000;
/// Stack for the callers' own frames, on top of the compiler's.
const AROUND_BYTES: usize = 4 << 20;
/// The fewest items that are worth a thread.
const ITEMS_PER_THREAD_MIN: usize = 64;

thread_local! {
    /// The thread's cache; `None` on all other threads.
    static KNOWN: RefCell<Option<BoundedMap<String, Lowered, KNOWN_MAX>>> = const { RefCell::new(None) };
}

/// Whether this is a thread of [`compile_each`], whose stack is deep enough for the compiler.
pub(crate) fn is_worker() -> bool {
    KNOWN.with_borrow(Option::is_some)
}

/// The result of `lower` for this text, from the thread's cache if it is there.
///
/// # Errors
/// Those of `lower`.
pub(crate) fn cached(
    text: &str,
    path: &str,
    lower: impl FnOnce() -> Result<Lowered, Vec<Error>>,
) -> Result<Lowered, Vec<Error>> {
    if let Some(mut known) = KNOWN.with_borrow(|known| known.as_ref()?.get(text).cloned()) {
        known.unguarded.iter_mut().for_each(|unguarded| path.clone_into(&mut unguarded.place.path));
        known.warnings.iter_mut().for_each(|warning| path.clone_into(&mut warning.path));
        return Ok(known);
    }
    let lowered = lower()?;
    KNOWN.with_borrow_mut(|known| {
        if let Some(known) = known {
            known.insert(text.to_owned(), lowered.clone());
        }
    });
    Ok(lowered)
}

/// Calls `compile`, which compiles policies or expressions, for each item. The results have the order of the items.
pub fn compile_each<T: Sync, R: Send>(items: &[T], compile: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let threads = thread::available_parallelism().map_or(1, usize::from).min(items.len() / ITEMS_PER_THREAD_MIN);
    if threads == 0 {
        return items.iter().map(compile).collect();
    }
    let compile = &compile;
    thread::scope(|scope| {
        let started: Vec<_> = items
            .chunks(items.len().div_ceil(threads))
            .map(|items| {
                let work = move || {
                    KNOWN.set(Some(BoundedMap::default()));
                    items.iter().map(compile).collect::<Vec<_>>()
                };
                let builder =
                    thread::Builder::new().name("policy-compile".into()).stack_size(STACK_BYTES + AROUND_BYTES);
                (items, builder.spawn_scoped(scope, work))
            })
            .collect();
        let done = started.into_iter().map(|(items, thread)| match thread {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            // If the thread can't be started, each item is compiled as it would be alone.
            Err(_) => items.iter().map(compile).collect(),
        });
        done.flatten().collect()
    })
}
