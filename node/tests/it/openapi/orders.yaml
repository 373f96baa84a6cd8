openapi: 3.0.3
info: {title: Orders, version: "1"}
servers: [{url: "https://orders.invalid/v1"}]
paths:
  /orders:
    get:
      operationId: listOrders
      tags: [read]
      summary: List the orders
      parameters:
      - {name: limit, in: query, schema: {type: integer, maximum: 100}}
      - {name: X-Tenant, in: header, schema: {type: string, enum: [red, blue]}}
      responses: {200: {description: The orders}}
  /orders/export:
    get:
      operationId: exportOrders
      tags: [admin]
      responses: {200: {description: All of them}}
  /orders/{id}:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    get:
      operationId: getOrder
      tags: [read]
      responses: {200: {description: The order}}
    post:
      operationId: touchOrder
      responses: {200: {description: Done}}
  /orders/{id}/refund:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    post:
      operationId: refundOrder
      summary: Pay money back
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [amount]
              properties:
                amount: {type: integer, minimum: 1}
                items: {type: array, items: {type: object, properties: {price: {type: number}}}}
      responses: {200: {description: Done}}
