"""A shop's API on FastAPI. It prints its URL. `/received`, which its document leaves out, returns the requests since it was last asked."""

import base64
import socket
from datetime import date, datetime
from enum import StrEnum
from typing import Annotated, Any, Literal
from uuid import UUID

import uvicorn
from fastapi import FastAPI, Form, Header, HTTPException, Path, Query, Request, Response
from fastapi.middleware.gzip import GZipMiddleware
from pydantic import BaseModel, ConfigDict, Field

PIXEL = base64.b64decode("iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==")
# A double can't hold it.
FIRST_ID = 2**53 + 1


class Status(StrEnum):
    OPEN = "open"
    PAID = "paid"
    SHIPPED = "shipped"


class Line(BaseModel):
    model_config = ConfigDict(extra="forbid")
    sku: str = Field(pattern=r"^[A-Z]{3}-[0-9]{3}$")
    quantity: int = Field(1, ge=1, le=99)
    price: float = Field(gt=0)


class Address(BaseModel):
    city: str = Field(min_length=1, max_length=40)
    country: Literal["CH", "DE"] | None = None


class NewOrder(BaseModel):
    customer: int
    lines: list[Line] = Field(min_length=1, max_length=3)
    address: Address | None = None
    due: date | None = None


class Order(NewOrder):
    id: int
    status: Status = Status.OPEN


app = FastAPI(title="Orders", version="1.0")
app.add_middleware(GZipMiddleware, minimum_size=100)
orders: dict[int, Order] = {}
received: list[dict[str, Any]] = []
OrderId = Annotated[int, Path(ge=1)]


@app.middleware("http")
async def note_request(request: Request, proceed: Any) -> Response:
    if request.url.path in ("/received", "/openapi.json"):
        return await proceed(request)
    seen = {"request": f"{request.method} {request.scope['raw_path'].decode()}", "headers": dict(request.headers)}
    seen |= {"query": request.query_params.multi_items(), "body": (await request.body()).decode()}
    # Some APIs compress whatever the caller accepts.
    request.scope["headers"].insert(0, (b"accept-encoding", b"gzip"))
    response = await proceed(request)
    received.append(seen | {"coding": response.headers.get("content-encoding")})
    return response


@app.get("/received", include_in_schema=False)
async def take_received() -> list[dict[str, Any]]:
    taken, received[:] = received[:], []
    return taken


def find(order_id: int) -> Order:
    if order_id not in orders:
        raise HTTPException(404, "No such order")
    return orders[order_id]


@app.post("/orders", status_code=201, tags=["orders"])
async def create_order(order: NewOrder, idempotency_key: Annotated[UUID, Header()]) -> Order:
    """Places an order for a customer."""
    order_id = FIRST_ID + len(orders)
    orders[order_id] = Order(id=order_id, **order.model_dump())
    return orders[order_id]


@app.get("/orders", tags=["orders"])
async def list_orders(
    status: Annotated[list[Status] | None, Query()] = None,
    since: datetime | None = None,
    text: Annotated[str | None, Query(max_length=30)] = None,
    limit: Annotated[int, Query(ge=1, le=100)] = 20,
    archived: bool = False,
) -> list[Order]:
    """Lists the newest orders."""
    return [order for order in orders.values() if not status or order.status in status][:limit]


@app.get("/orders/{order_id}", tags=["orders"], responses={404: {"description": "No such order"}})
async def get_order(order_id: OrderId) -> Order:
    """Returns one order."""
    return find(order_id)


@app.delete("/orders/{order_id}", status_code=204, tags=["orders"])
async def cancel_order(order_id: OrderId) -> None:
    """Cancels an order that hasn't been shipped."""
    del orders[find(order_id).id]


@app.post("/orders/{order_id}/refunds", tags=["payments"])
async def refund(order_id: OrderId, cents: Annotated[int, Form(gt=0)], reason: Annotated[str, Form(max_length=40)] = "") -> dict[str, Any]:
    """Pays money back to the customer."""
    return {"order": find(order_id).id, "cents": cents, "reason": reason}


@app.get("/products/{name}/photo", response_class=Response, responses={200: {"content": {"image/png": {}}}})
async def get_photo(name: Annotated[str, Path(pattern="^[A-Za-zü][A-Za-zü ?#&]{0,19}$")]) -> Response:
    """Returns the picture of a product."""
    return Response(PIXEL, media_type="image/png")


listener = socket.create_server(("127.0.0.1", 0))
print(f"http://127.0.0.1:{listener.getsockname()[1]}", flush=True)
uvicorn.Server(uvicorn.Config(app, log_level="error")).run([listener])
