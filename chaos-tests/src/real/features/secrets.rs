//! Makes tokens, and public Services that each have a Secret, and changes those Secrets. ACME orders a certificate for each Service.

use std::sync::Arc;

use anyhow::Result;
use tokio::time::sleep;

use super::{
    FIRST_MEMBER, Features,
    claims::{self, Proof, Question},
};
use crate::{
    real::{client::request, nodes::DOMAIN, servers::AS_EXPECTED},
    sim::Random,
};

const TOKEN: &str = "uses of a token";
const VALUE: &str = "uses of a Secret";
const REPLACED: &str = "looks at a Secret's old value";
pub const DEEDS: [&str; 3] = [TOKEN, VALUE, REPLACED];

pub async fn run(features: Arc<Features>, mut random: Random) {
    // Sites, each with the claim of its Secret. After a change that may still come, a site is left alone.
    let mut sites = Vec::new();
    for number in 2..u64::MAX {
        add_token(&features, &mut random, number).await.ok();
        let claim = add_site(&features, features.world.any(&mut random), number).await;
        sites.extend(claim.ok().map(|claim| (number, claim)));
        for version in [2 * number, 2 * number + 1] {
            sleep(features.pace / 2).await;
            if !sites.is_empty() {
                let (site, claim) = sites.swap_remove(random.below(sites.len() as u64) as usize);
                let changed = change(&features, features.world.any(&mut random), (site, claim), version).await;
                sites.extend(changed.ok().map(|claim| (site, claim)));
            }
        }
    }
}

async fn add_token(features: &Features, random: &mut Random, number: u64) -> Result<usize> {
    let token = features.world.visitor(random, FIRST_MEMBER + number).await?;
    let asked = request("GET /", &format!("closed.{DOMAIN}"), &format!("Authorization: Bearer {token}\r\n"), "");
    let proof = Proof { deeds: [TOKEN; 2], question: Question::Request(asked), expected: "ok".to_owned() };
    Ok(claims::add(features, format!("token {number}"), true, proof).await)
}

fn secret(site: u64, version: u64) -> String {
    format!("kind: Secret\nmetadata: {{name: site-{site}}}\nspec: {{}}\ndata: {{value: value-{site}-{version}}}\n")
}

async fn add_site(features: &Features, node: usize, site: u64) -> Result<usize> {
    let service = include_str!("secrets.yaml").replace("%UPSTREAM%", &features.servers.upstream.to_string());
    let text = secret(site, 0) + "---\n" + &service.replace("%NAME%", &format!("site-{site}"));
    features.world.api(node).await?.apply(&text).await?;
    features.hosts.lock().push(format!("site-{site}.{DOMAIN}"));
    Ok(claim(features, site, 0).await)
}

async fn change(features: &Features, node: usize, (site, old): (u64, usize), version: u64) -> Result<usize> {
    let (api, text) = (features.world.api(node).await?, secret(site, version));
    claims::end(features, &[old], async { api.apply(&text).await.map(drop) }).await?;
    Ok(claim(features, site, version).await)
}

async fn claim(features: &Features, site: u64, version: u64) -> usize {
    let headers = format!("Authorization: Bearer {}\r\nX-Expected: Bearer value-{site}-{version}\r\n", features.member);
    let question = Question::Request(request("GET /", &format!("site-{site}.{DOMAIN}"), &headers, ""));
    let proof = Proof { deeds: [VALUE, REPLACED], question, expected: AS_EXPECTED.to_owned() };
    claims::add(features, format!("version {version} of the Secret site-{site}"), true, proof).await
}
