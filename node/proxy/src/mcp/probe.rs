//! Logs in to a server as a caller's first request would, without anything that the node remembers of its greeting.

use std::{rc::Rc, sync::Arc, time::Duration};

use octelium_actors::router::mcp::{Server, Servers};
use octelium_api::control::DependencyFault;
use octelium_mcp::{Json, Link, Method, Version};

use super::{Call, Client, turn::within};
use crate::{
    Now, RouteContext,
    exchange::Exchange,
    protocol::Protocol,
    respond::{Code, Rejection},
};

const GREETING_WITHIN: Duration = Duration::from_secs(15);
const LIST_WITHIN: Duration = Duration::from_secs(3);
const FOR_URL: &str = "Check the server's URL, that it runs, and that nodes can reach it.";

pub(crate) async fn run(
    cx: RouteContext<'_>,
    mut cause: Exchange,
    servers: &Arc<Servers>,
    server: &Arc<Server>,
) -> Result<(), DependencyFault> {
    let call = Rc::new(Call { version: Some(Version::MODERN).into(), ..Call::default() });
    let endpoint = cx.route.mcp.as_ref().and_then(|service| service.endpoint.as_deref());
    cause.request.target = endpoint.unwrap_or("/mcp").to_owned().into();
    cause.request.protocol = Protocol::Mcp(call.clone());
    let client = Client::new(cx, &cause, call, servers);

    let greeted = within(GREETING_WITHIN, Box::pin(greet(&client, server))).await;
    let link = greeted.map_err(|rejection| fault(server, &rejection))?.ok_or_else(|| DependencyFault {
        problem: "the server refuses both `initialize` and `server/discover`".to_owned(),
        remedy: FOR_URL.to_owned(),
        // Callers choose the path then, and the probe has only guessed it.
        is_warning: endpoint.is_none() && server.path.is_empty(),
    })?;

    // Some servers greet anybody, and ask for the credential only afterwards.
    let listing = Box::pin(client.exchange_greetings(server, link.clone(), Method::ListTools, "{}"));
    let listed = within(LIST_WITHIN, listing).await;
    Box::pin(client.hang_up(server, &link)).await;
    match listed {
        Err(rejection) if rejection.code == Code::UpstreamAuth => Err(fault(server, &rejection)),
        Ok(Some((result, _))) => {
            note_tools(server, Json::new(&result));
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Notes a list that has only one page, for the check of selectors.
fn note_tools(server: &Server, result: Json<'_>) {
    let [tools, cursor] = result.pick(["tools", "nextCursor"]);
    if tools.is_array() && !cursor.is_set() {
        let own_names = tools.items().filter_map(|tool| tool.get("name").text()).filter(|name| server.serves(name));
        let mut names = own_names.map(|name| format!("{}{name}", server.prefix).into());
        server.listed_tools.note(&mut names, true, Now::read().unix);
    }
}

async fn greet(client: &Rc<Client>, server: &Arc<Server>) -> Result<Option<Link>, Rejection> {
    if let Some(greeting) = client.initialize(server, &client.own_params("{}")).await? {
        return Ok(Some(greeting.link.clone()));
    }
    Ok(client.exchange_greetings(server, Link::MODERN, Method::Discover, "{}").await?.map(|_| Link::MODERN))
}

fn fault(server: &Server, rejection: &Rejection) -> DependencyFault {
    let (remedy, is_warning) = match rejection.code {
        Code::UpstreamAuth if server.config.auth.is_none() => {
            ("Give the server an `auth`, unless callers or plugins send its credential.", true)
        }
        Code::UpstreamAuth => ("Put a valid credential into the Secret of its `auth`, and check its scopes.", false),
        Code::SecretUnavailable => ("Put a valid credential into the Secret of its `auth`.", false),
        Code::TokenUnavailable => ("Check the client's ID, secret, scopes and token URL in its `auth`.", false),
        Code::UpstreamRateLimited => ("If this lasts, raise the server's quota.", true),
        _ => (FOR_URL, false),
    };
    let problem = format!("{}: {}", rejection.code.text(), rejection.cause);
    DependencyFault { problem, remedy: remedy.to_owned(), is_warning }
}
