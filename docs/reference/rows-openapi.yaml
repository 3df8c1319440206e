openapi: 3.1.0
info:
  title: Pegasus rows over HTTP
  version: "1"
  description: The routes of `pegasus redis --rows-listen`. See docs/guides/http.md.
servers:
  - url: http://127.0.0.1:6381
    description: The gateway's --table.
  - url: http://127.0.0.1:6381/tables/{table}
    description: A table of its --database, or any with --all-tables.
    variables:
      table: {default: users}
security:
  - token: []
  - {}
paths:
  /v1/row:
    parameters:
      - {name: hash_key, in: query, required: true, schema: {type: string}, description: "Any bytes, percent-encoded."}
      - {name: sort_key, in: query, schema: {type: string, default: ""}, description: "Any bytes, percent-encoded."}
      - {name: If-Match, in: header, schema: {$ref: "#/components/schemas/EntityTags"}}
      - {name: If-None-Match, in: header, schema: {$ref: "#/components/schemas/EntityTags"}}
    get:
      operationId: get
      summary: Read a row
      responses:
        "200":
          description: The value, as it is stored.
          headers: &rowHeaders
            ETag: {schema: {type: string}, description: Changes with each write. Absent if the hash key is empty.}
            Pegasus-Expires: {schema: {type: integer}, description: "The expiry in seconds since 1970, if there is one and the hash key is not empty."}
          content:
            application/octet-stream: {schema: {type: string, format: binary}}
        "304": {description: If-None-Match lists the row's ETag., headers: *rowHeaders}
        default: {$ref: "#/components/responses/Error"}
    head:
      operationId: head
      summary: Read a row's ETag, expiry and length
      responses:
        "200": {description: The row exists., headers: *rowHeaders}
        default: {description: "As for GET, without a body."}
    put:
      operationId: put
      summary: Replace a row's value and expiry
      parameters:
        - {name: ttl, in: query, schema: {$ref: "#/components/schemas/TTL"}}
      requestBody:
        description: The value, whatever its Content-Type.
        content:
          application/octet-stream: {schema: {type: string, format: binary}}
      responses:
        "204":
          description: The write is durable.
          headers: &writtenHeaders
            ETag: {schema: {type: string}, description: "That of the written row. Absent if the hash key is empty, or its node is of 0.4.0 or older."}
        default: {$ref: "#/components/responses/Error"}
    delete:
      operationId: delete
      summary: Delete a row, if it exists
      responses: &written
        "204": {description: The write is durable.}
        default: {$ref: "#/components/responses/Error"}
  /v1/increment:
    post:
      operationId: increment
      summary: Add to a row that holds a decimal integer
      description: A missing row counts as 0. Without ttl, the row keeps its expiry.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [hash_key]
              properties:
                hash_key: {$ref: "#/components/schemas/Bytes"}
                sort_key: {$ref: "#/components/schemas/Bytes"}
                by: {type: integer, format: int64, minimum: -9223372036854775808, maximum: 9223372036854775807, default: 1}
                ttl: {$ref: "#/components/schemas/TTL"}
                ttl_on_create: {$ref: "#/components/schemas/TTL", description: "Applies only if the row is missing. It excludes ttl, and needs a hash_key that is not empty."}
      responses:
        "200":
          description: The sum.
          headers: *writtenHeaders
          content:
            application/json:
              schema: {type: object, required: [value], properties: {value: {type: integer, format: int64}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/rows/get:
    post:
      operationId: getRows
      summary: Atomically read some rows of a hash key
      description: The answer has those that exist, in the order of sort_keys.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [hash_key, sort_keys]
              properties:
                hash_key: {$ref: "#/components/schemas/HashKey"}
                sort_keys: {$ref: "#/components/schemas/SortKeys"}
      responses: &rows
        "200":
          description: Rows.
          content:
            application/json: {schema: {$ref: "#/components/schemas/Page"}}
        default: {$ref: "#/components/responses/Error"}
  /v1/rows/put:
    post:
      operationId: putRows
      summary: Atomically write some rows of a hash key
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [hash_key, rows]
              properties:
                hash_key: {$ref: "#/components/schemas/HashKey"}
                rows:
                  type: array
                  minItems: 1
                  maxItems: 1000
                  items:
                    type: object
                    additionalProperties: false
                    required: [sort_key, value]
                    properties:
                      sort_key: {$ref: "#/components/schemas/Bytes"}
                      value: {$ref: "#/components/schemas/Bytes"}
                ttl: {$ref: "#/components/schemas/TTL"}
                delete:
                  description: Sort keys of other rows, to delete in the same write. They count towards the 1,000 rows.
                  type: array
                  maxItems: 999
                  items: {$ref: "#/components/schemas/Bytes"}
                conditions: {$ref: "#/components/schemas/Conditions"}
      responses: *written
  /v1/rows/delete:
    post:
      operationId: deleteRows
      summary: Atomically delete some rows of a hash key
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [hash_key, sort_keys]
              properties:
                hash_key: {$ref: "#/components/schemas/HashKey"}
                sort_keys: {$ref: "#/components/schemas/SortKeys"}
                conditions: {$ref: "#/components/schemas/Conditions"}
      responses: *written
  /v1/range:
    post:
      operationId: range
      summary: Read a page of a hash key's rows, in the order of their sort keys
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [hash_key]
              properties:
                hash_key: {$ref: "#/components/schemas/HashKey"}
                start: {$ref: "#/components/schemas/Bytes", description: The least sort key of the range.}
                stop: {$ref: "#/components/schemas/Bytes", description: The range has only sort keys below it.}
                reverse: {type: boolean, default: false, description: Begin with the greatest sort key.}
                limit: {$ref: "#/components/schemas/Limit"}
                after: {$ref: "#/components/schemas/Bytes", description: The next of the previous page.}
      responses: *rows
  /v1/batch-get:
    post:
      operationId: batchGet
      summary: Read rows with any hash keys
      description: Each row is read at some time during the request.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [keys]
              properties:
                keys:
                  type: array
                  minItems: 1
                  maxItems: 1000
                  items:
                    type: object
                    additionalProperties: false
                    required: [hash_key]
                    properties:
                      hash_key: {$ref: "#/components/schemas/Bytes"}
                      sort_key: {$ref: "#/components/schemas/Bytes"}
      responses:
        "200":
          description: A value for each key, or null if the row does not exist.
          content:
            application/json:
              schema:
                type: object
                required: [values]
                properties:
                  values: {type: array, items: {oneOf: [{$ref: "#/components/schemas/Bytes"}, {type: "null"}]}}
        default: {$ref: "#/components/responses/Error"}
  /v1/scan:
    post:
      operationId: scan
      summary: Read a page of the whole table
      description: >-
        Each row that exists throughout is returned exactly once. Any page may be empty.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                limit: {$ref: "#/components/schemas/Limit"}
                after: {type: string, description: "The next of the previous page. It can be used again, and at any gateway."}
      responses: *rows
components:
  securitySchemes:
    token:
      type: http
      scheme: bearer
      description: A token of a secured cluster, or the gateway's password.
  responses:
    Error:
      description: Nothing was changed, unless the code is outcome_unknown (status 424).
      content:
        application/json:
          schema:
            type: object
            required: [code, error]
            properties:
              code:
                enum:
                  - condition_failed
                  - denied
                  - disk_full
                  - internal
                  - invalid
                  - method_not_allowed
                  - no_route
                  - not_an_integer
                  - not_found
                  - not_json
                  - outcome_unknown
                  - read_only
                  - table_not_found
                  - too_large
                  - unauthenticated
                  - unavailable
                  - unsupported
              error: {type: string, description: For people. It may change.}
  schemas:
    Bytes:
      description: A response has a string if the bytes are UTF-8.
      oneOf: [{type: string}, {$ref: "#/components/schemas/Base64"}]
    HashKey:
      description: Bytes, but not empty.
      oneOf:
        - {type: string, minLength: 1}
        - type: object
          additionalProperties: false
          required: [base64]
          properties:
            base64: {type: string, format: byte, minLength: 4}
    Base64:
      type: object
      additionalProperties: false
      required: [base64]
      properties:
        base64: {type: string, format: byte}
    SortKeys: {type: array, minItems: 1, maxItems: 1000, items: {$ref: "#/components/schemas/Bytes"}}
    Conditions:
      description: The write takes effect only if all of these hold. Otherwise its code is condition_failed.
      type: array
      maxItems: 100
      items: {$ref: "#/components/schemas/Condition"}
    Condition:
      description: A test of one row of the hash key, with exactly one of exists, value and etag.
      type: object
      additionalProperties: false
      required: [sort_key]
      minProperties: 2
      maxProperties: 2
      properties:
        sort_key: {$ref: "#/components/schemas/Bytes"}
        exists: {type: boolean}
        value: {$ref: "#/components/schemas/Bytes", description: The row exists with this value.}
        etag: {type: string, pattern: '^(W/)?"[!#-~]*"$', description: "The row exists with this ETag, including its quotes."}
    TTL: {type: integer, minimum: 1, maximum: 1261440000, description: "Seconds until the rows expire, rounded up to a whole second of the clock."}
    Limit: {type: integer, minimum: 1, maximum: 1000, default: 100, description: The most rows of a page.}
    EntityTags: {type: string, pattern: '^(\*|(W/)?"[!#-+.-~]*"(, ?(W/)?"[!#-+.-~]*")*)$'}
    Page:
      type: object
      required: [rows]
      properties:
        rows:
          type: array
          items:
            type: object
            required: [sort_key, value]
            properties:
              hash_key: {$ref: "#/components/schemas/Bytes", description: Only in a scan.}
              sort_key: {$ref: "#/components/schemas/Bytes"}
              value: {$ref: "#/components/schemas/Bytes"}
              expires: {type: integer, description: "Only in a scan: the expiry in seconds since 1970, if there is one."}
        next: {$ref: "#/components/schemas/Bytes", description: "Send it as after, with the same other fields. It may be empty, and is absent on the last page."}
