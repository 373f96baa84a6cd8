//! Unseals Secrets for upstream requests. Each worker caches the header values.

use std::{cell::RefCell, sync::Arc};

use base64::Engine;
use http::HeaderValue;
use octelium_actors::router::Routes;
use octelium_api::text;
use octelium_consensus::{SealingKey, Stored};
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_policy::BoundedMap;
use zeroize::Zeroizing;

use crate::respond::{Code, Rejection};

/// The most header values that a worker caches.
const OPENED_MAX: usize = 4096;

/// The unsealed Secrets of one worker.
pub struct Secrets {
    sealing: Arc<SealingKey>,
    opened: RefCell<BoundedMap<Key, (Arc<Stored>, HeaderValue), OPENED_MAX>>,
}

#[derive(PartialEq, Eq, Hash)]
struct Key {
    secret: Arc<str>,
    format: HeaderFormat,
}

/// How a Secret is written into a header.
#[derive(PartialEq, Eq, Hash, Clone)]
pub enum HeaderFormat {
    Bearer,
    /// `Basic …`, for this user name.
    Basic(Arc<str>),
    /// As it is.
    Plain,
}

impl Secrets {
    /// An empty cache.
    pub fn new(sealing: Arc<SealingKey>) -> Self {
        Self { sealing, opened: RefCell::default() }
    }

    /// A header with a Secret in it.
    ///
    /// # Errors
    /// If the Secret is missing, can't be opened or can't stand in a header: nothing may be sent without it.
    pub fn header(&self, routes: &Routes, secret: &Arc<str>, format: HeaderFormat) -> Result<HeaderValue, Rejection> {
        self.value(routes, secret, format).map_err(|cause| Rejection::new(Code::SecretUnavailable, cause))
    }

    /// Unseals the Secret of this name.
    ///
    /// # Errors
    /// A sentence, if its seal can't be opened.
    pub fn open(&self, name: &str, stored: &Stored) -> Result<Zeroizing<Vec<u8>>, String> {
        let opened = octelium_tokens::seal::open_data(&self.sealing, stored);
        opened.ok_or_else(|| format!("Secret `{name}` can't be opened"))
    }

    fn value(&self, routes: &Routes, secret: &Arc<str>, format: HeaderFormat) -> Result<HeaderValue, String> {
        let stored = routes.secrets.get(secret).ok_or_else(|| format!("Secret `{secret}` does not exist"))?;
        let key = Key { secret: secret.clone(), format };
        let mut opened = self.opened.borrow_mut();
        if let Some((of, value)) = opened.get(&key)
            && Arc::ptr_eq(of, stored)
        {
            return Ok(value.clone());
        }
        // No manifest can name it, but an expression could.
        if octelium_api::route::is_secret(secret) {
            return Err(format!("Secret `{secret}` belongs to Kubernetes' routes"));
        }
        let plain = self.open(secret, stored)?;
        let plain = text::secret(&plain);
        let bytes = match &key.format {
            HeaderFormat::Bearer => [b"Bearer ", plain].concat(),
            HeaderFormat::Basic(username) => {
                let pair = [username.as_bytes(), b":", plain].concat();
                format!("Basic {}", base64::engine::general_purpose::STANDARD.encode(pair)).into_bytes()
            }
            HeaderFormat::Plain => plain.to_vec(),
        };
        let mut value =
            HeaderValue::from_bytes(&bytes).map_err(|_| format!("Secret `{secret}` isn't valid in a header"))?;
        value.set_sensitive(true);
        opened.insert(key, (stored.clone(), value.clone()));
        Ok(value)
    }

    pub(crate) fn occupancy(&self) -> Occupancy {
        Occupancy::new("secrets", WhenFull::Evict, self.opened.borrow().count(), OPENED_MAX)
    }
}
