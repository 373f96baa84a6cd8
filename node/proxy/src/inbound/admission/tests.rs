use tokio::task::JoinSet;

use super::*;

struct Node {
    connections: Arc<Connections>,
    tasks: JoinSet<()>,
}

impl Node {
    fn new() -> Self {
        let limits = AdmissionLimits {
            connections_max: 3,
            connections_per_address_max: 2,
            spare_connections_max: 4,
            requests_max: 3,
            requests_per_address_max: 2,
        };
        Self { connections: Connections::new(limits), tasks: JoinSet::new() }
    }

    /// An empty address stands for a proxy.
    fn connect(&mut self, address: &str, is_tls: bool) -> Result<Rc<ConnectionPermit>, AdmissionError> {
        let permit = self.connections.permit();
        permit.enter(address.parse().ok(), is_tls)?;
        permit.set_task(self.tasks.spawn(std::future::pending()));
        Ok(Rc::new(permit))
    }

    fn busy(&mut self, address: &str) -> RequestPermit {
        self.connect(address, false).unwrap().request().unwrap()
    }

    fn is_open(&self, permit: &ConnectionPermit) -> bool {
        self.connections.table.lock().contains(permit.id)
    }
}

#[tokio::test]
async fn busy_connections_are_limited_by_address_and_in_all() {
    let mut node = Node::new();
    let (first, _second) = (node.busy("192.0.2.1"), node.busy("::ffff:192.0.2.1"));
    assert_eq!(node.connect("192.0.2.1", false).err(), Some(AdmissionError::AddressFull));
    let _third = node.busy("");
    assert_eq!(node.connect("2001:db8::1", false).err(), Some(AdmissionError::Full));
    drop(first);
    assert!(node.connect("192.0.2.1", false).is_ok());
    assert_eq!(node.connections.open(), 2);
}

#[tokio::test]
async fn requests_are_limited_by_address_and_in_all() {
    let mut node = Node::new();
    let [one, same, proxy] = ["192.0.2.1", "192.0.2.1", ""].map(|address| node.connect(address, false).unwrap());
    let (first, _second) = (one.request().unwrap(), same.request().unwrap());
    assert_eq!(one.request().err(), Some("requestsPerAddressMax"), "two for each address, over all connections");
    let _third = proxy.request().unwrap();
    assert_eq!(proxy.request().err(), Some("requestsMax"), "three in all");
    assert!(proxy.admin_call(Owner::default()).is_some());
    drop(first);
    let _proxied = proxy.request().unwrap();
    assert_eq!(node.connections.requests_in_flight(), 3);
}

#[tokio::test]
async fn only_an_idle_connection_of_the_same_address_makes_room() {
    let mut node = Node::new();
    let [other, busy, sending] = ["192.0.2.9", "192.0.2.1", "192.0.2.1"].map(|from| node.connect(from, false).unwrap());
    let _request = busy.request().unwrap();
    drop(sending.request());
    assert!(node.connect("192.0.2.1", false).is_err(), "a response is on its way");
    sending.set_sending(false);
    let _new = node.connect("192.0.2.1", false).unwrap();
    assert_eq!([&other, &busy, &sending].map(|permit| node.is_open(permit)), [true, true, false]);
    assert!(node.tasks.join_next().await.unwrap().unwrap_err().is_cancelled());
    assert!(sending.request().is_err(), "no request begins on an evicted connection");
}

#[tokio::test]
async fn an_administrator_keeps_a_spare_place_whatever_others_do() {
    let mut node = Node::new();
    let _busy = [node.busy("192.0.2.1"), node.busy("192.0.2.1"), node.busy("")];
    let admin = node.connect("192.0.2.1", true).unwrap();
    admin.set_control();
    let _silent: Vec<_> = (0..10).map(|_| node.connect("192.0.2.1", true).unwrap()).collect();
    assert!(node.is_open(&admin));
    admin.set_admin(1);
    let mut others = Vec::new();
    for last in [1, 1, 1, 2, 3, 4] {
        let other = node.connect(&format!("192.0.2.{last}"), true).unwrap();
        other.set_control();
        assert!(other.make_regular().is_err() && node.is_open(&other) && node.is_open(&admin));
        others.push(other);
    }
    assert!(node.connections.open() <= 3 + 4);
}

#[tokio::test]
async fn one_administrator_leaves_calls_for_the_others() {
    let connection = Node::new().connect("", false).unwrap();
    let owner = |user: &str, method: &str| Owner::new(crate::share::key(user), crate::share::key(method));
    let waiting: Vec<_> = std::iter::from_fn(|| connection.admin_call(owner("reader", "wait"))).collect();
    assert!(waiting.len() > 200 && connection.admin_call(owner("root", "delete")).is_some());
}
