//! A CA for workloads, and a node that trusts it.

use std::sync::Arc;

use aws_lc_rs::digest;
use octelium_node::config::Settings;
use rcgen::{BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair, SanType};
use rustls::{
    ClientConfig, RootCertStore, SupportedProtocolVersion,
    crypto::aws_lc_rs::sign::any_supported_type,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
    sign::{CertifiedKey, SingleCertAndKey},
};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::support::{
    cluster::Cluster,
    http::{Answer, Call, Connection, full, get},
    manifest::{merge, resource, service},
    upstream::Upstream,
};

pub const BILLING: &str = "spiffe://corp.test/ns/shop/sa/billing";

pub struct Ca {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
    /// What a caller sends after its own certificate.
    chain: Vec<CertificateDer<'static>>,
}

/// What a caller has.
pub struct Certificate {
    pub chain: Vec<CertificateDer<'static>>,
    pub key: KeyPair,
    pub pem: String,
}

fn of_ca(name: &str, edit: impl FnOnce(&mut CertificateParams)) -> (CertificateParams, KeyPair) {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, name);
    edit(&mut params);
    (params, KeyPair::generate().unwrap())
}

pub fn with_uris(uris: &[&str]) -> impl FnOnce(&mut CertificateParams) {
    move |params| params.subject_alt_names.extend(uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())))
}

impl Ca {
    pub fn new(name: &str) -> Self {
        Self::with(name, |_| {})
    }

    pub fn with(name: &str, edit: impl FnOnce(&mut CertificateParams)) -> Self {
        let (params, key) = of_ca(name, edit);
        let pem = params.self_signed(&key).unwrap().pem();
        Self { issuer: Issuer::new(params, key), pem, chain: Vec::new() }
    }

    pub fn intermediate(&self, edit: impl FnOnce(&mut CertificateParams)) -> Self {
        let (params, key) = of_ca("intermediate", edit);
        let signed = params.signed_by(&key, &self.issuer).unwrap();
        Self { issuer: Issuer::new(params, key), pem: signed.pem(), chain: vec![signed.der().clone()] }
    }

    pub fn issue(&self, dns_names: &[&str], edit: impl FnOnce(&mut CertificateParams)) -> Certificate {
        let names: Vec<_> = dns_names.iter().map(|name| (*name).to_owned()).collect();
        let (mut params, key) = (CertificateParams::new(names).unwrap(), KeyPair::generate().unwrap());
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "corp");
        edit(&mut params);
        let signed = params.signed_by(&key, &self.issuer).unwrap();
        Certificate { chain: [std::slice::from_ref(signed.der()), &self.chain].concat(), key, pem: signed.pem() }
    }

    /// One for [`BILLING`].
    pub fn svid(&self, edit: impl FnOnce(&mut CertificateParams)) -> Certificate {
        self.issue(&[], |params| {
            with_uris(&[BILLING])(params);
            edit(params);
        })
    }
}

impl Certificate {
    pub fn fingerprint(&self) -> String {
        let digest = digest::digest(&digest::SHA256, &self.chain[0]);
        digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
    }
}

pub fn provider(name: &str, trusted: &[&Ca]) -> Value {
    let bundle: String = trusted.iter().map(|ca| ca.pem.as_str()).collect();
    resource("IdentityProvider", name, json!({ "clientCertificate": { "trustedCAs": [bundle] } }))
}

pub fn user(name: &str, identifier: &str) -> Value {
    let identities = json!([{ "identityProvider": "mesh", "identifier": identifier }]);
    resource("User", name, json!({ "type": "WORKLOAD", "authentication": { "identities": identities } }))
}

/// The Service `api` takes the certificates of the provider `mesh`, at which the User `billing` is [`BILLING`].
pub struct Site {
    pub cluster: Cluster,
    pub ca: Ca,
    pub upstream: Upstream,
}

impl Site {
    pub async fn start() -> Self {
        Self::with(Settings::default()).await
    }

    pub async fn with(settings: Settings) -> Self {
        let site = Self { cluster: Cluster::with(settings).await, ca: Ca::new("mesh"), upstream: Upstream::ok().await };
        site.apply(&[provider("mesh", &[&site.ca]), user("billing", BILLING), site.service("api", json!({}))]).await;
        site
    }

    pub async fn apply(&self, documents: &[Value]) {
        self.cluster.api.apply(documents).await;
    }

    pub fn service(&self, name: &str, more: Value) -> Value {
        let mut made =
            service(name, &self.upstream.url(), json!({ "authentication": { "certificateProviders": ["mesh"] } }));
        merge(&mut made["spec"], more);
        made
    }

    /// It shows its certificate whenever it is asked, even if the key is another.
    pub fn client(
        &self,
        certificate: Option<&Certificate>,
        version: &'static SupportedProtocolVersion,
    ) -> ClientConfig {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(CertificateDer::pem_file_iter(&self.cluster.node.ca_file).unwrap().flatten());
        let builder = ClientConfig::builder_with_protocol_versions(&[version]).with_root_certificates(roots);
        let Some(Certificate { chain, key, .. }) = certificate else { return builder.with_no_client_auth() };
        let key = any_supported_type(&PrivateKeyDer::try_from(key.serialize_der()).unwrap()).unwrap();
        builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain.clone(), key))))
    }

    pub async fn handshake(&self, host: &str, client: &ClientConfig) -> std::io::Result<TlsStream<TcpStream>> {
        let stream = TcpStream::connect(self.cluster.https).await.unwrap();
        stream.set_nodelay(true).unwrap();
        TlsConnector::from(Arc::new(client.clone())).connect(ServerName::try_from(full(host)).unwrap(), stream).await
    }

    pub async fn connect(&self, host: &str, client: &ClientConfig) -> Connection {
        Connection::over(self.handshake(host, client).await.unwrap())
    }

    /// Over a new connection to `api`.
    pub async fn call(&self, certificate: &Certificate, call: &Call) -> Answer {
        self.connect("api", &self.client(Some(certificate), &rustls::version::TLS13)).await.call(call).await
    }

    pub async fn refuses(&self, certificate: &Certificate, cause: &str) {
        self.assert_refused(&self.call(certificate, &get("api", "/")).await, 401, cause).await;
    }

    pub async fn assert_refused(&self, answer: &Answer, status: u16, cause: &str) {
        assert_eq!(answer.status, status, "{cause}: {answer:?}");
        let record = self.cluster.record_of(answer).await;
        assert!(record["error"]["cause"].as_str().unwrap().contains(cause), "{cause}: {record}");
    }
}
