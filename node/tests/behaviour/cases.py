"""The pairs of caller and request, in the order in which they are sent. directory.py says who the callers are."""

from browser import NAVIGATION
from calls import api, batch, chat, get, http, http2, mcp, post, tool, upload, websocket
from gateway import DOMAIN, TRUSTED_HOP
from upstreams import MESSAGES

SHUT_OUT = """anonymous disabled locked deleted revoked key-locked key-deleted key-rotated key-expired bot.paused
    task-ended task-expired task-of-deleted-key"""
FORWARDED = {
    "Forwarded": "for=192.0.2.1",
    "X-Forwarded-For": "192.0.2.1",
    "X-Forwarded-Host": "front.test",
    "X-Forwarded-Port": "8080",
    "X-Forwarded-Proto": "http",
    "X-Real-IP": "192.0.2.1",
    "X-Request-Id": "from-the-caller",
}
OWN_HEADERS = {
    "X-Octelium-Auth": "$token",
    "Authorization": "Bearer for-the-upstream",
    "Cookie": "theme=dark",
    "X-Custom": "1",
    "X-Octelium-Identity": "forged",
}
CONTINUATION = post("ai/v1/responses", {"model": "fast", "input": "Hi", "previous_response_id": "$response"})


def plain(line, callers):
    """A case that its method and URL describe."""
    return line, http(*line.split()), callers


def access():
    yield plain("GET short/items?a=1&b=%2F", f"root ann stranger leaver admin allow-all key-robot key-overlapping {SHUT_OUT}")
    yield plain("GET short/", "key-short key-fast key-ann-fast key-ann-orders key-leaver key-leaver-short key-for-zeta bot.alpha bot.zeta")
    yield plain("DELETE short/1", "key-ann key-ann-policy task-ann task-short task-fast task-tool")
    yield plain("GET nobody/", "root ann admin allow-all key-short key-ann-policy")
    # The node refuses a TLS handshake for a host that isn't public.
    for service in ["long", "private", "missing"]:
        yield f"GET {service}/ on short's connection", get("short/", {"Host": f"{service}.{DOMAIN}"}), "ann"
    yield plain("GET open/", "anonymous locked task-short")
    yield plain("GET half-open/hook", "anonymous")
    yield plain("GET half-open/other", "anonymous root")
    yield plain("GET app.alpha/", "owner two-teams viewer ann allow-all bot.alpha fast.alpha bot.zeta key-for-zeta")

    yield plain("GET read-only/", "fay stranger key-fast bot.alpha anonymous")
    yield plain("POST read-only/", "fay stranger root")
    yield plain("GET marking/", "fay stranger key-fast")
    yield plain("GET rules/", "ann task-ann stranger")
    yield plain("GET rules/secret", "ann fay root")
    yield plain("GET rules//secret", "ann")
    yield plain("GET rules/rego", "stranger")
    yield "GET rules/ for another tenant", get("rules/", {"X-Tenant": "theirs"}), "ann"

    yield plain("GET routes/admin", "fay sam ann root allow-all key-routes")
    yield plain("GET routes/shop/1", "ann sam key-routes")
    for path in ["crm/1", "crm/moved", "v1/admin", "ADMIN", "shop/../admin", "shop/%2e%2e/admin", "shop-old"]:
        yield plain(f"GET routes/{path}", "ann")

    for service in ["short", "plugins"]:
        yield f"{service} with the key as a password", get(f"{service}/", {"Authorization": "Basic $robot_basic"}), "anonymous"
        yield f"{service} with the key in the query", get(f"{service}/?key=$token&a=1"), "key-robot"
        yield f"{service} with the key in X-Api-Key", get(f"{service}/", {"X-Api-Key": "$token"}), "key-robot"


def forwarding():
    for service in ["short", "long", "web", "mounted", "open"]:
        public = f"https://{service}.{DOMAIN}"
        addresses = {"Origin": public, "Referer": f"{public}/page", "Destination": f"{public}/b"}
        yield f"{service} with a body and headers", post(f"{service}/a%20b", {"a": 1}, OWN_HEADERS | FORWARDED), "ann"
        yield f"{service} through a trusted hop", get(f"{service}/", FORWARDED)._replace(source=TRUSTED_HOP), "ann"
        yield f"{service} with its own addresses", http("MOVE", f"{service}/a", None, addresses), "ann"
        yield plain(f"GET {service}/moved", "ann")

    for url in ["short/moved-to-https", "short/moved-away", "short/broken", "mounted/../outside"]:
        yield plain(f"GET {url}", "ann")
    yield "short from a foreign origin", post("short/", {}, {"Origin": "https://page.test", "Accept-Encoding": "gzip"}), "ann"
    yield "web in a browser", get("web/", {"Accept": "text/html"}), "anonymous"
    for path in ["bearer", "basic", "custom", "oauth", "transparent/moved", "other"]:
        yield f"configs/{path} with headers", get(f"configs/{path}", OWN_HEADERS | FORWARDED), "ann"


def plugins():
    for path in ["direct", "old", "checked", "lua"]:
        yield plain(f"GET plugins/{path}", "ann stranger")
    yield plain("GET plugins/limited", "bob ann task-ann key-ann")
    yield plain("GET plugins/cached", "ann bob")
    yield "GET plugins/cached again", get("plugins/cached"), "ann"
    yield "a body that fits the schema", post("plugins/schema", {"name": "a"}, {"X-User": "forged", "X-Custom": "1"}), "ann"
    yield "a body that doesn't fit the schema", post("plugins/schema", {}), "ann"

    for service, origin in [("plugins", "page"), ("plugins", "elsewhere"), ("short", "page"), ("open", "page")]:
        headers = {"Origin": f"https://{origin}.test", "Access-Control-Request-Method": "POST"}
        yield f"preflight from {origin} at {service}", http("OPTIONS", f"{service}/", None, headers), "anonymous"


def openapi():
    yield plain("GET orders/orders/1", "ann sam key-ann-orders key-tools bot.alpha bot.zeta task-tool")
    for line in ["GET orders/orders/first", "GET orders/unknown", "DELETE orders/orders/1"]:
        yield plain(line, "fay")
    yield "an order with an HTTP date", get("orders/orders/1", {"If-Modified-Since": "Tue, 01 Dec 2026 10:00:00 GMT"}), "ann"
    yield "an invalid refund", post("orders/refunds", {"cents": "all"}), "fay"
    yield "a refund", post("orders/refunds", {"cents": 1}), "fay ann sam key-ann key-ann-orders task-fay-fast bot.alpha allow-all"

    yield "the approved refund", post("orders/refunds", {"cents": 100}), "sam"
    yield "the approved refund again", post("orders/refunds", {"cents": 100}), "sam"
    yield "the rejected refund", post("orders/refunds", {"cents": 200}), "sam"
    yield "approve the pending refund", api("user.DecideApproval", id="$approval", decision="APPROVE"), "sam root task-fay-fast fay"
    yield "the refund that was pending", post("orders/refunds", {"cents": 300}), "sam"


def tools():
    yield "list tools", mcp("tools/list"), "ann fay sam stranger key-tools key-fast task-tool task-fast bot.alpha anonymous"
    yield "mail_send at first", tool("mail_send", to="a"), "task-sam task-marked task-marked-child sam"
    yield "web_read", tool("web_read"), "task-sam ann key-tools task-tool task-short bot.alpha stranger"
    yield "crm_read", tool("crm_read"), "task-sam ann key-tools task-tool bot.alpha"
    yield "mail_send after both", tool("mail_send", to="b"), "task-sam ann key-tools"
    yield "web_erase", tool("web_erase"), "ann root key-tools"
    yield "books_read", tool("books_read"), "fay ann key-tools allow-all"
    yield "orders_getOrder", tool("orders_getOrder", id=1), "ann key-tools key-ann-orders task-tool"
    yield "orders_refund", tool("orders_refund", cents=2), "fay ann sam"
    yield "a tool with a query and headers", tool("web_read", "tools/mcp?tenant=1", OWN_HEADERS), "ann"
    yield "the only server with a query and headers", tool("read", "one-server/mcp?tenant=1", OWN_HEADERS), "ann"


def models():
    people = "root ann bob fay stranger leaver two-groups capped owner capped-owner viewer two-teams in-beta in-paused allow-all"
    keys = """key-robot key-ann key-ann-fast key-ann-budget key-ann-orders key-payer key-for-zeta key-admin-no-roles key-owner key-ai
        key-fast key-prefix key-spent key-ceiling key-short bot.alpha fast.alpha bot.zeta"""
    tasks = "task-ann task-fast task-child task-spent task-short task-of-key task-two-teams"
    narrow = "key-fast key-ann-fast key-prefix task-fast bot.zeta"

    yield "list models", get("ai/v1/models"), f"ann fay two-teams stranger bot.alpha {narrow}"
    yield "chat with fast", chat("fast"), f"{people} {keys} {tasks} {SHUT_OUT}"
    yield "stream from fast", chat("fast", stream=True), "ann two-teams key-fast key-spent task-child"
    for model, callers in {
        "quick": f"ann two-teams {narrow}",
        "openai/small-1": f"ann {narrow}",
        "small-1": "ann",
        "smart": "fay ann root allow-all key-ai key-payer task-fay-fast bot.alpha",
        "openai/large-1": "fay ann key-prefix",
        "openai/LARGE-1-latest": "ann",
        "for-zeta": "two-teams task-two-teams key-for-zeta bot.zeta bot.alpha owner",
        "own/other-1": "ann bob key-ai",
        "openai/unpriced-1": "ann",
        # A fifth failure would start a cooldown, which depends on timing.
        "falls-back": "ann bob owner",
        "refuses": "ann",
    }.items():
        yield f"chat with {model}", chat(model), callers
    for model in ["dollar", "openai/dollar-1"]:
        yield f"chat with {model}", chat(model, max_completion_tokens=10), "bob"
    for name in ["spender", "newcomer"]:
        yield f"chat for the end user {name}", chat("fast", user=name), "key-robot"

    yield "chat at alpha's Service", chat("fast", "ai.alpha"), "owner two-teams ann bob bot.alpha key-for-zeta key-fast"
    yield "chat at an anonymous Service", chat("small-1", "open-ai"), "anonymous ann"
    yield "chat with headers", chat("fast", "ai", OWN_HEADERS | FORWARDED), "bob"

    yield "guarded chat", chat("small-1", "guarded", OWN_HEADERS | FORWARDED), "bob ann key-fast"
    yield "guarded chat with a denied model", chat("large-1", "guarded"), "bob"
    yield "guarded chat with no-cache", chat("small-1", "guarded", cache={"no-cache": True}), "bob"
    for text in ["ann@example.com", "PRJ-1"]:
        yield f"guarded chat about {text}", chat("small-1", "guarded", messages=[{"role": "user", "content": text}]), "bob"
    yield "guarded chat again", chat("small-1", "guarded"), "bob"
    yield "guarded chat with no-cache again", chat("small-1", "guarded", cache={"no-cache": True}), "bob"


def translation():
    function = {"type": "function", "function": {"name": "look", "parameters": {"type": "object"}}}
    instructed = [{"role": "developer", "content": "Be brief."}, *MESSAGES]
    for provider in ["openai", "anthropic", "gemini", "bedrock", "azure", "mistral", "vllm"]:
        request = chat(f"{provider}/other-1", "providers", messages=instructed, tools=[function], max_completion_tokens=50, seed=1)
        yield f"chat with tools at {provider}", request, "sam"

    for provider in ["openai", "anthropic", "gemini"]:
        model = f"{provider}/other-1"
        message = {"model": model, "max_tokens": 50, "messages": MESSAGES}
        contents = {"contents": [{"role": "user", "parts": [{"text": "Hi"}]}]}
        yield f"stream at {provider}", chat(model, "providers", stream=True), "sam"
        yield f"Messages at {provider}", post("providers/v1/messages", message, {"X-Api-Key": "$token"}), "sam"
        yield f"Responses at {provider}", post("providers/v1/responses", {"model": model, "input": "Hi", "store": False}), "sam"
        yield f"generateContent at {provider}", post(f"providers/v1beta/models/{model}:generateContent", contents), "sam"
        yield f"Completions at {provider}", post("providers/v1/completions", {"model": model, "prompt": "Hi"}), "sam"
        yield f"embeddings of tokens at {provider}", post("providers/v1/embeddings", {"model": model, "input": [[1, 2]]}), "sam"

    for provider, member, value in [
        ("bedrock", "guardrailConfig", {"guardrailIdentifier": "g1", "guardrailVersion": "1"}),
        ("gemini", "safety_settings", [{"category": "HARM_CATEGORY_HARASSMENT", "threshold": "BLOCK_LOW_AND_ABOVE"}]),
        ("gemini", "web_search_options", {}),
        ("anthropic", "thinking", {"type": "enabled", "budget_tokens": 1024}),
        ("anthropic", "messages", [MESSAGES[0] | {"timestamp": 1}]),
        ("azure", "litellm_session_id", "1"),
        ("azure", "metadata", {"tags": ["a"]}),
        ("openai", "fallbacks", ["azure/other-1"]),
        ("openai", "api_base", "http://other.test"),
        ("vllm", "tools", []),
    ]:
        yield f"the member {member} at {provider}", chat(f"{provider}/other-1", "providers", **{member: value}), "sam"
    for model in ["proxied", "adjusted"]:
        yield f"chat with {model}", chat(model, "providers", max_completion_tokens=50, seed=1), "sam"

    yield "chat with the key in X-LiteLLM-Api-Key", chat("fast", "ai", {"X-LiteLLM-Api-Key": "$token"}), "key-fast"
    for path in ["chat/completions", "openai/deployments/fast/chat/completions?api-version=1", "api/chat", "v1/images/generations"]:
        yield f"chat at /{path}", post(f"ai/{path}", {"model": "fast", "messages": MESSAGES}), "key-fast"
    for path in ["v1/model/info", "api/tags", "v1beta/cachedContents", "v1/vector_stores", "v1/organization/projects"]:
        yield plain(f"GET ai/{path}", "ann")


def stored_objects():
    """Ann has made the response, the file and the batch."""
    callers = "ann bob key-ann key-ann-fast task-fast task-short"
    yield plain("GET ai/v1/responses/$response", callers)
    yield "continue the response", CONTINUATION, callers
    yield plain("GET ai/v1/files/$file", callers)
    yield "upload a batch for smart", upload("smart"), "fay ann task-fay-fast"
    yield "start a batch", batch(), "bob task-fast"
    yield plain("POST ai/v1/batches/$batch/cancel", "bob task-fast")
    yield plain("DELETE ai/v1/files/$file", "bob task-fast")


def ledger(when):
    """Access records say who was charged. These rows show that the cluster's own counts agree."""
    yield f"usage {when}", api("control.SummarizeUsage", by=["payer", "user", "key"]), "root owner"
    yield f"Budgets {when}", api("core.ListBudget"), "root owner"
    for name in ["eng", "staff-each", "end-users"]:
        yield f"the Budget {name} {when}", api("core.GetBudget", name=name), "root"


def administration():
    def apply(kind, name, spec):
        return api("control.Apply", dryRun=True, changes=[{"put": {"kind": kind, "metadata": {"name": name}, "spec": spec}}])

    administrators = "root admin auditor allow-all key-admin-budget key-admin-fast key-admin-no-roles task-admin"
    team = "owner key-owner viewer two-teams bot.alpha"
    yield "get a User", api("core.GetUser", name="bob"), f"{administrators} ann owner key-fast key-ann-policy anonymous"
    yield "apply a Group", apply("Group", "new", {}), f"{administrators} ann owner"
    yield "get alpha's Service", api("core.GetService", name="app.alpha"), f"{team} ann"
    yield "apply a Service of alpha", apply("Service", "new.alpha", {"upstream": "http://app.test"}), team
    yield "apply a Service of alpha with another upstream", apply("Service", "new.alpha", {"upstream": "http://other.test"}), "owner root"
    yield "apply a Service of zeta", apply("Service", "new.zeta", {"upstream": "http://app.test"}), "owner"
    rule = {"effect": "ALLOW", "condition": {"not": 'ctx.user.spec.attrs.kind == "guest"'}}
    yield "apply a rule that a missing value satisfies", apply("Policy", "new", {"rules": [rule]}), "admin"

    yield "get one's status", api("user.GetStatus"), "stranger key-ann key-fast task-ann locked revoked"
    yield "start a task", api("control.CreateTask"), "stranger key-ann key-fast key-short key-admin-no-roles bot.alpha task-fast disabled"
    yield "start a task for smart", api("control.CreateTask", models=["smart"]), "ann task-fast"
    yield "clear marks", api("control.ClearMarks", task="task-marked"), "task-marked ann sam"
    yield "delete alpha's Budget", api("core.DeleteBudget", name="alpha"), "owner auditor"
    yield "delete its own Budget", api("core.DeleteBudget", name="key-admin-budget"), "key-admin-budget"


def http2_callers():
    yield "short by HTTP/2", http2(get("short/items?a=1&b=%2F")), "ann stranger anonymous"
    yield "short with a body and headers by HTTP/2", http2(post("short/a%20b", {"a": 1}, OWN_HEADERS | FORWARDED)), "ann"
    yield "routes/shop/../admin by HTTP/2", http2(get("routes/shop/../admin")), "ann"
    yield "rules/ for another tenant by HTTP/2", http2(get("rules/", {"X-Tenant": "theirs"})), "ann"
    yield "web with a cookie by HTTP/2", http2(get("web/", {"Cookie": "theme=dark; $token"})), "cookie-ann-web"
    yield "web_read by HTTP/2", http2(tool("web_read")), "ann"
    yield "stream from fast by HTTP/2", http2(chat("fast", stream=True)), "key-ai"


def websockets():
    yield "a WebSocket to short", websocket("short/live"), "ann stranger key-short task-fast locked anonymous"
    yield "a WebSocket to open", websocket("open/live"), "anonymous"
    yield "a WebSocket to routes/admin", websocket("routes/admin"), "fay ann"
    yield "a WebSocket to read-only", websocket("read-only/live"), "fay stranger"
    yield "a WebSocket to claims", websocket("claims/live"), "jwt-ann jwt-ann-reading"
    for path in ["responses", "realtime?model=fast"]:
        yield f"a WebSocket to ai/v1/{path}", websocket(f"ai/v1/{path}"), "ann"


def jwts():
    yield plain("GET claims/", "jwt-ann jwt-ann-reading jwt-ann-expired jwt-ann-elsewhere jwt-locked jwt-unknown ann")
    yield plain("POST claims/", "jwt-ann jwt-ann-reading")
    yield plain("GET short/without-providers", "jwt-ann")
    yield "claims with a copy of the JWT", get("claims/", {"Authorization": "Bearer $token", "X-Copy": "$token"}), "jwt-ann"
    yield "get a User by JWT", api("core.GetUser", name="ann"), "jwt-ann"


def cookies():
    cookie = {"Cookie": "$token; theme=dark"}
    yield "open web without a cookie", get("web/", NAVIGATION), "anonymous"
    yield "web with a cookie", get("web/", cookie), "cookie-ann-web cookie-ann-routes cookie-locked-web"
    yield "routes/admin with a cookie", get("routes/admin", cookie), "cookie-fay-routes cookie-ann-routes"
    yield "short with a token as the cookie", get("short/", {"Cookie": "octelium_auth=$token; theme=dark"}), "ann key-short revoked"
    for origin in [f"web.{DOMAIN}", f"short.{DOMAIN}", "page.test"]:
        headers = cookie | {"Origin": f"https://{origin}"}
        yield f"a form from {origin}", post("web/", {}, headers), "cookie-ann-web"
        yield f"a WebSocket from {origin}", websocket("web/live", headers), "cookie-ann-web"


def closed_routes():
    """A rule denies this caller three routes. If a later version opens a further one, its preview must name that rule."""
    body = {"model": "anthropic/other-1", "messages": MESSAGES, "input": "Hi", "prompt": "Hi", "max_tokens": 50}
    paths = "v1/chat/completions v1/messages v1/responses v1/completions api/chat api/generate v2/chat"
    for path in [*paths.split(), "v1/realtime/client_secrets", "v1/live/sessions", "v1/alpha/search", "v1/containers", "v1/videos"]:
        yield f"providers/{path} despite a rule", post(f"providers/{path}", body), "no-claude"


def keys_of_0_5():
    yield plain("GET short/", "old-key-short old-key-fast")
    yield "list tools", mcp("tools/list"), "old-key-tools"
    yield "orders_getOrder", tool("orders_getOrder", id=1), "old-key-tools"
    for model in ["fast", "quick"]:
        yield f"chat with {model}", chat(model), "old-key-fast old-key-ann-fast"
    for url in ["ai/v1/responses/$response", "ai/v1/files/$file"]:
        yield plain(f"GET {url}", "old-key-ann-fast")
    yield "continue the response", CONTINUATION, "old-key-ann-fast"
    yield "get one's status", api("user.GetStatus"), "old-key-fast"
    yield "start a task", api("control.CreateTask"), "old-key-fast old-key-short"


def keys_of_edition_2():
    yield plain("GET short/", "new-key-ann-fast new-key-leaver-short")
    for model in ["fast", "quick"]:
        yield f"chat with {model}", chat(model), "new-key-ann-fast"
    yield "get a User", api("core.GetUser", name="bob"), "new-key-admin"


def cases(edition):
    """Each row's name, with its caller and request."""
    applications = [*access(), *forwarding(), *plugins(), *openapi(), *tools()]
    spending = [*ledger("at the start"), *models(), *translation(), *stored_objects(), *ledger("at the end")]

    entrances = [*http2_callers(), *websockets(), *jwts(), *cookies(), *closed_routes()]
    keys = [*keys_of_0_5(), *(keys_of_edition_2() if edition == 2 else [])]

    found = {}
    for title, request, callers in [*applications, *spending, *administration(), *entrances, *keys]:
        for caller in callers.split():
            name = f"{caller}: {title}"
            assert name not in found, f"two cases are named `{name}`"
            found[name] = (caller, request)
    return found
