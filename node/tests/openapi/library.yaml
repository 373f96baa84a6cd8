# What OpenAPI 3.0 has and FastAPI doesn't write: `nullable`, `readOnly`, boolean exclusive bounds, and styles of parameters.
openapi: 3.0.3
info: {title: Library, version: "1"}
servers: [{url: /v1}]
paths:
  /books:
    get:
      operationId: findBooks
      parameters:
      - {name: years, in: query, explode: false, schema: {$ref: "#/components/schemas/Numbers"}}
      - {name: shelves, in: query, style: pipeDelimited, explode: false, schema: {$ref: "#/components/schemas/Numbers"}}
      - {name: floors, in: query, style: spaceDelimited, explode: false, schema: {$ref: "#/components/schemas/Numbers"}}
      - name: price
        in: query
        style: deepObject
        explode: true
        schema:
          type: object
          additionalProperties: false
          required: [below]
          properties: {below: {type: number, minimum: 0, exclusiveMinimum: true}, used: {type: boolean}}
      responses: &ok {"200": {description: Done}}
    post:
      operationId: addBook
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/Book"}}}
      responses: *ok
  /books/{id}/loans:
    parameters:
    - {name: id, in: path, required: true, schema: {type: integer, minimum: 0, exclusiveMinimum: true}}
    get:
      operationId: listLoans
      parameters:
      - {name: X-Branches, in: header, required: true, schema: {$ref: "#/components/schemas/Numbers"}}
      - {name: view, in: cookie, schema: {type: string, enum: [short, long]}}
      responses: *ok
  /shelves/{numbers}/{side}:
    get:
      operationId: getShelves
      parameters:
      - {name: numbers, in: path, required: true, schema: {$ref: "#/components/schemas/Numbers"}}
      - {name: side, in: path, required: true, style: matrix, schema: {type: string, enum: [left, right]}}
      responses: *ok
components:
  schemas:
    Numbers: {type: array, minItems: 1, maxItems: 3, items: {type: integer, minimum: 1, maximum: 2100}}
    Book:
      type: object
      additionalProperties: false
      required: [id, title, subtitle]
      properties:
        id: {type: integer, readOnly: true}
        title: {type: string, minLength: 1, maxLength: 20}
        subtitle: {type: string, nullable: true}
        discount: {type: number, minimum: 0, exclusiveMinimum: true, maximum: 1, exclusiveMaximum: true}
        cover: {type: string, nullable: true, enum: [hard, soft, null]}
        published: {type: string, format: date}
        authors: {type: array, uniqueItems: true, maxItems: 2, items: {oneOf: [{type: string}, {type: integer}]}}
