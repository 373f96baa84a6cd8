"""Sends the cases, and describes each result as a row: a list of lines with one fact each."""

import base64
import json
import re

# Response headers that carry an address, or say what the gateway did.
RESPONSE_HEADERS = re.compile(r"location|content-location|link|set-cookie|access-control-.*|x-octelium-dropped")
# It only repeats the error's code.
HELP_LINK = re.compile(r'<https://gateway\.test/manual/errors\.html#\w+>; rel="help"')

# What differs between two runs, or between two recordings.
RANDOM = [
    (r"(?<=traceparent: 00-)[0-9a-f]{32}-[0-9a-f]{16}", "ID"),
    (r"(?<=x-request-id: )[0-9a-f]{32}", "ID"),
    (r"((?<=boundary=)|(?<=--))[0-9a-f]{32}", "BOUNDARY"),
    (r"(?<=login\?request=)[\w.-]+", "SEALED"),
    (r"(?<=set-cookie: )(__Host-octelium[\w-]*=)[^;]+", r"\1SEALED"),
]
UID = r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"


def observe(gateway, cases):
    exchanges = {}
    for name, (caller, request) in cases.items():
        try:
            response = gateway.send(caller, request)
        except Exception as error:
            error.add_note(f"In the case `{name}`. The node has logged:\n{gateway.read_log()}")
            raise
        exchanges[name] = (response, gateway.received.copy())
        gateway.received.clear()

    records = gateway.stop()
    users = {user["uid"]: user["name"] for record in records.values() if (user := record["entry"]["common"].get("userRef"))}
    rows = {}
    for name, (response, received) in exchanges.items():
        # Responses of the control API name no record.
        record = records.get(response.headers["x-octelium-request-id"], {})
        lines = [*of_response(response), *of_record(record), *of_upstreams(received)]
        rows[name] = [normalize(line, users) for line in lines]
    return rows


def normalize(line, users):
    line = re.sub(r"eyJ[\w-]+\.([\w-]+)\.[\w-]+", lambda jwt: "JWT " + base64.urlsafe_b64decode(jwt[1] + "==").decode(), line)
    line = re.sub(UID, lambda uid: f"UID({users[uid[0]]})" if uid[0] in users else "UID", line)
    for pattern, replacement in RANDOM:
        line = re.sub(pattern, replacement, line)
    return line.replace("\r", r"\r").replace("\n", r"\n").rstrip()


def of_response(response):
    yield f"status {response.status} {response.headers.get('x-octelium-error', '')}"
    for name, value in response.headers.items():
        if RESPONSE_HEADERS.fullmatch(name.lower()) and not HELP_LINK.fullmatch(value):
            yield f"< {name.lower()}: {value}"

    if response.status == 101:
        yield f"message {response.body}"
    elif response.headers.get_content_type() == "application/json":
        yield from of_body(json.loads(response.body))


def of_body(body):
    """Codes, names and amounts. Messages may change, and the API may gain fields."""
    match body:
        case {"jsonrpc": _, "error": {"code": code}} | {"code": str(code)}:
            yield f"error {code}"
        case {"result": {"isError": True}}:
            yield "error in the tool's result"
        case {"result": {"tools": tools}}:
            yield "lists " + " ".join(tool["name"] for tool in tools)
        case {"data": [{"object": "model"}, *_] as models}:
            yield "lists " + " ".join(model["id"] for model in models)
        case {"rows": rows}:
            for row in rows:
                yield f"used {' '.join(row['names'])}: {row.get('requests', 0)} for {row.get('microDollars', 0)}"
        case {"kind": "BudgetList", "items": budgets}:
            yield from sorted(line for budget in budgets for line in of_body(budget))
        case {"kind": "Budget", "metadata": {"name": name}, "status": status}:
            balances = [status.get("total", {}), *status.get("users", []), *status.get("endUsers", [])]
            yield from sorted(f"spent {name} {balance.get('name', 'total')} ${balance['spent']}" for balance in balances if balance)


def of_record(record):
    for mark in record.get("marks", []):
        yield f"marks {mark['name']}"
    if "approval" in record:
        yield f"approval {record['approval']['state']}"

    call = record.get("entry", {}).get("info", {}).get("llm", {})
    for field in ["payer", "endUser", "cost"]:
        if field in call:
            yield f"{field} {call[field]}"
    for budget in call.get("budgets", []):
        yield f"charged {budget['plugin']} {budget.get('key', '')} {budget.get('charged', 0)}"
    if call.get("tokenRateLimit", {}).get("result") == "DENIED":
        yield f"refused by {call['tokenRateLimit']['plugin']}"


def of_upstreams(received):
    for number, request in enumerate(received, 1):
        yield f"{number}> {request.host} {request.method} {request.path}"
        yield from sorted(f"{number}> {name.lower()}: {value}" for name, value in request.headers)
        if request.body:
            yield f"{number}> {request.body}"
