//! Makes an `egress` Service, through which programs in a sandbox reach hosts.

use octelium_api::Kind;
use octelium_nouns::{Draft, SERVICE};

use super::{
    described::Described,
    done::{Done, Product},
    page::{Form, Step},
    place::Place,
};
use crate::console::{Console, Outcome, url};

const FIELDS: &str = "egress secret allow-group allow-user allow-team allow-everyone approve-writes writable \
                      secret-header secret-user rate-limit policy description";

pub(crate) async fn answer(console: &Console) -> Outcome {
    let place = Place::of(console, Kind::Service, "").await?;
    let lead = "An agent in a sandbox reaches only the hosts of its Services. The gateway adds the credential, so the agent holds none.";
    let mut form = Form::new(console, "Allow hosts for sandboxes", "Allow", lead).at(&place);
    let name = place.name(&form.add(place.name_field("Name", "github")));

    let mut described = Described::new(&mut form, &SERVICE, Draft::new(&SERVICE, &name), None);
    described.add_named(&mut form, FIELDS).await;
    if !described.input.has("egress") {
        form.refuse("egress", "name at least one host");
    }
    described.write(&mut form, &[("metadata.name", "name")]).await;
    if let Step::Show(page) = form.submit().await? {
        return Ok(page);
    }

    let command = format!("octeliumctl run --sandbox --service {name} -- bash");
    let done = Done {
        product: Product::new("Try it", command, "Programs inside use their usual URLs. It needs Linux."),
        next: vec![("Show the Service", url("/console/services", &[("name", &name)]))],
        ..Done::default()
    };
    Ok(done.show(&form, "Hosts for sandboxes", &format!("`{name}` is created")))
}
