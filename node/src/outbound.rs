//! The [`HttpClient`] for the control plane's threads. The proxy's client belongs to one thread, so one thread serves them all.

use std::{
    pin::Pin,
    rc::Rc,
    sync::{Arc, OnceLock, Weak},
};

use octelium_consensus::spawn::spawn_local;
use octelium_http::{
    client::{Fetch, FetchError, Fetched, HttpClient, Limits},
    occupancy::{Occupancy, WhenFull},
};
use octelium_http1::{Pool, PoolLimits};
use octelium_proxy::upstream::{
    forward::{connect::Dialer, egress::Egress},
    outbound::Outbound,
};
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::{
    runtime::{Builder, LocalOptions},
    sync::{Semaphore, mpsc, oneshot},
    time::timeout,
};

/// The most requests under way. Others wait within their own time limit.
const REQUESTS_MAX: usize = 64;

/// The permits of each client that runs.
static PERMITS: Mutex<Vec<Weak<Semaphore>>> = Mutex::new(Vec::new());

type Job = (Fetch, Limits, oneshot::Sender<Result<Fetched, FetchError>>);

/// Its thread starts with the first request, and ends when this is dropped.
pub struct SharedClient {
    egress: Egress,
    pool: PoolLimits,
    /// `None`: the system's CAs are trusted.
    tls: Option<Arc<ClientConfig>>,
    jobs: OnceLock<mpsc::Sender<Job>>,
}

impl SharedClient {
    /// A client with the node's settings for upstreams.
    pub fn new(egress: Egress, pool: PoolLimits) -> Self {
        // Requests are rare, and nothing sweeps idle connections here.
        Self { egress, pool: PoolLimits { idle_max: 0, ..pool }, tls: None, jobs: OnceLock::new() }
    }

    /// The same with other settings for TLS.
    pub fn with_tls(self, tls: Arc<ClientConfig>) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// If the thread can't start, the channel is closed.
    fn start(&self) -> mpsc::Sender<Job> {
        let (sender, jobs) = mpsc::channel(1);
        let (egress, pool, tls) = (self.egress.clone(), self.pool.clone(), self.tls.clone());
        let thread = std::thread::Builder::new().name("outbound".to_owned()).spawn(move || {
            let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
            runtime.block_on(async {
                let dialer = tls.into_iter().fold(Dialer::new(egress), Dialer::with_default_tls);
                serve(Outbound { pool: Pool::new(pool), dialer: Rc::new(dialer) }, jobs).await
            });
            std::io::Result::Ok(())
        });
        drop(thread);
        sender
    }
}

async fn serve(client: Outbound, mut jobs: mpsc::Receiver<Job>) {
    let permits = Arc::new(Semaphore::new(REQUESTS_MAX));
    register(&permits);
    while let Some((fetch, limits, mut reply)) = jobs.recv().await
        && let Ok(permit) = permits.clone().acquire_owned().await
    {
        let client = client.clone();
        spawn_local(async move {
            // The slow names of one team must not take the lookups of those with other destinations.
            let owner = limits.destinations.as_ref().map_or("", |destinations| destinations.key());
            tokio::select! {
                fetched = Box::pin(client.fetch(fetch, &limits, owner, None)) => drop(reply.send(fetched)),
                () = reply.closed() => {}
            }
            drop(permit);
        });
    }
}

impl HttpClient for SharedClient {
    fn fetch(
        &self,
        fetch: Fetch,
        limits: Limits,
    ) -> Pin<Box<dyn Future<Output = Result<Fetched, FetchError>> + Send + '_>> {
        let within = limits.timeout;
        let asking = async move {
            let (reply, replied) = oneshot::channel();
            self.jobs.get_or_init(|| self.start()).send((fetch, limits, reply)).await.ok()?;
            replied.await.ok()
        };
        Box::pin(async move {
            let fetched = timeout(within, asking).await.map_err(|_| FetchError::Timeout(within))?;
            fetched.unwrap_or_else(|| Err(FetchError::Send("the client's thread doesn't run".to_owned())))
        })
    }
}

fn register(permits: &Arc<Semaphore>) {
    let mut all = PERMITS.lock();
    all.retain(|permits| permits.strong_count() > 0);
    all.push(Arc::downgrade(permits));
}

/// The requests of the busiest client.
pub fn occupancy() -> Occupancy {
    let free = PERMITS.lock().iter().filter_map(Weak::upgrade).map(|permits| permits.available_permits()).min();
    Occupancy::from_free("outbound_requests", WhenFull::Wait, free.unwrap_or(REQUESTS_MAX), REQUESTS_MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::{Method, StatusCode};
    use octelium_http::{Headers, client::Destinations};
    use tokio::{
        io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
        net::TcpListener,
    };

    use super::*;

    /// `/moved` redirects to `/`, which answers; `/silent` never does.
    async fn answer(listener: TcpListener) {
        let mut open = Vec::new();
        loop {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap() > 0 {}
            let response = match head.split(' ').nth(1) {
                Some("/moved") => "HTTP/1.1 302 Found\r\nlocation: /\r\ncontent-length: 0\r\n\r\n",
                Some("/") => "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello",
                _ => "",
            };
            stream.write_all(response.as_bytes()).await.unwrap();
            open.push(stream);
        }
    }

    #[tokio::test]
    async fn another_thread_fetches_within_its_limits() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut server = tokio::task::JoinSet::new();
        server.spawn(answer(listener));
        let client = SharedClient::new(Egress::default(), PoolLimits::default());
        let get = |path: &str, limits| {
            let url = format!("http://{address}{path}").parse().unwrap();
            client.fetch(Fetch { method: Method::GET, url, headers: Headers::new(), body: "".into() }, limits)
        };
        let limits =
            || Limits { timeout: Duration::from_secs(60), body_bytes_max: 5, redirects_max: 1, destinations: None };
        assert_eq!(get("/moved", limits()).await.unwrap().body, "hello");
        assert_eq!(get("/moved", Limits { redirects_max: 0, ..limits() }).await.unwrap().status, StatusCode::FOUND);
        let large = get("/", Limits { body_bytes_max: 4, ..limits() }).await;
        assert!(matches!(large, Err(FetchError::Body(StatusCode::OK, _))), "{large:?}");
        let public = Some(Arc::new(Destinations::parse(&[]).unwrap()));
        let private = get("/", Limits { destinations: public, ..limits() }).await.unwrap_err();
        assert!(private.to_string().contains("isn't allowed"), "{private}");
        let timeout = Duration::from_millis(50);
        assert_eq!(get("/silent", Limits { timeout, ..limits() }).await.unwrap_err(), FetchError::Timeout(timeout));
    }
}
