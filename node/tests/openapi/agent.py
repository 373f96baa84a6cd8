"""The official MCP SDK, version 1 or 2, calls the operations of orders.py as tools, and asks that application what it has received.

agent.py APPLICATION KEY LISTING_URL SEARCHING_URL
"""

import base64
import json
import sys
import warnings
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib import import_module
from importlib.metadata import version
from typing import Any
from urllib.parse import parse_qs
from urllib.request import urlopen

import anyio
import mcp
from jsonschema import Draft202012Validator
from mcp.client.streamable_http import streamable_http_client

IS_MODERN = not version("mcp").startswith("1.")
httpx = import_module("httpx2" if IS_MODERN else "httpx")
APPLICATION, KEY, LISTING_URL, SEARCHING_URL = sys.argv[1:]

CREATE, LIST = "orders_create_order_orders_post", "orders_list_orders_orders_get"
GET, CANCEL = "orders_get_order_orders__order_id__get", "orders_cancel_order_orders__order_id__delete"
REFUND, PHOTO = "orders_refund_orders__order_id__refunds_post", "orders_get_photo_products__name__photo_get"
ONCE = "123e4567-e89b-42d3-a456-426614174000"
LINE = {"sku": "TEA-001", "quantity": 2, "price": 4.5}
# No integer of 64 bits holds this customer.
ORDER = {"customer": 10**20 + 1, "lines": [LINE], "address": {"city": "Zürich", "country": None}, "due": "2027-02-28"}
NEW = ORDER | {"idempotency-key": ONCE}
INVALID = [
    (CREATE, NEW | {"lines": [LINE, LINE | {"price": 0}]}, "body.lines[1].price"),
    (CREATE, NEW | {"address": {"city": ""}}, "body.address.city"),
    (CREATE, NEW | {"due": "2027-02-30"}, "body.due"),
    (CREATE, ORDER, "header.idempotency-key"),
    (LIST, {"status": ["lost"]}, "query.status"),
    (LIST, {"colour": "red"}, "arguments.colour"),
    (REFUND, {"order_id": 1, "cents": 0}, "body.cents"),
    (PHOTO, {"name": "../../received"}, "path.name"),
]


@asynccontextmanager
async def connect(url: str) -> AsyncIterator[Any]:
    async with httpx.AsyncClient(headers={"Authorization": f"Bearer {KEY}"}, timeout=60, trust_env=False) as http:
        transport = streamable_http_client(url, http_client=http)
        if IS_MODERN:
            async with mcp.Client(transport, mode="2026-07-28") as client:
                yield client
        else:
            async with transport as (read, write, _), mcp.ClientSession(read, write) as session:
                await session.initialize()
                yield session


def received() -> list[dict[str, Any]]:
    with urlopen(f"{APPLICATION}/received") as response:
        return json.load(response)


async def use_orders(send: Any, tools: dict[str, Any]) -> None:
    """`send` calls a tool. `tools` has the definitions that the client was given."""

    async def call(tool: str, arguments: dict[str, Any], request: str, is_error: bool = False) -> tuple[Any, Any]:
        Draft202012Validator(tools[tool]["inputSchema"]).validate(arguments)
        result, seen = (await send(tool, arguments)).model_dump(by_alias=True), received()
        assert bool(result["isError"]) == is_error and [one["request"] for one in seen] == [request], (tool, result, seen)
        assert KEY not in str(seen) and not any(name.startswith("mcp-") for name in seen[0]["headers"]), seen
        return result, seen[0]

    result, seen = await call(CREATE, NEW, "POST /orders")
    assert json.loads(seen["body"]) == ORDER and seen["headers"]["idempotency-key"] == ONCE, seen
    order = result["structuredContent"]
    number, path = order["id"], f"/orders/{order['id']}"
    assert order == json.loads(result["content"][0]["text"]) == ORDER | {"id": number, "status": "open"}, result
    assert number == 2**53 + 1 and seen["coding"] == "gzip", (number, seen)

    query = {"status": ["open", "paid"], "since": "2027-01-01T08:00:00+01:00", "text": "a&b=c d+ü", "limit": 5, "archived": True}
    result, seen = await call(LIST, query, "GET /orders")
    expected = [["status", "open"], ["status", "paid"], ["since", query["since"]], ["text", query["text"]], ["limit", "5"]]
    assert seen["query"] == [*expected, ["archived", "true"]], seen
    # Legacy clients would reject a list as structured content.
    assert json.loads(result["content"][0]["text"]) == [order] and result["structuredContent"] is None, result
    _, seen = await call(LIST, {"status": None}, "GET /orders")
    assert seen["query"] == [], seen

    result, _ = await call(GET, {"order_id": number}, f"GET {path}")
    assert result["structuredContent"] == order, result
    result, seen = await call(REFUND, {"order_id": number, "cents": 450, "reason": "cold & 100% late"}, f"POST {path}/refunds")
    assert parse_qs(seen["body"]) == {"cents": ["450"], "reason": ["cold & 100% late"]}, seen
    assert result["structuredContent"] == {"order": number, "cents": 450, "reason": "cold & 100% late"}, result
    result, seen = await call(PHOTO, {"name": "grün ?#&"}, "GET /products/gr%C3%BCn%20%3F%23%26/photo")
    [image] = result["content"]
    assert (image["type"], image["mimeType"], base64.b64decode(image["data"])[:4]) == ("image", "image/png", b"\x89PNG"), image

    result, _ = await call(CANCEL, {"order_id": number}, f"DELETE {path}")
    assert "204" in result["content"][0]["text"], result
    result, _ = await call(GET, {"order_id": number}, f"GET {path}", is_error=True)
    assert all(text in result["content"][0]["text"] for text in ["404", "No such order"]), result

    for tool, arguments, field in INVALID:
        result = (await send(tool, arguments)).model_dump(by_alias=True)
        assert result["isError"] and f"`{field}" in result["content"][0]["text"], (field, result)
    assert received() == []


async def main() -> None:
    async with connect(LISTING_URL) as client:
        tools = {tool.name: tool.model_dump(by_alias=True) for tool in (await client.list_tools()).tools}
        assert set(tools) == {CREATE, LIST, GET, CANCEL, REFUND, PHOTO}, list(tools)
        assert {name for name, tool in tools.items() if tool["annotations"]["readOnlyHint"]} == {LIST, GET, PHOTO}
        for tool in tools.values():
            Draft202012Validator.check_schema(tool["inputSchema"])
        assert not Draft202012Validator(tools[CREATE]["inputSchema"]).is_valid(INVALID[0][1]), tools[CREATE]
        await use_orders(client.call_tool, tools)

    async with connect(SEARCHING_URL) as client:
        assert [tool.name for tool in (await client.list_tools()).tools] == ["search_tools", "call_tool"]
        queries = ["place an order", "list orders", "get order", "cancel order", "pay money back", "picture of a product"]
        found = {}
        for query, name in zip(queries, [CREATE, LIST, GET, CANCEL, REFUND, PHOTO], strict=True):
            result = (await client.call_tool("search_tools", {"query": query, "limit": 1})).model_dump(by_alias=True)
            [found[name]] = result["structuredContent"]["tools"]
            assert found[name]["name"] == name, (query, result)
        await use_orders(lambda name, arguments: client.call_tool("call_tool", {"name": name, "arguments": arguments}), found)


warnings.simplefilter("ignore")
anyio.run(main)
