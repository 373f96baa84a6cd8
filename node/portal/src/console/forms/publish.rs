//! Publishes an HTTP API or a web application as a Service.

use octelium_api::{Kind, Object, a2a, name};
use octelium_nouns::{Draft, SERVICE};
use octelium_tokens::browser::origin_of;

use super::{
    access,
    done::{Done, Product},
    field::{Control, Field},
    guided::Guided,
    page::{Form, Paths, Step},
    place::Place,
    secret::{self, Purpose},
};
use crate::console::{Console, Outcome, url};

const PATHS: Paths = &[
    ("metadata", "name"),
    ("data", "openapi"),
    ("http.auth", "key"),
    ("upstream", "url"),
    ("openapi", "openapi"),
    ("allow", "access"),
    ("", "name"),
];

pub(crate) async fn answer(console: &Console) -> Outcome {
    let place = Place::of(console, Kind::Service, "").await?;
    let lead = "The API gets an address at the gateway, which checks every caller and records every request.";
    let mut form = Form::new(console, "Publish an API", "Publish", lead).at(&place);
    let name = place.name(&form.add(place.name_field("Name", "orders")));
    let mut guided = Guided::new(&SERVICE);
    let hint = "Where the gateway sends requests, such as `http://orders.internal:8000/api/v2`.";
    guided.ask(&mut form, "upstream", Field::text("url", "URL of the server").required().hint(hint));
    let modes = [("", "An API, which programs call"), ("WEB", "A web application, which people open")];
    let mode = form.add(Field::select("mode", "What it is", modes));
    guided.set("web", "mode", (!mode.is_empty()).then_some(true));

    let mut draft = Draft::new(&SERVICE, &name);
    let hint = "You can change this later, on the Service's page.";
    access::add_audience(&mut form, &place, false, hint).await.admit(&mut guided, &mut draft);
    secret::add_token(&mut form, &mut guided);

    let field = Field::text("description", "Description").hint("People see it in their portal.");
    guided.ask(&mut form, "description", field.rare());
    let field = Field::new(Control::Document, "openapi", "OpenAPI document").rare();
    let hint = "YAML or JSON. People then get documentation, and requests that don't fit it are refused.";
    guided.ask(&mut form, "openapi", field.hint(hint));

    guided.omit(&["mcp-server", "egress", "writable", "approve-writes", "allow-everyone"]);
    guided.create(&mut form, draft, PATHS).await;
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }

    let around = &console.surroundings;
    let public = origin_of(&name::hosts(&name, &around.domain).public_fqdn, &around.origin);
    let mut next = vec![
        ("Check the upstream", url("/console/check-service", &[("name", &name::canonical_service(&name))])),
        ("Create a key", url("/console/new-key", &[("team", &place.team), ("service", &name)])),
    ];
    if !is_agent(console, &name).await {
        next.push(("Add a route", url("/console/route", &[("service", &name)])));
    }
    next.push(("Show the Service", url("/console/services", &[("name", &name)])));
    next.extend(Purpose::Api { service: &name }.corrections(console, form.secret_name()).await);
    let done = Done {
        product: Product::new(
            "Its URL",
            public,
            if mode.is_empty() {
                "Programs call it with a key, in the header `Authorization: Bearer KEY`."
            } else {
                "People open it in a browser, or from their portal."
            },
        ),
        next,
        ..Done::default()
    };
    Ok(done.show(&form, "Published API", &format!("`{name}` is published")))
}

/// Reads the stored Service, since several of the form's fields make it an agent's.
async fn is_agent(console: &Console, name: &str) -> bool {
    let Some(Object::Service(service)) = console.find(Kind::Service, name).await else { return false };
    service.spec.as_ref().is_some_and(a2a::is_served)
}
