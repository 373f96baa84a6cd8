"""What an administrator has set up in LiteLLM: some of it in its file, and the rest through its API."""

from typing import Any

import httpx
from redirect import MASTER_KEY, File
from rules import Json
from sides import LITELLM_PORT

URL = f"http://127.0.0.1:{LITELLM_PORT}"
# More than one page.
FURTHER_KEYS = 101
MODELS = {
    "main": {"model": "openai/gpt-4o", "temperature": 0.2},
    "spare": {"model": "groq/llama-3.3-70b-versatile"},
    "mini": {"model": "openai/gpt-5-mini"},
    "claude": {"model": "anthropic/claude-sonnet-4-5"},
    "gemini": {"model": "gemini/gemini-2.5-flash"},
    "azure": {"model": "azure/gpt-4o", "api_version": "2024-10-21"},
    "vectors": {"model": "openai/text-embedding-3-small"},
    # A call costs $1.10.
    "dear": {"model": "hosted_vllm/own", "input_cost_per_token": 0.1, "output_cost_per_token": 0},
}
# The others are in the database.
MODELS_IN_FILE = 2
ACCESS_GROUPS = {"claude": ["frontier"], "gemini": ["frontier"]}
CONFIG = {
    "model_list": [
        {"model_name": name, "litellm_params": params, "model_info": {"access_groups": ACCESS_GROUPS.get(name, [])}}
        for name, params in MODELS.items()
    ],
    "router_settings": {"num_retries": 1, "fallbacks": [{"main": ["spare"]}], "model_group_alias": {"default": "main"}},
    "litellm_settings": {"cache": True},
}
DOLLAR = {"max_budget": 1, "budget_duration": "30d"}
TEAMS = {"search": {"models": ["main", "vectors"], "max_budget": 500, "budget_duration": "1d"}, "poor": DOLLAR, "closed": {"blocked": True}}
USERS = {"ann": {"models": ["claude"]}, "bob": DOLLAR | {"rollover_max_budget": 2}, "eve": {}}
KEYS = {
    "all": {},
    "narrow": {"models": ["mini"], "duration": "30d"},
    "group": {"models": ["frontier"]},
    "team": {"team_id": "search", "models": ["all-team-models"]},
    "member": {"team_id": "search", "user_id": "eve"},
    "person": {"user_id": "ann"},
    "blocked": {"blocked": True},
    "expired": {"duration": "0s"},
    "closed-team": {"team_id": "closed"},
    "routes": {"allowed_routes": ["/v1/embeddings"]},
    "rate": {"rpm_limit": 1},
    "budget": DOLLAR,
    "tier": {"budget_id": "dollar"},
    "poor-team": {"team_id": "poor"},
    "poor-team-too": {"team_id": "poor"},
    "poor-person": {"user_id": "bob"},
    "two-calls": {"max_budget": 2},
    "windows": {"budget_limits": [{"max_budget": 50, "budget_duration": "1d"}]},
    "app": {},
}
# These keys use up a budget before the callers begin.
SPENT = ["budget", "tier", "poor-team", "poor-person", "app"]
ADMINISTRATOR = httpx.Client(base_url=URL, headers={"authorization": f"Bearer {MASTER_KEY}"}, timeout=600, trust_env=False)


def in_file(file: File) -> Json:
    general = file.config["general_settings"] | {"proxy_batch_write_at": 1}
    return file.config | {"model_list": file.config["model_list"][:MODELS_IN_FILE], "general_settings": general}


def post(path: str, **body: Any) -> Json:
    response = ADMINISTRATOR.post(path, json=body)
    assert response.is_success, (path, body, response.text)
    return response.json()


def create(file: File) -> dict[str, str]:
    """Fills the database, and returns each key by its alias."""
    for entry in file.config["model_list"][MODELS_IN_FILE:]:
        post("/model/new", **entry | {"litellm_params": entry["litellm_params"] | {"api_key": file.environment["DEFAULT_KEY"]}})
    post("/budget/new", budget_id="dollar", **DOLLAR)
    for name, settings in TEAMS.items():
        post("/team/new", team_id=name, team_alias=name.title(), **settings)
    for name, settings in USERS.items():
        post("/user/new", user_id=name, user_email=f"{name}@example.com", user_role="internal_user", auto_create_key=False, **settings)
    post("/team/member_add", team_id="search", member={"user_id": "eve", "role": "user"})

    keys = KEYS | {f"app-{number}": {"models": ["main"]} for number in range(FURTHER_KEYS)}
    created = {alias: post("/key/generate", key_alias=alias, **settings)["key"] for alias, settings in keys.items()}
    ADMINISTRATOR.put("/management/v1/apps/definition", json={"resource_type": "virtual_key"}).raise_for_status()
    [app] = ADMINISTRATOR.get("/key/list", params={"key_alias": "app", "return_full_object": True}).json()["keys"]
    post("/management/v1/apps", resource_id=app["key_id"], budget={"max_budget": 1})
    return created


def has_spent(aliases: list[str]) -> bool:
    """Whether the database knows of these keys' calls. LiteLLM writes them some seconds later."""
    pages = (ADMINISTRATOR.get("/key/list", params={"key_alias": alias, "return_full_object": True}) for alias in aliases)
    return all(any(key["spend"] for key in page.json()["keys"]) for page in pages)
