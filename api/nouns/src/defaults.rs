//! What a Namespace gives its Services.

use crate::{Field, headers};

pub const FIELDS: [Field; 3] = [
    Field::new(
        "rate-limit",
        "Default rate limit",
        "COUNT/PERIOD",
        "The most requests of each User at each Service that has no rate limit of its own, such as `100/minute`",
    )
    .at("spec.defaults.rateLimit"),
    Field::new(
        "cors-origin",
        "Default origins for CORS",
        "ORIGIN",
        "Let the pages of this origin, such as `https://app.example.com`, call the Services that have no CORS rules of their own",
    )
    .at("spec.defaults.cors.allowOriginStringMatch")
    .list()
    .rare(),
    Field::flag("cors-credentials", "Cookies from those origins", "Let those pages act for whoever is logged in")
        .at("spec.defaults.cors.allowCredentials")
        .rare(),
];

pub const HEADERS: [Field; 4] = headers::fields([
    "spec.defaults.header.addRequestHeaders",
    "spec.defaults.header.removeRequestHeaders",
    "spec.defaults.header.addResponseHeaders",
    "spec.defaults.header.removeResponseHeaders",
]);
