//! Adds an MCP server to a new or an existing Service, and lists its tools.

use octelium_api::{
    Kind, Object,
    core::service::spec::{
        Mode,
        config::{Http, Mcp, Type},
    },
    name,
};
use octelium_nouns::SERVER;

use super::{
    access, checks,
    done::{Done, Product},
    field::{Control, Field},
    guided::Guided,
    host::{self, Host},
    notifier::require_url,
    page::{Form, Paths, Step},
    place::Place,
    secret::{self, Purpose},
};
use crate::{
    console::{Console, Outcome, url},
    words,
};

const ENDPOINT: &str = "/mcp";
const PATHS: Paths = &[
    ("metadata", "name"),
    ("upstream", "url"),
    ("mcp.auth", "key"),
    ("allow", "access"),
    ("servers", "server"),
    ("dynamicConfig", "server"),
];

pub(crate) async fn answer(console: &Console) -> Outcome {
    let wanted = console.parameter("service");
    let place = Place::of(console, Kind::Service, &wanted).await?;
    let mut services = host::services(console, &place, Mode::Mcp, &wanted).await;
    // A first entry in `servers` would replace the Service's own upstream.
    services.retain(|service| block(service).is_some_and(|block| !block.servers.is_empty()));
    let lead = "Agents find the tools of all your servers at one URL, and use them with their own log-in or key.";
    let mut form = Form::new(console, "Add an MCP server", "Add and check", lead).at(&place);
    let field = Field::text("server", "Name of the server").required();
    let server = form.add(field.hint("It begins the names of its tools: `github` gives `github_create_issue`."));
    if !name::is_plain(&server) {
        form.refuse("server", "use 2 to 40 lower-case letters, digits and hyphens");
    }

    let mut guided = Guided::new(&SERVER);
    guided.name_field = "server";
    let hint = "Such as `https://mcp.example.com/mcp`. A stdio server gets one from `octeliumctl mcp serve`.";
    let address = guided.ask(&mut form, "url", Field::text("url", "URL of the server").required().hint(hint));
    require_url(&mut form, "url", &address);

    let has_token = secret::add_token(&mut form, &mut guided);
    let is_personal = place.team.is_empty() && asks_for_accounts(&mut form, console);
    if is_personal && has_token {
        form.refuse("personal", "choose this or a token for everybody, not both");
    }
    guided.set("personal", "personal", is_personal.then_some(true));

    let host = Host::choose(&mut form, &place, &services, "tools", "tools").await;
    let hint = "The server's own names, such as `read_*`, separated by commas.";
    let field = Field::text("tools", "Only these tools").hint(hint).rare();
    guided.set("tool", "tools", access::list(&form.add(field)));
    let hint = "Separated by commas. By default none, as they may be meant for another server.";
    let field = Field::text("headers", "Callers' headers that it gets").hint(hint).rare();
    guided.set("forward-header", "headers", access::list(&form.add(field)));

    Box::pin(host.add(&mut form, guided, &server, PATHS, &[("data", "key"), ("", "server")])).await;
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }

    let short = words::service(&host.name);
    let secret = form.secret_name();
    let mut next = vec![("Create a key", url("/console/new-key", &[("team", &place.team), ("service", short)]))];
    if !console.surroundings.is_borrowed {
        next.insert(0, ("Call a tool in the playground", url("/playground", &[("service", short)])));
    }
    next.extend(Purpose::Server { service: &host.name, server: &server }.corrections(console, secret).await);
    let endpoint = host.stored.and_then(block).map(|block| block.endpoint.as_str()).filter(|path| !path.is_empty());
    let hint = "Give it to an MCP client, with a key in the header `Authorization: Bearer KEY`.";
    let done = Done {
        product: Product::new("URL for MCP clients", host.origin(console) + endpoint.unwrap_or(ENDPOINT), hint),
        check: Some(checks::tools_panel(console, &host.name, &server, secret, true).await),
        next,
        yaml: None,
    };
    Ok(done.show(&form, "MCP server", &format!("the Service `{short}` now serves the tools `{server}_*`")))
}

fn asks_for_accounts(form: &mut Form<'_>, console: &Console) -> bool {
    let field = Field::new(Control::Checkboxes, "personal", "Instead of a token")
        .choices([("yes", "Each person connects their own account")])
        .hint("For a server with OAuth. The gateway registers there by itself.");
    let is_chosen = !form.add_boxes(field).is_empty();
    if is_chosen && !console.logins.routes().offers_login {
        form.refuse("personal", "people have to log in for this, so set up single sign-on or passkeys first");
    }
    is_chosen
}

pub(super) fn block(service: &Object) -> Option<&Mcp> {
    let Object::Service(service) = service else { return None };
    match &service.spec.as_ref()?.config.as_ref()?.r#type {
        Some(Type::Mcp(block) | Type::Http(Http { mcp: Some(block), .. })) => Some(block),
        _ => None,
    }
}
