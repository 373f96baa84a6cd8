//! What workers read of a person's connection to an upstream. The control plane writes it, with the rest.

use octelium_consensus::SealingKey;
use serde::{Deserialize, Serialize};

use crate::seal;

/// The member `access` of a connection.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Access {
    pub token: String,
    /// From then on, the control plane is asked for the token.
    pub renew_unix: i64,
}

impl Access {
    /// Opens the key of this name.
    pub fn open(sealing: &SealingKey, name: &str, sealed: &[u8]) -> Option<Self> {
        #[derive(Deserialize)]
        struct Connection {
            access: Access,
        }
        serde_json::from_slice::<Connection>(&seal::open_key(sealing, name, sealed)?).ok().map(|it| it.access)
    }
}
