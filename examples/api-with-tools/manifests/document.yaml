# The API's OpenAPI document. `octeliumctl import openapi FILE` prints such a Config for a document of your own.
kind: Config
metadata: {name: orders-openapi}
spec: {}
data:
  value: |
    openapi: 3.1.0
    info: {title: Orders, version: "1"}
    paths:
      /orders/{id}:
        parameters:
        - {name: id, in: path, required: true, schema: {type: integer}}
        get:
          operationId: getOrder
          summary: Returns an order.
          responses: {200: {description: The order}}
        delete:
          operationId: deleteOrder
          summary: Deletes an order for good.
          responses: {200: {description: The deleted order}}
      /orders/{id}/refunds:
        parameters:
        - {name: id, in: path, required: true, schema: {type: integer}}
        post:
          operationId: refundOrder
          summary: Pays money back to the customer.
          requestBody:
            required: true
            content:
              application/json:
                schema:
                  type: object
                  required: [cents]
                  properties:
                    cents: {type: integer, minimum: 1}
          responses: {200: {description: The refund}}
