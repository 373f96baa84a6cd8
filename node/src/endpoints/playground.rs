//! Makes the requests that the portal sends to Services as its visitor.

use std::{rc::Rc, sync::Arc};

use octelium_http::Response;
use octelium_portal::gateway::{self, Listed, Play, Question, Target, Wanted};
use octelium_proxy::{
    Proxy,
    exchange::{Caller, Request},
    playground::{Chat, Problem, Visitor},
};
use tokio::sync::mpsc;

fn visitor<'a>(proxy: &'a Rc<Proxy>, page: &'a Request, target: &Target) -> Result<Visitor<'a>, Problem> {
    let caller = Caller { session: Arc::clone(&target.session), token: target.token };
    Visitor::new(proxy, page, caller, target.route.clone())
}

/// Fetches lists for a page, and ends when that is made.
pub(crate) async fn serve(proxy: &Rc<Proxy>, page: &Request, mut questions: mpsc::Receiver<Question>) {
    while let Some(Question { target, wants_tools, reply }) = questions.recv().await {
        let listed = match visitor(proxy, page, &target) {
            Ok(visitor) if wants_tools => visitor.tools().await.map(|tools| Listed { tools, ..Listed::default() }),
            Ok(visitor) => visitor.models().await.map(|(models, config)| Listed { models, config, tools: Vec::new() }),
            Err(problem) => Err(problem),
        };
        let shown = |Problem { message, id, code, link }| gateway::Problem { message, id, code, link };
        reply.send(listed.map_err(shown)).ok(); // the page may have failed meanwhile
    }
}

/// Makes a call of the playground.
pub(crate) async fn play(proxy: &Rc<Proxy>, page: &Request, Play { target, wanted }: Play) -> Response {
    // A browser that closes its side has left, and a provider goes on charging until the gateway closes.
    page.interims.end_at_half_close();
    match (visitor(proxy, page, &target), wanted) {
        (Ok(visitor), Wanted::Chat { model, system, turns }) => visitor.chat(&Chat { model, system, turns }).await,
        (Ok(visitor), Wanted::Tool { name, arguments, schema }) => visitor.call_tool(&name, &arguments, &schema).await,
        (Err(problem), _) => problem.into_response(),
    }
}
