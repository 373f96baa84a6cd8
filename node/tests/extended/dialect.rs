//! Holds `api/formats/llm/src/dialect/litellm.txt` to the names that the installed LiteLLM has.

use std::process::Command;

use octelium_llm::{Alias, Protocol, Recognized, dialect};
use serde_json::Value;

use crate::support::tool;

const NAMES: &str = r#"
import json, re
from litellm.proxy._types import LiteLLMRoutes as routes
from litellm.proxy.auth.auth_utils import _BANNED_REQUEST_BODY_PARAMS as banned
from litellm.proxy.litellm_pre_call_utils import _UNTRUSTED_ROOT_CONTROL_FIELDS as untrusted
from litellm.types.utils import all_litellm_params

paths = {*routes.llm_api_routes.value, *routes.info_routes.value} - set(routes.mapped_pass_through_routes.value)
paths = [re.sub(r"\{.*?\}|\*", "x", path.partition("?")[0]) for path in sorted(paths)]
print(json.dumps({"members": [*all_litellm_params, *banned, *untrusted], "paths": paths}))
"#;

#[test]
fn the_table_has_every_parameter_and_callers_route_of_litellm() {
    let Some(python) = tool("litellm/bin/python") else { return };
    let home = tempfile::tempdir().unwrap();
    let mut command = Command::new(python);
    command.args(["-B", "-c", NAMES]).current_dir(home.path()).env_clear().env("HOME", home.path());
    // Otherwise it downloads prices, and looks for a `.env`.
    command.env("LITELLM_LOCAL_MODEL_COST_MAP", "True").env("LITELLM_MODE", "PRODUCTION");
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let lists: Value = serde_json::from_slice(&output.stdout).unwrap();
    let names = |list: &str| lists[list].as_array().unwrap().iter().map(|name| name.as_str().unwrap());
    assert!(names("members").count() > 300 && names("paths").count() > 150);

    let is_decided = |method: &str, path: &str| {
        let is_standard = Recognized::of(method, path, Protocol::OpenAi).is_some() || Alias::of(method, path).is_some();
        is_standard || dialect::path(method, path).is_some()
    };
    let members = names("members").filter(|name| !dialect::has_member(name));
    let paths = names("paths").filter(|path| !is_decided("GET", path) && !is_decided("POST", path));
    let missing: Vec<_> = members.chain(paths).collect();
    assert!(missing.is_empty(), "litellm.txt must map, consume or refuse {missing:?}");
}
