//! Spawns boxed work. Tokio's task is compiled again for each type of future, closure and output, which costs more than
//! an allocation off a plain request's path.

use std::any::Any;

use futures_util::FutureExt;
use tokio::{
    runtime::Handle,
    task::{JoinError, JoinHandle},
};

type Job = Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>;

/// Runs `future` in a task of its own on this worker.
pub(crate) fn spawn_local(future: impl Future<Output = ()> + 'static) -> JoinHandle<()> {
    tokio::task::spawn_local(future.boxed_local())
}

/// Starts `work` on a blocking thread of `runtime`. It goes on if the returned future is dropped.
pub(crate) fn spawn_blocking<T, F>(runtime: &Handle, work: F) -> impl Future<Output = Result<T, JoinError>> + use<T, F>
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    let job: Job = Box::new(move || Box::new(work()));
    let working = runtime.spawn_blocking(job);
    async move { Ok(*working.await?.downcast().expect("the job returns what `work` does")) }
}
