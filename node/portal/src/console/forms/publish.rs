//! Publishes an HTTP API as a Service.

use octelium_api::{Kind, name};
use octelium_tokens::browser::origin_of;
use serde_json::json;

use super::{
    access,
    done::{Done, Product},
    field::{Control, Field},
    page::{Form, Step},
    place::Place,
    secret::Purpose,
};
use crate::console::{Console, Outcome, url};

pub async fn answer(console: &Console) -> Outcome {
    let place = Place::of(console, Kind::Service, "").await?;
    let lead = "The API gets an address at the gateway, which checks every caller and records every request.";
    let mut form = Form::new(console, "Publish an API", "Publish", lead).at(&place);
    let name = place.name(&form.add(place.name_field("Name", "orders")));
    let field = Field::text("url", "URL of the server").required();
    let address = form.add(field.hint("Where the gateway sends requests, such as `http://orders.internal:8000`."));
    let audience = access::add_audience(&mut form, &place, "Others need a Policy that allows them.").await;
    let field = Field::new(Control::Secret, "key", "Token for the server");
    let key =
        form.add(field.hint("The gateway adds it to each request. It is stored as a Secret, which callers never see."));
    let field = Field::text("header", "Header for the token").rare();
    let header = form.add(field.hint("Such as `X-Api-Key`. By default, it is sent as `Authorization: Bearer TOKEN`."));
    let description = form.add(Field::text("description", "Description").hint("People see it in their portal.").rare());
    let field = Field::new(Control::Document, "openapi", "OpenAPI document");
    let document = form
        .add(field.hint("YAML or JSON. People then get documentation, and requests that don't fit it are refused."));

    let mut config = json!({ "upstream": { "url": address } });
    let secret = if key.is_empty() { String::new() } else { place.derived(&name, "token") };
    if !key.is_empty() {
        let manifest = json!({ "metadata": { "name": secret }, "spec": {}, "data": { "value": key } });
        form.create(Kind::Secret, &manifest, &[("data", "key"), ("", "name")]);
        config["http"]["auth"] = match header.is_empty() {
            true => json!({ "bearer": { "fromSecret": secret } }),
            false => json!({ "custom": { "header": header, "value": { "fromSecret": secret } } }),
        };
    } else if !header.is_empty() {
        form.refuse("key", "fill this in, or leave its header empty");
    }
    if !document.is_empty() {
        let stored = place.derived(&name, "openapi");
        let manifest = json!({ "metadata": { "name": stored }, "spec": {}, "data": { "value": document } });
        form.create(Kind::Config, &manifest, &[("data", "openapi"), ("", "name")]);
        config["http"]["openapi"] = json!({ "fromConfig": stored });
    }
    let spec = json!({ "mode": "HTTP", "isPublic": true, "config": config, "authorization": { "inlinePolicies": audience.policies(None) } });
    let paths = &[
        ("upstream", "url"),
        ("custom.header", "header"),
        ("http.auth", "key"),
        ("openapi", "openapi"),
        ("authorization", "access"),
        ("description", "description"),
        ("", "name"),
    ];
    form.create(
        Kind::Service,
        &json!({ "metadata": { "name": name, "description": description }, "spec": spec }),
        paths,
    );
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }

    let around = &console.surroundings;
    let public = origin_of(&name::hosts(&name, &around.domain).public_fqdn, &around.origin);
    let mut next = vec![
        ("Create a key", url("/console/new-key", &[("team", &place.team)])),
        ("Show the Service", url("/console/services", &[("name", &name)])),
    ];
    next.extend(Purpose::Api { service: &name }.corrections(console, &secret).await);
    let done = Done {
        product: Product::new(
            "Its URL",
            public,
            "Programs call it with a key, in the header `Authorization: Bearer KEY`.",
        ),
        next,
        ..Done::default()
    };
    Ok(done.show(&form, "Published API", &format!("`{name}` is published")))
}
