//! The sessions at servers that begin after a legacy client's own, so that its ID doesn't have them.
//!
//! The node that begins one tells all others, and a node that meets the client for the first time asks them. If two begin one at
//! the same moment, the earlier counts.

use std::{rc::Rc, sync::Arc, time::Duration};

use bytes::Bytes;
use octelium_actors::router::mcp::Server;
use octelium_mcp::{
    Link, Method,
    fields::{pack, unpack},
};
use tokio::time::timeout;

use super::{
    Client,
    letters::{KEPT_FOR, Letter},
    memory::{Key, Made, Topic},
};
use crate::Now;

/// How long a new session may take to get its log level, and then its stream.
const SETUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The link in an entry, if that is this server's. Entries begin with their time, by which they are sorted.
fn link_in(entry: &Bytes, server: &Server) -> Option<Link> {
    let [_, name, link] = unpack(&mut entry.clone())?;
    Link::decode(&link).filter(|_| name == server.name.as_bytes())
}

impl Client {
    /// The one that this node knows of, apart from the `lost` ones.
    pub(super) fn late_link(&self, server: &Server, lost: &[Link]) -> Option<Link> {
        let entries = self.proxy.mcp.post.kept_wishes(self.session_id())?;
        entries.iter().filter_map(|entry| link_in(entry, server)).find(|link| !lost.contains(link))
    }

    /// Asks the other nodes, unless this one has done so before. Returns whether all of them share such sessions.
    pub(super) async fn recall_links(&self) -> bool {
        let key = Key { server: 0, holder: self.session_id(), topic: Topic::Session };
        let make = async || Made(self.recall(self.session_id()).await, KEPT_FOR, 0);
        key.holder != 0 && self.proxy.mcp.recalled.get_or_make(key, self.asker(), |_| true, make).await
    }

    pub(super) async fn publish_link(&self, server: &Server, link: &Link) {
        let entry = pack(&[&Now::read().unix_nanos.to_be_bytes(), server.name.as_bytes(), &link.encode()]);
        let entry = Bytes::from(entry);
        // The letter is dropped if it takes too long. Other nodes then find the link by asking.
        self.proxy.mcp.post.wish(self.session_id(), self.request.owner(), |wishes| wishes.extend([entry.clone()]));
        self.tell_nodes(Letter::Add, self.session_id(), &entry).await;
    }

    pub(super) async fn withdraw_link(&self, server: &Server, link: &Link) {
        let entries = self.proxy.mcp.post.wishes(self.session_id());
        for entry in entries.iter().filter(|entry| link_in(entry, server).as_ref() == Some(link)) {
            self.tell_nodes(Letter::Remove, self.session_id(), entry).await;
        }
    }

    /// Makes a session that has just begun the client's, unless another node was faster. Returns the link that counts.
    pub(super) async fn adopt(self: &Rc<Self>, server: &Arc<Server>, own: Link, lost: &[Link]) -> Link {
        self.recall(self.session_id()).await;
        if self.late_link(server, lost).is_none() {
            self.publish_link(server, &own).await;
        }
        if let Some(earlier) = self.late_link(server, lost).filter(|link| *link != own) {
            self.withdraw_link(server, &own).await;
            self.hang_up(server, &own).await;
            return earlier;
        }
        if let Some(level) = self.proxy.mcp.post.wishes(self.address("level", b"")).first() {
            let params = format!(r#"{{"level":{}}}"#, String::from_utf8_lossy(level));
            let setting = async { self.ask(server, own.clone(), Method::SetLevel, &params).await?.response().await };
            timeout(SETUP_TIMEOUT, Box::pin(setting)).await.ok();
        }
        // A server may ask the questions of the first call on the session's own stream.
        let mut confirmation = self.mailbox(self.address("subscribed", server.name.as_bytes()));
        if self.reach(self.address("connected", server.name.as_bytes()), Bytes::new()).await {
            timeout(SETUP_TIMEOUT, confirmation.next()).await.ok();
        }
        own
    }
}
