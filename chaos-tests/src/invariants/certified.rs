//! After the faults, all nodes serve each name with the same certificate of the CA, and few orders were wasted.

/// The certificate that a node shows, or why that isn't one of the CA for the name.
pub type Shown = Result<Vec<u8>, String>;

/// What the CA and the nodes show at the end.
#[derive(Debug, Clone, Default)]
pub struct Certificates {
    /// For each name and node.
    pub served: Vec<(String, Vec<Shown>)>,
    pub orders: usize,
    /// Orders whose challenge failed, as at a node that was killed.
    pub invalid: usize,
}

/// What was broken.
pub fn broken(Certificates { served, orders, invalid }: &Certificates) -> Vec<String> {
    let wrong = |(name, at_nodes): &(String, Vec<Shown>)| {
        at_nodes.iter().enumerate().find_map(|(node, served)| match served {
            Err(why) => Some(format!("acme: node {node} has no certificate of the CA for {name}: {why}")),
            Ok(_) => (*served != at_nodes[0]).then(|| format!("acme: nodes 0 and {node} differ for {name}")),
        })
    };
    let mut broken: Vec<_> = served.iter().filter_map(wrong).take(3).collect();
    // A leader that loses its place before an order is in the log leaves that order behind.
    if *orders > 2 * served.len() + invalid {
        broken.push(format!("acme: {orders} orders, {invalid} of them invalid, for {} names", served.len()));
    }
    broken
}
