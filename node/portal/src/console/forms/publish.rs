//! Publishes an HTTP API or a web application as a Service.

use octelium_api::{Kind, Object, a2a, name};
use octelium_tokens::browser::origin_of;
use serde_json::json;

use super::{
    access,
    described::Rest,
    done::{Done, Product},
    field::{Control, Field},
    page::{Form, Step},
    place::Place,
    secret::{Purpose, Token},
};
use crate::console::{Console, Outcome, url};

const REST: Rest = Rest {
    noun: &octelium_nouns::SERVICE,
    asked: "upstream web mcp-server egress writable approve-writes allow-everyone secret secret-header openapi description",
};

pub(crate) async fn answer(console: &Console) -> Outcome {
    let place = Place::of(console, Kind::Service, "").await?;
    let lead = "The API gets an address at the gateway, which checks every caller and records every request.";
    let mut form = Form::new(console, "Publish an API", "Publish", lead).at(&place);
    let name = place.name(&form.add(place.name_field("Name", "orders")));
    let field = Field::text("url", "URL of the server").required();
    let address =
        form.add(field.hint("Where the gateway sends requests, such as `http://orders.internal:8000/api/v2`."));
    let modes = [("", "An API, which programs call"), ("WEB", "A web application, which people open")];
    let mode = form.add(Field::select("mode", "What it is", modes));
    let audience =
        access::add_audience(&mut form, &place, false, "You can change this later, on the Service's page.").await;
    let token = Token::add(&mut form);
    let description = form.add(Field::text("description", "Description").hint("People see it in their portal.").rare());
    let field = Field::new(Control::Document, "openapi", "OpenAPI document").rare();
    let document = form
        .add(field.hint("YAML or JSON. People then get documentation, and requests that don't fit it are refused."));

    let mut spec = json!({ "upstream": address });
    if !mode.is_empty() {
        spec["mode"] = json!(mode);
    }
    audience.admit_to_service(&mut spec);
    let secret = token.store(&mut form, place.derived(&name, "token"), &[("data", "key"), ("", "name")]);
    if !secret.is_empty() {
        spec["config"]["http"]["auth"] = token.auth(&secret);
    }
    if !document.is_empty() {
        let stored = place.derived(&name, "openapi");
        let manifest = json!({ "metadata": { "name": stored }, "spec": {}, "data": { "value": document } });
        form.create(Kind::Config, &manifest, &[("data", "openapi"), ("", "name")]);
        spec["config"]["http"]["openapi"] = json!({ "fromConfig": stored });
    }
    let paths = &[
        ("upstream", "url"),
        ("custom.header", "header"),
        ("http.auth", "key"),
        ("openapi", "openapi"),
        ("authorization", "access"),
        ("allow", "access"),
        ("description", "description"),
        ("", "name"),
    ];
    form.create(
        Kind::Service,
        &json!({ "metadata": { "name": name, "description": description }, "spec": spec }),
        paths,
    );
    REST.add(&mut form, &name).await;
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
    next.extend(Purpose::Api { service: &name }.corrections(console, &secret).await);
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
