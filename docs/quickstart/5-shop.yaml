# The OpenAPI document of a small shop that `octelium-node quickstart` runs.
kind: Config
metadata:
  name: demo-shop-openapi
spec: {}
data:
  value: |
    openapi: 3.1.0
    info:
      title: Demo shop
      version: "1"
      description: Three orders, which can be refunded. The shop forgets its refunds when the quickstart stops.
    paths:
      /orders:
        get:
          operationId: listOrders
          tags: [Orders]
          summary: List the orders
          parameters:
          - {name: customer, in: query, description: Only those of this customer., schema: {type: string}, example: ann}
          responses:
            "200":
              description: The orders.
              content:
                application/json:
                  schema:
                    type: object
                    properties:
                      orders: {type: array, items: {$ref: "#/components/schemas/Order"}}
      /orders/{id}:
        get:
          operationId: getOrder
          tags: [Orders]
          summary: Get an order
          parameters:
          - $ref: "#/components/parameters/id"
          responses:
            "200": {$ref: "#/components/responses/Order"}
            "404": {description: There is no such order.}
      /orders/{id}/refunds:
        post:
          operationId: refundOrder
          tags: [Refunds]
          summary: Refund an order
          description: Pays the customer back, in part or in full.
          parameters:
          - $ref: "#/components/parameters/id"
          requestBody:
            required: true
            content:
              application/json:
                schema:
                  type: object
                  required: [cents]
                  additionalProperties: false
                  properties:
                    cents: {type: integer, minimum: 1, description: The amount., examples: [500]}
                    reason: {type: string, maxLength: 200, description: What went wrong.}
          responses:
            "200": {$ref: "#/components/responses/Order"}
            "404": {description: There is no such order.}
            "409": {description: The refunds would exceed the price.}
    components:
      parameters:
        id: {name: id, in: path, required: true, description: The order's number., schema: {type: integer, minimum: 1}, example: 1}
      responses:
        Order:
          description: The order.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Order"}
      schemas:
        Order:
          type: object
          required: [id, customer, item, priceCents, refundedCents]
          properties:
            id: {type: integer}
            customer: {type: string}
            item: {type: string}
            priceCents: {type: integer}
            refundedCents: {type: integer, description: The sum of its refunds.}
---
# https://demo-shop.<domain> passes on only the requests that the document describes.
kind: Service
metadata:
  name: demo-shop
  description: A small API with an OpenAPI document
spec:
  mode: HTTP
  isPublic: true
  config:
    upstream:
      url: http://demo-shop.internal
    http:
      openapi:
        fromConfig: demo-shop-openapi
  authorization:
    policies:
    - developers-may-call
    inlinePolicies:
    - spec:
        rules:
        # `quickstart --ai` makes this Group, and serves the operations as tools.
        - name: agents-use-tools
          effect: ALLOW
          condition:
            match: '"ai-users" in ctx.user.spec.groups && ctx.request.openapi.mcpService == "tools.default"'
