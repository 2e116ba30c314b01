# SPDX-License-Identifier: Apache-2.0
# The complete HTTP API of Lethe. Tests compare it with the route table, the error codes and the replies
# of the daemon. Names of path parameters are those of the route table.
openapi: 3.1.0
info:
  title: Lethe
  version: '1'
  summary: A clustered message store in which deleted messages never come back.
  description: >-
    `docs/glossary.md` defines the terms, such as seq, slot and purge.
    HEAD is supported wherever GET is. OPTIONS returns the allowed methods in `Allow`, and answers preflight
    requests of origins in `http.cors_origins`. With a channel in its path, it also returns `Lethe-Leader`.
    Unknown and repeated query parameters, unknown JSON members and
    duplicate JSON keys are errors (400).
    An empty part of a path, parameter or text member is an error too, unless its schema has
    `minLength: 0`. A flag in a query is true, false, 1 or 0. A flag without `=` is true. A duration needs a unit
    (250ms, 2s, 10m, 1h, 30d, 1h30m0s); m is minutes. A time is a date in UTC (2026-01-31), a date with a time and a zone
    (2026-01-31T09:30:00Z, 2026-01-31 09:30 +0100), a number of milliseconds since 1970, or a duration before now (-1h). A time
    without a zone is refused, and so is a number before March 1980 or after 2285 that also spells a date (202601310930). The
    times of a delete can be at most a day in the future. A `+` in the query values `from_uid`, `login_uid`, `channel_id` and
    `channel_prefix` gets 400: write `%2B` or `%20`. Every reply has `Cache-Control: no-store`. A tail with `Accept: text/event-stream` gets an empty stream
    with `retry:` instead of 503 or 504, so that a browser connects again. Errors are returned
    as application/problem+json. But the HTTP library refuses some requests before they reach an operation: malformed
    HTTP, and a request line and headers of more than 22 KiB together. It closes the connection, usually after a page
    of text/html without `X-Request-Id`, with the status 400, 413, 414, 431, 501 or 505. Every request may have
    an `X-Request-Id` and a `traceparent` (W3C Trace Context); both appear in the server's log. An invalid
    `traceparent` is ignored. Every reply has `Lethe-Degraded: true` while its node is slow, and clients should ask
    other nodes. Operations with `x-stability: unstable` may change before version 1.0. All others only get
    additions. `x-errors` lists the codes of an operation, or of the items in its reply,
    besides those in `x-common` of the schema `Code`. `x-example` completes its example in the reference.
  license:
    name: Apache-2.0
    identifier: Apache-2.0
servers:
- url: http://127.0.0.1:5001
security:
- token: []
tags:
- name: messages
- name: channels
- name: deletes
- name: users
- name: consumers
- name: cluster
- name: admin
- name: health
- name: wukongim
  description: >-
    Five routes of version 2 of the chat server WuKongIM. They are no replacement for that server: Lethe has no users,
    members or delivery. The token is in `Authorization`, and it alone decides which channels a request may use.
    What Lethe does not imitate gets 400. A conversation of two persons (channel type 1) is stored as uid1@uid2, with
    the uid that has the larger CRC-32 first, or the greater uid if both are equal. These uids must not contain `@`.
    A read or a delete without `login_uid` names the conversation by that stored id. The other order gets 400, and so
    does a `login_uid` that is empty or null.
paths:
  /livez:
    get:
      operationId: getLiveness
      security: []
      tags:
      - health
      summary: Reports that the process is running.
      parameters:
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The process is running. `ok`, or JSON on request.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            text/plain: {}
            application/json:
              schema:
                $ref: '#/components/schemas/Live'
        default:
          $ref: '#/components/responses/Error'
  /readyz:
    get:
      operationId: getReadiness
      x-errors: [needs_quorum]
      security: []
      tags:
      - health
      summary: Reports whether this node serves requests as well as any other node.
      description: >-
        A node is ready if it reaches the leaders of the slots, and its replicas are up to date. An election does not
        count, and neither does a slot without a majority while this node reaches most nodes. After a start, however, a
        node becomes ready only when all its replicas have caught up, even those of a slot without a majority. A node is
        not ready if damaged rows have halted all slots. For rolling updates, use `exclude=leaders`.
      parameters:
      - $ref: '#/components/parameters/verbose'
      - $ref: '#/components/parameters/exclude'
      - $ref: '#/components/parameters/maintenance'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The node is ready.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            text/plain: {}
            application/json:
              schema:
                $ref: '#/components/schemas/Ready'
        default:
          $ref: '#/components/responses/Error'
  /metrics:
    get:
      operationId: getMetrics
      x-example:
        output: metrics.txt
      tags:
      - health
      summary: Returns metrics in the Prometheus text format.
      parameters:
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The metrics.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            text/plain: {}
        default:
          $ref: '#/components/responses/Error'
  /version:
    get:
      operationId: getVersion
      security: []
      tags:
      - health
      summary: Returns the version of the server.
      parameters:
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The version.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Version'
        default:
          $ref: '#/components/responses/Error'
  /openapi.json:
    get:
      operationId: getOpenapi
      x-example:
        output: openapi.json
      security: []
      tags:
      - health
      summary: Returns this document.
      parameters:
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The OpenAPI 3.1 document.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json: {}
        default:
          $ref: '#/components/responses/Error'
  /v1/channels/{channel_type}/{channel_id}/messages:
    post:
      operationId: sendMessage
      x-errors: [seq_mismatch, channel_empty, client_msg_no_reused, timestamp_too_early, timestamp_in_future, user_blocked, erased, seq_not_found, seq_deleted, conflict, held]
      tags:
      - messages
      summary: >-
        Sends one message. The reply is sent when a majority of replicas has stored the message on disk and the leader
        of the slot has applied it.
      description: >-
        `Content-Type` is `application/json` for a message, or `application/octet-stream` if the whole body is the
        payload. All others get 415, also the `text/plain` that `fetch()` sets by default.
        A send with the `from_uid` and `client_msg_no` of an open message closes that as `stopped`, with its payload.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/from_uid'
      - $ref: '#/components/parameters/client_msg_no'
      - $ref: '#/components/parameters/expected_last_seq'
      - $ref: '#/components/parameters/timestamp'
      - $ref: '#/components/parameters/ttl'
      - $ref: '#/components/parameters/if_match'
      - name: Idempotency-Key
        in: header
        description: >-
          The same as `client_msg_no`. Quotes around it are removed. Batches and deletes refuse this header (400).
        schema:
          type: string
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/NewMessage'
            example:
              payload: hello
              from_uid: u1
              client_msg_no: c-1
          application/octet-stream: {}
      responses:
        '200':
          description: The message was already stored; the reply repeats the first result.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
            ETag:
              description: That of the channel after this message, for the `If-Match` of the next send or of an edit.
              schema:
                type: string
            Location:
              $ref: '#/components/headers/Location'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SendResult'
        '201':
          description: The message was stored. `Location` has its path.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
            ETag:
              description: That of the channel after this message, for the `If-Match` of the next send or of an edit.
              schema:
                type: string
            Location:
              $ref: '#/components/headers/Location'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SendResult'
        default:
          $ref: '#/components/responses/Error'
    get:
      operationId: readMessages
      x-errors: [bad_range, unknown_history]
      x-example:
        query: order=desc&limit=2
      tags:
      - messages
      summary: >-
        Reads a page of messages. By default it has the newest messages, in ascending order. With only an upper
        bound, it ends at that bound. With a lower bound, it begins there. Deleted ranges are listed in `deleted`.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/start_seq'
      - $ref: '#/components/parameters/end_seq'
      - $ref: '#/components/parameters/after_seq'
      - $ref: '#/components/parameters/before_seq'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/order'
      - $ref: '#/components/parameters/cursor'
      - $ref: '#/components/parameters/seqs'
      - $ref: '#/components/parameters/client_msg_no'
      - $ref: '#/components/parameters/from_uid'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/until'
      - $ref: '#/components/parameters/consistency'
      - $ref: '#/components/parameters/max_staleness'
      - $ref: '#/components/parameters/min_index'
      - $ref: '#/components/parameters/if_none_match'
      - $ref: '#/components/parameters/lethe_export'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: A page.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
            ETag:
              $ref: '#/components/headers/ETag'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Page'
        '304':
          $ref: '#/components/responses/NotModified'
        default:
          $ref: '#/components/responses/Error'
    delete:
      operationId: deleteMessageRange
      x-errors: [bad_range, end_beyond_last, seq_mismatch, channel_empty, held]
      x-example:
        query: start_seq=10&end_seq=20
      tags:
      - deletes
      summary: Deletes a range of messages, including both ends. The request can be repeated safely.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/delete_start_seq'
      - $ref: '#/components/parameters/delete_end_seq'
      - $ref: '#/components/parameters/reason'
      - $ref: '#/components/parameters/operator'
      - $ref: '#/components/parameters/dry_run'
      - $ref: '#/components/parameters/erase'
      - $ref: '#/components/parameters/if_match'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The messages are deleted. With `dry_run`, nothing is deleted.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeleteResult'
        default:
          $ref: '#/components/responses/Error'
  /v1/channels/{channel_type}/{channel_id}/messages:batch:
    post:
      operationId: sendMessages
      x-errors: [seq_mismatch, channel_empty, client_msg_no_reused, timestamp_too_early, timestamp_in_future, user_blocked, erased, seq_taken, seq_skipped, batch_failed]
      tags:
      - messages
      summary: Sends up to 1024 messages to one channel. An invalid message fails alone, unless the batch is atomic.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/atomic'
      - $ref: '#/components/parameters/batch_dry_run'
      - $ref: '#/components/parameters/if_match'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/BatchBody'
            example:
              messages:
              - payload: hi
              - payload:
                  text: hi
              - payload: AP8B
                payload_encoding: base64
          application/x-ndjson:
            schema:
              oneOf:
              - $ref: '#/components/schemas/BatchMessage'
              - $ref: '#/components/schemas/NewHole'
      responses:
        '200':
          description: One result per message, in the order of the request.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
            ETag:
              description: Only with `atomic`. That of the channel after these messages.
              schema:
                type: string
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/BatchResult'
            application/x-ndjson: {}
        default:
          $ref: '#/components/responses/Error'
  /v1/channels/{channel_type}/{channel_id}/messages/{message_seq}:
    get:
      operationId: readMessage
      x-errors: [seq_not_found, seq_deleted]
      tags:
      - messages
      summary: 'Reads one message. With `Accept: application/octet-stream`, the reply is its payload.'
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/message_seq'
      - $ref: '#/components/parameters/consistency'
      - $ref: '#/components/parameters/max_staleness'
      - $ref: '#/components/parameters/min_index'
      - $ref: '#/components/parameters/if_none_match'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The message.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
            ETag:
              $ref: '#/components/headers/ETag'
            Lethe-Message-Id:
              $ref: '#/components/headers/MessageId'
            Lethe-Timestamp:
              $ref: '#/components/headers/Timestamp'
            Lethe-Message-Version:
              $ref: '#/components/headers/MessageVersion'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Message'
            application/octet-stream: {}
        '304':
          $ref: '#/components/responses/NotModified'
        default:
          $ref: '#/components/responses/Error'
    put:
      operationId: editMessage
      x-errors: [seq_not_found, seq_deleted, version_mismatch, message_open, user_blocked, held]
      tags:
      - messages
      summary: Replaces the payload of a message, and deletes the old one.
      description: >-
        `erase`, `reason` and `operator` are members of a JSON body, and parameters only with a raw one.
        Seq, id, sender and timestamp stay. The old payload is purged like a deleted message, and `delete_id` gives its
        state and its certificate. The token needs the roles `write` and `delete` for the channel. After a 504, repeat
        the request. Errors: 404 `seq_not_found`; 410 `seq_deleted`; 412 `version_mismatch`, with the present `version`;
        403 `user_blocked` if the sender of the message is blocked; 423 `held`.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/message_seq'
      - name: expected_version
        in: query
        description: As in EditRequest. Only allowed if the body is not JSON.
        schema:
          type: integer
          minimum: 1
          maximum: 2147483646
      - name: If-Match
        in: header
        description: >-
          The ETag of the message, from a read, an edit or its send, instead of `expected_version`. If it is not
          current, the reply is 412 `version_mismatch`, unless an edit has already given the message this payload.
        schema:
          type: string
      - $ref: '#/components/parameters/erase'
      - $ref: '#/components/parameters/reason'
      - $ref: '#/components/parameters/operator'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/EditRequest'
            example:
              payload: fixed
              expected_version: 1
          application/octet-stream: {}
      responses:
        '200':
          description: The message has the new payload.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
            ETag:
              description: That of the edited message.
              schema:
                type: string
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/EditResult'
        default:
          $ref: '#/components/responses/Error'
    delete:
      operationId: deleteMessage
      x-errors: [end_beyond_last, held]
      x-example:
        message_seq: 2
      tags:
      - deletes
      summary: Deletes one message, like a range of one seq.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/message_seq'
      - $ref: '#/components/parameters/reason'
      - $ref: '#/components/parameters/operator'
      - $ref: '#/components/parameters/dry_run'
      - $ref: '#/components/parameters/erase'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The message is deleted. With `dry_run`, nothing is deleted.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeleteResult'
        default:
          $ref: '#/components/responses/Error'
  /v1/channels/{channel_type}/{channel_id}/messages:find:
    get:
      operationId: findMessage
      x-errors: [seq_not_found, seq_deleted]
      x-example:
        query: client_msg_no=c-1&from_uid=u1
      tags:
      - messages
      summary: Reads one message by the application's own id.
      description: >-
        If several messages match, it is the newest. If none does, the reply is 404 `seq_not_found`, also for one that
        was deleted; it is 410 `seq_deleted` if you give `from_uid` but no `sent_before`, and the message was sent within
        `dedup.window`. A search that reaches `max_scanned` gets 413.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/own_id'
      - $ref: '#/components/parameters/own_id_from_uid'
      - $ref: '#/components/parameters/sent_before'
      - $ref: '#/components/parameters/max_scanned'
      - $ref: '#/components/parameters/consistency'
      - $ref: '#/components/parameters/max_staleness'
      - $ref: '#/components/parameters/min_index'
      - $ref: '#/components/parameters/if_none_match'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The message.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
            ETag:
              $ref: '#/components/headers/ETag'
            Lethe-Message-Id:
              $ref: '#/components/headers/MessageId'
            Lethe-Timestamp:
              $ref: '#/components/headers/Timestamp'
            Lethe-Message-Version:
              $ref: '#/components/headers/MessageVersion'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Message'
            application/octet-stream: {}
        '304':
          $ref: '#/components/responses/NotModified'
        default:
          $ref: '#/components/responses/Error'
  /v1/channels/{channel_type}/{channel_id}/messages:edit:
    post:
      operationId: editMessageById
      x-errors: [seq_not_found, seq_deleted, version_mismatch, message_open, user_blocked, held]
      x-example:
        query: client_msg_no=c-1&from_uid=u1
      tags:
      - messages
      summary: Edits one message by the application's own id.
      description: It finds the message as `messages:find` does, and edits it as a `PUT` to its seq does.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/own_id'
      - $ref: '#/components/parameters/own_id_from_uid'
      - $ref: '#/components/parameters/sent_before'
      - $ref: '#/components/parameters/max_scanned'
      - name: expected_version
        in: query
        description: As in EditRequest. Only allowed if the body is not JSON.
        schema:
          type: integer
          minimum: 1
          maximum: 2147483646
      - name: If-Match
        in: header
        description: >-
          The ETag of the message, from a read, an edit or its send, instead of `expected_version`. If it is not
          current, the reply is 412 `version_mismatch`, unless an edit has already given the message this payload.
        schema:
          type: string
      - $ref: '#/components/parameters/erase'
      - $ref: '#/components/parameters/reason'
      - $ref: '#/components/parameters/operator'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/EditRequest'
            example:
              payload: fixed
              expected_version: 1
          application/octet-stream: {}
      responses:
        '200':
          description: The message has the new payload.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
            ETag:
              description: That of the edited message.
              schema:
                type: string
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/EditResult'
        default:
          $ref: '#/components/responses/Error'
  /v1/channels/{channel_type}/{channel_id}/messages:answer:
    post:
      operationId: beginAnswer
      x-errors: [seq_not_found, seq_deleted, message_open, client_msg_no_reused, user_blocked, erased, conflict,
        timestamp_too_early, timestamp_in_future]
      x-example:
        channel_id: ann-1
      tags:
      - messages
      summary: Begins the answer to a question as an open message, unless it has one.
      description: >-
        An answer that has ended is returned as a `duplicate`. One that another writer has begun gets 409 `message_open`.
        The token needs the roles `read` and `write`.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/AnswerRequest'
            example:
              payload: ''
              state: open
              question_seq: 1
              from_uid: bot
      responses:
        '200':
          description: The answer has ended, or was deleted and has a name of your own.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
            Location:
              $ref: '#/components/headers/Location'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SendResult'
        '201':
          description: The answer is open. `Location` has its path.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
            Location:
              $ref: '#/components/headers/Location'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SendResult'
        default:
          $ref: '#/components/responses/Error'
    get:
      operationId: findAnswer
      x-example:
        channel_id: ann-1
        query: question_seq=1&from_uid=bot
      tags:
      - messages
      summary: Finds the answer to a question.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - name: question_seq
        in: query
        required: true
        description: The seq of the question.
        schema:
          type: integer
          format: int64
          minimum: 1
      - name: from_uid
        in: query
        required: true
        description: Who answers.
        schema:
          type: string
          minLength: 1
          maxLength: 255
      - name: client_msg_no
        in: query
        description: The name of the answer, if its writer has chosen one.
        schema:
          type: string
          minLength: 1
          maxLength: 128
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: What the channel has of the answer.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/FoundAnswer'
        default:
          $ref: '#/components/responses/Error'
  /v1/channels/{channel_type}/{channel_id}/messages/{message_seq}:append:
    post:
      operationId: appendMessage
      x-errors: [seq_not_found, seq_deleted, message_closed, offset_mismatch, user_blocked, conflict]
      x-example:
        channel_id: ann-1
        message_seq: 1
      tags:
      - messages
      summary: Adds text to an open message, and renews its lease.
      description: >-
        The request can be repeated safely, also with more text. The token needs the roles `read` and `write`.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/message_seq'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/AppendRequest'
            example:
              offset: 0
              text: Hello
      responses:
        '200':
          description: The message has the text.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/GrowResult'
        default:
          $ref: '#/components/responses/Error'
  /v1/channels/{channel_type}/{channel_id}/messages/{message_seq}:close:
    post:
      operationId: closeMessage
      x-errors: [seq_not_found, seq_deleted, message_closed, offset_mismatch, user_blocked, conflict, held]
      x-example:
        channel_id: ann-1
        message_seq: 1
      tags:
      - messages
      summary: Ends an open message.
      description: >-
        The request can be repeated safely. The token needs the roles `read` and `write`.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/message_seq'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CloseRequest'
            example:
              offset: 5
              text: ', world'
      responses:
        '200':
          description: The message is closed.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/GrowResult'
        default:
          $ref: '#/components/responses/Error'
  /v1/channels/{channel_type}/{channel_id}/deletes:
    post:
      operationId: deleteMessages
      x-errors: [seq_not_found, bad_range, end_beyond_last, seq_mismatch, channel_empty, held]
      tags:
      - deletes
      summary: Deletes messages. The body selects them by range, ranges, seqs, keep or before.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/if_match'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/DeleteRequest'
            example:
              start_seq: 100
              end_seq: 200
              reason: gdpr-4711
              operator: alice
      responses:
        '200':
          description: >-
            The messages are deleted. With `dry_run`, nothing is deleted. `delete_id` is null if the request has
            written no record.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeleteResult'
        default:
          $ref: '#/components/responses/Error'
    get:
      operationId: listChannelDeletes
      tags:
      - deletes
      summary: Lists the delete records of a channel.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/since_index'
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/until'
      - $ref: '#/components/parameters/operator'
      - $ref: '#/components/parameters/reason'
      - $ref: '#/components/parameters/include_automatic'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/cursor'
      - $ref: '#/components/parameters/consistency'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The records, in log order.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
            Lethe-Next-Cursor:
              $ref: '#/components/headers/NextCursor'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Deletes'
            text/csv: {}
        default:
          $ref: '#/components/responses/Error'
  /v1/channels/{channel_type}/{channel_id}:
    get:
      operationId: getChannel
      tags:
      - channels
      summary: Returns the state of a channel. A channel that does not exist is returned as empty.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/consistency'
      - $ref: '#/components/parameters/max_staleness'
      - $ref: '#/components/parameters/min_index'
      - $ref: '#/components/parameters/if_none_match'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: >-
            The channel. Its ETag can be used in `If-Match`: a send or a delete is then refused (412) if the
            channel has changed. A retry with the same `client_msg_no` still returns the first result.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
            ETag:
              $ref: '#/components/headers/ETag'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Channel'
        '304':
          $ref: '#/components/responses/NotModified'
        default:
          $ref: '#/components/responses/Error'
  /v1/channels:
    get:
      operationId: listChannels
      x-example:
        query: channel_prefix=room-&channel_type=2
      x-stability: unstable
      tags:
      - channels
      summary: Lists channels by name, or those of a prefix by their last message.
      description: This operation may change before version 1.0.
      parameters:
      - name: channel_type
        in: query
        description: Only channels of this type.
        schema:
          type: integer
          minimum: 0
          maximum: 255
      - name: channel_prefix
        in: query
        description: Only channels whose ids begin so.
        schema:
          type: string
          maxLength: 255
      - name: order
        in: query
        description: >-
          `name`, the default, orders by type and then by the bytes of the id. `recent` orders by `last_timestamp`, the
          latest first, and needs `channel_prefix`: each page reads all channels of the prefix. If there are more than
          20,000, the request gets 400. A channel that gets a message between two pages moves to the first one, so later
          pages do not have it.
        schema:
          type: string
          enum:
          - name
          - recent
      - name: include_empty
        in: query
        description: >-
          `false` leaves out channels that have no message now, such as deleted conversations. It needs
          `channel_prefix`. The default is true. A page passes over about 20,000 such channels at most, so it can be
          short or empty although `more` is true.
        schema:
          type: boolean
      - name: include_first_message
        in: query
        description: >-
          `true` adds `first_message` to each channel that has one, for example the title of a conversation. It costs one
          read for each channel of the page. A page ends after about 1 MiB.
        schema:
          type: boolean
      - $ref: '#/components/parameters/only_slot'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/cursor'
      - $ref: '#/components/parameters/consistency'
      - $ref: '#/components/parameters/pretty'
      - $ref: '#/components/parameters/lethe_export'
      responses:
        '200':
          description: A page of channels.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Channels'
        default:
          $ref: '#/components/responses/Error'
  /v1/channels:sync:
    post:
      operationId: syncChannels
      x-errors: [bad_position, unknown_history]
      tags:
      - messages
      summary: >-
        Returns the new messages, all deletes and the unread counts of up to 1,024 channels since their positions.
      description: >-
        A client that applies the replies until `more` is false has no deleted message, however old its positions were.
        The read of each channel is linearizable. A reply ends after about 1 MiB of messages and ranges.
      parameters:
      - name: wait
        in: query
        description: >-
          If no channel has changed, wait this long for a change; at most 45s, or 1s if a channel has an error. A reply
          without channels can come earlier. A waiting request takes up to 1 KiB of `http.max_inflight_bytes` for each
          channel.
        schema:
          type: string
        example: 20s
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/SyncRequest'
            example:
              newest: 1
              channels:
              - channel_type: 2
                channel_id: room-5
                read_seq: 10
      responses:
        '200':
          description: The changes. Check the `status` of each channel.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SyncResult'
              example:
                more: false
                channels:
                - channel_type: 2
                  channel_id: room-5
                  status: 200
                  position: AcN0kxq2P1dE8hJ7W-QBX2m0a1c
                  last_seq: 95
                  unread_count: 85
                  deleted: []
                  messages:
                  - message_seq: 95
                    message_id: '11258999068891136'
                    client_msg_no: ''
                    from_uid: ann
                    timestamp: 1767225600000
                    payload: hello
                    payload_encoding: utf8
                  gap:
                    start_seq: 1
                    end_seq: 94
        default:
          $ref: '#/components/responses/Error'
  /v1/messages:batch:
    post:
      operationId: sendToChannels
      x-errors: [seq_mismatch, channel_empty, client_msg_no_reused, timestamp_too_early, timestamp_in_future, user_blocked, erased, seq_taken, seq_skipped, batch_failed]
      tags:
      - messages
      summary: Sends up to 1024 messages to any channels.
      parameters:
      - $ref: '#/components/parameters/batch_dry_run'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ChannelBatchBody'
            example:
              messages:
              - channel_type: 2
                channel_id: room-1
                payload: hi
          application/x-ndjson:
            schema:
              oneOf:
              - $ref: '#/components/schemas/BatchChannelMessage'
              - $ref: '#/components/schemas/NewChannelHole'
      responses:
        '200':
          description: One result per message, in the order of the request.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/BatchResult'
            application/x-ndjson: {}
        default:
          $ref: '#/components/responses/Error'
  /v1/deletes/{delete_id}/certificate:
    get:
      operationId: getCertificate
      x-errors: [not_found, collected, conflict]
      x-example:
        query: wait=45s
      tags:
      - deletes
      summary: Returns a signed certificate that all nodes have purged a delete.
      description: >-
        409 names the nodes that have not purged it yet. Once all have, a majority of the slot's replicas is enough to sign.
        The reply is also 409 while that majority needs nodes that are still joining, or replicas that are still being copied.
        With a schedule of backups, it is 409 until a backup knows of the delete. After a restore, it is 409 until the old data is erased.
        If a request became several deletes, the certificate of its `delete_id` covers all of them.
      parameters:
      - $ref: '#/components/parameters/delete_id'
      - $ref: '#/components/parameters/certificate_wait'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The certificate.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Certificate'
        default:
          $ref: '#/components/responses/Error'
  /v1/deletes/{delete_id}:
    get:
      operationId: getDelete
      x-errors: [not_found, collected]
      tags:
      - deletes
      summary: Returns the state of a delete on each node.
      parameters:
      - $ref: '#/components/parameters/delete_id'
      - $ref: '#/components/parameters/wait_for'
      - $ref: '#/components/parameters/wait'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The state of the delete.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/DeleteStatus'
        default:
          $ref: '#/components/responses/Error'
  /v1/deletes:
    get:
      operationId: listDeletes
      tags:
      - deletes
      summary: Lists the delete records of one slot or of all slots.
      parameters:
      - $ref: '#/components/parameters/only_slot'
      - $ref: '#/components/parameters/since_index'
      - $ref: '#/components/parameters/only_channel_type'
      - $ref: '#/components/parameters/only_channel_id'
      - $ref: '#/components/parameters/only_channel_prefix'
      - $ref: '#/components/parameters/operator'
      - $ref: '#/components/parameters/reason'
      - $ref: '#/components/parameters/include_automatic'
      - name: erase
        in: query
        description: If true, only the records of erasures, open or not. This also makes `include_automatic` true by default.
        schema:
          type: boolean
      - $ref: '#/components/parameters/since'
      - $ref: '#/components/parameters/until'
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/cursor'
      - $ref: '#/components/parameters/consistency'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The records.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
            Lethe-Next-Cursor:
              $ref: '#/components/headers/NextCursor'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Deletes'
            text/csv: {}
        default:
          $ref: '#/components/responses/Error'
  /v1/messages:search:
    post:
      operationId: searchMessages
      x-errors: [conflict]
      tags:
      - messages
      summary: >-
        Finds the messages that have all given words, the newest first.
      description: >-
        It scans the messages, and has no index. A reply ends at `limit` hits, at about 1 MiB, at `max_scanned`, or after
        about 3 s of scanning. So it can have no hit although `more` is true: repeat the request with its
        `next_cursor`. It gets 409 until an upgrade from 0.2.0 is finalized.
      parameters:
      - $ref: '#/components/parameters/consistency'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/SearchRequest'
            example:
              words:
              - hi
              channel_type: 2
              channel_prefix: room-
              limit: 1
      responses:
        '200':
          description: The next hits.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SearchResult'
        default:
          $ref: '#/components/responses/Error'
  /v1/messages:count:
    post:
      operationId: countSelectedMessages
      tags:
      - users
      summary: >-
        Counts the messages that a selector matches.
      description: >-
        The read is linearizable. It reads the messages of the selected channels, so it can take long.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/Selector'
            example:
              from_uid: ann
              channel_type: 2
              channel_id: room-1
      responses:
        '200':
          description: The counts.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SelectedCounts'
              example:
                message_count: 12
                channel_count: 1
                bytes: 4567
                example_channels:
                - channel_type: 2
                  channel_id: room-1
        default:
          $ref: '#/components/responses/Error'
  /v1/messages:export:
    post:
      operationId: exportSelectedMessages
      x-example:
        accept: application/x-ndjson
      tags:
      - users
      summary: >-
        Exports the messages that a selector matches, one per line. The last line has the totals.
      description: >-
        Messages of a channel are in order; the order of channels is not defined. An export without the last
        line is incomplete: repeat the request with the `cursor` of the last line that arrived in full.
      parameters:
      - name: cursor
        in: query
        description: >-
          Continue after the line with this `cursor`.
        schema:
          type: string
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/Selector'
            example:
              from_uid: ann
              channel_type: 2
              channel_id: room-1
      responses:
        '200':
          description: The lines of the export.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/x-ndjson:
              schema:
                $ref: '#/components/schemas/SelectedExportLine'
        default:
          $ref: '#/components/responses/Error'
  /v1/messages:delete:
    post:
      operationId: deleteSelectedMessages
      tags:
      - users
      summary: >-
        Starts a job that deletes the messages that a selector matches. Nodes that are down delete them when they
        return.
      description: >-
        The job covers the messages that were stored before the request. After an error with status
        504, repeat the request: the job may have begun in some slots, and deletes there. With the same `salt`, the repetition
        completes that job. Otherwise the first job stays in the list of open jobs as `failed`, until you cancel it.
        While 1,000 jobs are deleting, the reply is 503 with `Retry-After`. The limit is lower with more than 64 slots, and for
        jobs with many users. A job that only waits for a node does not count.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/SelectedDeleteRequest'
            example:
              from_uid: ann
              channel_type: 2
              channel_id: room-1
              reason: gdpr-4712
      responses:
        '200':
          description: What the request would delete (`dry_run`). Nothing was deleted.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/SelectedCounts'
              example:
                dry_run: true
                message_count: 12
                channel_count: 1
                bytes: 4567
                example_channels:
                - channel_type: 2
                  channel_id: room-1
        '202':
          description: The job has begun in all slots. `Location` is the path of the job.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Location:
              $ref: '#/components/headers/Location'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/JobAccepted'
              example:
                id: delete-0123456789abcdef
        default:
          $ref: '#/components/responses/Error'
  /v1/blocks/{from_uid}:
    delete:
      operationId: unblockUser
      tags:
      - users
      summary: >-
        Accepts messages of a user again, after a delete with `block`.
      parameters:
      - $ref: '#/components/parameters/sender'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The user can send messages, whether it was blocked or not.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/UserBlock'
              example:
                from_uid: ann
                blocked: false
        default:
          $ref: '#/components/responses/Error'
  /v1/blocks:
    get:
      operationId: listBlocks
      tags:
      - users
      summary: Lists the blocked users, in the order of their names.
      parameters:
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/cursor'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The users that any slot refuses.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Blocks'
              example:
                blocks:
                - from_uid: ann
                more: false
                next_cursor: null
        default:
          $ref: '#/components/responses/Error'
  /v1/marks:
    get:
      operationId: listMarks
      x-stability: unstable
      tags:
      - admin
      summary: Returns a page of the marks that keep erased messages out of imports. An export takes them along.
      description: >-
        Marks have no names, but whoever has them can test a guessed name. This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/cursor'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: Up to 1,000 marks.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                type: object
                properties:
                  marks:
                    type: [string, 'null']
                    description: The marks, as an opaque string. Null if the page is empty.
                  more:
                    type: boolean
                  next_cursor:
                    type: [string, 'null']
                required: [marks, more, next_cursor]
              example:
                marks: null
                more: false
                next_cursor: null
        default:
          $ref: '#/components/responses/Error'
    post:
      operationId: addMarks
      x-errors: [conflict]
      x-stability: unstable
      tags:
      - admin
      summary: Adds a page of another cluster's marks. They delete nothing, and cannot be removed.
      description: >-
        Send all pages. The reply is 409 before an upgrade is finalized, or if the cluster has the marks of 64 clusters.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                marks:
                  type: string
                  description: The string of one page.
                dry_run:
                  type: boolean
                  description: Only check the string.
              required: [marks]
              additionalProperties: false
            example:
              marks: AA==
      responses:
        '200':
          description: The cluster has the marks.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                type: object
                properties:
                  changed:
                    type: boolean
                    description: Some of them were new. Absent in a dry run.
                  dry_run:
                    type: boolean
              example:
                changed: false
        default:
          $ref: '#/components/responses/Error'
  /v1/retention:
    get:
      operationId: listRules
      x-stability: unstable
      tags:
      - channels
      summary: Lists the retention rules. A token for a prefix sees those that are inside it.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The rules, by name.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Rules'
        default:
          $ref: '#/components/responses/Error'
  /v1/retention/{rule}:
    put:
      operationId: setRule
      x-errors: [conflict]
      x-stability: unstable
      tags:
      - channels
      summary: Sets a rule that gives retention limits to all present and future channels of a type and prefix.
      description: >-
        Of each kind of limit, the lowest one of a channel and of all rules that match it applies. Messages go within
        seconds, with ordinary deletes (operator `retention`, reason: the name of the limit). The request replaces the
        rule of this name, and needs the role `delete` for all channels of the old and the new rule (403). A token for
        some channels cannot replace or remove a rule that an unlimited token has set (403). The reply is 409
        if there are 256 other rules, or 16 inside the prefix of a token for some channels. After 200, the rule is in force
        in all slots. After 504, repeat the request; if the list shows the change, the cluster also completes it by itself.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/rule'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/RuleRequest'
            example:
              channel_type: 2
              channel_prefix: support-
              max_age: 90d
              max_idle: 30d
      responses:
        '200':
          description: The rule. A dry run adds what it would delete.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/RetentionRule'
        default:
          $ref: '#/components/responses/Error'
    delete:
      operationId: removeRule
      x-errors: [not_found]
      x-stability: unstable
      tags:
      - channels
      summary: Removes a retention rule. After 200 or 404, it deletes nothing more in any slot.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/rule'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The rule that was removed.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/RetentionRule'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/holds:
    get:
      operationId: listHolds
      x-stability: unstable
      tags:
      - admin
      summary: Lists the legal holds.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The holds, by name.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Holds'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/holds/{hold}:
    put:
      operationId: setHold
      x-errors: [conflict]
      x-stability: unstable
      tags:
      - admin
      summary: Sets a legal hold on all present and future channels that match a filter.
      description: >-
        After 200, all slots have the hold. Every delete and edit in its channels, and the dry run of such a delete, then
        gets 423 `held`. Their messages do not expire, and a job that selects some of them ends in the state `held`.
        Sends, reads and exports continue. After 504, repeat the request; if the list shows the hold, the cluster also
        completes it by itself. The reply is 409 if the name belongs to a hold with another filter or reason, or if there
        are 256 other holds.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/hold_name'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/HoldRequest'
            example:
              channel_type: 2
              channel_prefix: sales-
              reason: case 2291
      responses:
        '200':
          description: The hold. A dry run adds what it would cover now.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Hold'
        default:
          $ref: '#/components/responses/Error'
    delete:
      operationId: liftHold
      x-errors: [not_found]
      x-example:
        query: reason=settled
      x-stability: unstable
      tags:
      - admin
      summary: Lifts a legal hold. After 200 or 404, no slot has it.
      description: >-
        Messages that have expired meanwhile are deleted, unless another hold covers them. Refused deletes and held jobs are
        not repeated: send them again, a job with a new `salt`. `GET /v1/jobs?state=held` lists those jobs for as long as the
        cluster has any hold, and for at least `delete_log.retention_days` after that. A dry run counts the messages that
        retention rules, the limits of channels and ttls would delete now. It reads every channel of the hold.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/hold_name'
      - name: reason
        in: query
        description: Why the hold ends, for the audit log. It is required, except for a dry run.
        schema:
          type: string
          maxLength: 256
        example: case closed
      - name: dry_run
        in: query
        description: Counts what would be deleted, and keeps the hold.
        schema:
          type: boolean
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The hold that was lifted. A dry run adds what would be deleted.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Hold'
        default:
          $ref: '#/components/responses/Error'
  /v1/consumers:
    get:
      operationId: listConsumers
      x-stability: unstable
      tags:
      - consumers
      summary: Lists the consumers. A token for a prefix sees those whose filter is inside it.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The consumers, without their cursors.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Consumers'
        default:
          $ref: '#/components/responses/Error'
  /v1/consumers/{name}:
    put:
      operationId: setConsumer
      x-errors: [bad_position, unknown_history, conflict, not_found]
      x-stability: unstable
      tags:
      - consumers
      summary: Creates a consumer, or confirms that it has applied all changes up to a cursor.
      description: >-
        A consumer is a named reader of `GET /v1/changes`. Deletes and jobs list it as `pending`, and certificates count it so, until it
        confirms a cursor that covers them. Each slot of the cursor counts on its own, so workers can share a consumer, and
        no slot moves back. The request can be repeated. It needs the role `read` for the filter, and the token that created
        the consumer (403). Only a feed that began at the stored cursor can move it. A cursor of `from=start` or `from=now`
        can create a consumer, or start one again after a restore. Errors: 400: the cursor has another filter or lies in the
        future; 409: the cursor is of another feed, the consumer has another filter, or there are 64 others (8 of a token
        for some channels); 410: the cursor is from before a restore; 507: the disk is nearly full.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/consumer_name'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ConsumerRequest'
            example:
              channel_type: 2
              channel_prefix: room-
      responses:
        '200':
          description: The consumer with its stored cursor.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Consumer'
        default:
          $ref: '#/components/responses/Error'
    get:
      operationId: getConsumer
      x-errors: [not_found]
      x-stability: unstable
      tags:
      - consumers
      summary: Returns a consumer, and the cursor at which it continues.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/consumer_name'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The consumer with its stored cursor.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Consumer'
        default:
          $ref: '#/components/responses/Error'
    delete:
      operationId: removeConsumer
      x-errors: [not_found]
      x-stability: unstable
      tags:
      - consumers
      summary: Removes a consumer. Needs the token that created it, or the role `admin`.
      description: >-
        Deletes, jobs and new certificates no longer include it.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/consumer_name'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The consumer was removed.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/RemovedConsumer'
        default:
          $ref: '#/components/responses/Error'
  /v1/cluster:
    get:
      operationId: getCluster
      x-stability: unstable
      tags:
      - cluster
      summary: Returns the state of the cluster, as this node sees it.
      description: This operation may change before version 1.0.
      parameters:
      - name: reports
        in: query
        description: >-
          Also asks each node for its `report`, lists those that are `unreachable`, and gives the `health` of the cluster. A node
          that hangs delays this by a few seconds.
        schema:
          type: boolean
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The cluster.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Cluster'
        default:
          $ref: '#/components/responses/Error'
  /v1/slots:
    get:
      operationId: listSlots
      x-stability: unstable
      tags:
      - cluster
      summary: Lists all slots.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The slots.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Slots'
        default:
          $ref: '#/components/responses/Error'
  /v1/slots/{slot}:
    get:
      operationId: getSlot
      x-errors: [not_found]
      x-stability: unstable
      tags:
      - cluster
      summary: Returns one slot.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/slot_number'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The slot.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Slot'
        default:
          $ref: '#/components/responses/Error'
  /v1/slots/{slot}/local:
    get:
      operationId: getLocalSlot
      x-errors: [not_found]
      x-stability: unstable
      tags:
      - cluster
      summary: Returns one slot from this node's own state. `digest` and `applied_index` belong to the same state.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/slot_number'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The slot.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Slot'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/slots/{slot}:transfer-leader:
    post:
      operationId: transferLeader
      x-errors: [not_found, conflict]
      x-example:
        body: {}
      x-stability: unstable
      tags:
      - admin
      summary: Transfers the leadership of a slot. The reply is sent when the new leader has been elected.
      description: >-
        The reply is 409 if the node is down, or cannot lead the slot.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/slot_number'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: false
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/TransferRequest'
            example:
              to: 2
      responses:
        '200':
          description: The leadership was transferred.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/TransferResult'
        default:
          $ref: '#/components/responses/Error'
  /v1/channels/{channel_type}/{channel_id}/messages:tail:
    get:
      operationId: tailMessages
      x-errors: [bad_position, unknown_history]
      x-example:
        stream: true
      tags:
      - messages
      summary: >-
        Streams new messages, edits and deletes of a channel, until the client disconnects or the node stops.
      description: >-
        The format is server-sent events, unless `Accept` asks for `application/x-ndjson`.
        A generated client may wait for the end of the reply: see `docs/reference/api.md`.
        Begins at `position`, after `after_seq`, or now. Only a position also brings the deletes of messages that the
        client has already, however old it is. Messages come in the order of their
        seqs. A delete can come before older messages, but never before a message that it deletes. The first read is
        linearizable unless `consistency` says otherwise. After that, any node continues the stream from its own state,
        also without a leader. The id of each event is a position. To continue after a disconnect, send the last one in
        `Last-Event-ID`, to any node; it takes precedence over the parameters. The node returns 503 if it has not applied
        that position yet. If a seq is missing, its message was deleted, and a delete event says so. Or a restore
        skipped this seq. A client that reads nothing for 30 s is disconnected. If too many waiting syncs and streams are
        open, the reply is 503.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/after_seq'
      - $ref: '#/components/parameters/consistency'
      - $ref: '#/components/parameters/max_staleness'
      - $ref: '#/components/parameters/min_index'
      - $ref: '#/components/parameters/pretty'
      - name: position
        in: query
        description: >-
          The `position` of a page or a sync, or the id of an event. Errors: 400 `bad_position`; 410 `unknown_history`.
        schema:
          type: string
      - name: Last-Event-ID
        in: header
        description: id of the last event received
        schema:
          type: string
          minLength: 0
      responses:
        '200':
          description: The events.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            text/event-stream:
              schema:
                type: string
            application/x-ndjson:
              schema:
                $ref: '#/components/schemas/TailEvent'
        default:
          $ref: '#/components/responses/Error'
  /v1/changes:
    get:
      operationId: followChanges
      x-errors: [bad_position, unknown_history, conflict, collected]
      x-example:
        stream: true
      tags:
      - messages
      summary: >-
        Streams the messages, edits and deletes of all channels that match, until the client disconnects or the node stops.
      description: >-
        The format is lines of JSON, unless `Accept` asks for `text/event-stream`.
        A generated client may wait for the end of the reply: see `docs/reference/api.md`.
        A client that applies the events in their order has the same messages as the cluster, however old its cursor
        was.
        Events come at least once: store a message in place of any with the same channel and seq. The messages of a
        channel come in the order of their seqs. A delete can come before older messages. A message is not sent if its
        delete was acknowledged before the node read it, and never after its delete. The stream continues at any node.
        A slot that cannot be read is listed in `unavailable_slots`, and the other slots continue. A client that reads
        nothing for 30 s is disconnected. A token for some channels must give a filter within them.
      parameters:
      - name: channel_type
        in: query
        description: Only channels of this type.
        schema:
          type: integer
          minimum: 0
          maximum: 255
      - name: channel_prefix
        in: query
        description: Only channels whose ids begin with this text.
        schema:
          type: string
      - name: slots
        in: query
        description: >-
          Only these slots, so that several workers can share a feed. Default: those of the cursor, or all. A cursor
          needs up to 8 characters for each slot, and a request has room for 16 KiB. So give a stream at most 2,000 slots.
        schema:
          type: string
        example: 0-15,20
      - name: from
        in: query
        description: Where to begin without a cursor. `start` first sends all messages that exist.
        schema:
          type: string
          enum:
          - now
          - start
          default: now
      - name: cursor
        in: query
        description: >-
          Continues after the `cursor` event that had it. The filter must be the same. Errors: 400 `bad_parameter`;
          410 `unknown_history`: the cursor is from before a restore, or of another cluster. Drop your copy and begin with `from=start`.
        schema:
          type: string
      - $ref: '#/components/parameters/pretty'
      - name: Last-Event-ID
        in: header
        description: A cursor. It takes precedence over `cursor` and `from`.
        schema:
          type: string
          minLength: 0
      responses:
        '200':
          description: The events.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/x-ndjson:
              schema:
                $ref: '#/components/schemas/FeedEvent'
            text/event-stream:
              schema:
                type: string
        default:
          $ref: '#/components/responses/Error'
  /v1/channels/{channel_type}/{channel_id}/messages:export:
    get:
      operationId: exportMessages
      x-errors: [bad_range]
      x-example:
        query: end_seq=3
      tags:
      - messages
      summary: >-
        Exports the messages from `start_seq` (default 1) to `end_seq` (default the current last one), one per
        line. Deleted ranges have their own lines, and so have ranges of messages whose stored data is damaged. The last
        line has the totals.
      description: >-
        The export is read page by page, and each page shows one state. Messages that are deleted meanwhile
        are missing from later pages. An export without the last line is incomplete.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/start_seq'
      - $ref: '#/components/parameters/end_seq'
      - $ref: '#/components/parameters/consistency'
      - $ref: '#/components/parameters/max_staleness'
      - $ref: '#/components/parameters/min_index'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The lines of the export.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/x-ndjson:
              schema:
                $ref: '#/components/schemas/ExportLine'
        default:
          $ref: '#/components/responses/Error'
  /v1/channels/{channel_type}/{channel_id}/retention:
    put:
      operationId: setRetention
      x-errors: [conflict]
      x-stability: unstable
      tags:
      - channels
      summary: Sets the retention limits of a channel. All limits are replaced.
      description: >-
        The leader of the slot deletes the oldest messages above a limit with ordinary deletes (operator
        `retention`, reason: the name of the limit). This happens within seconds; `max_messages` and `max_bytes` may
        be exceeded by 1/64. A lower limit of a rule (`/v1/retention`) wins, unless `override_rules` is set.
        `in_force` of the reply shows the result. Ages are measured with the median of the nodes' clocks, so one wrong clock deletes nothing early.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/RetentionRequest'
            example:
              max_age: 30d
              max_messages: 100000
              max_bytes: 1073741824
      responses:
        '200':
          description: The new limits. With `dry_run` they are not set, and `message_count` says how many would go now.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Retention'
        default:
          $ref: '#/components/responses/Error'
    get:
      operationId: getRetention
      x-stability: unstable
      tags:
      - channels
      summary: Returns the retention limits of a channel, and those in force.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/consistency'
      - $ref: '#/components/parameters/max_staleness'
      - $ref: '#/components/parameters/min_index'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The limits.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Retention'
        default:
          $ref: '#/components/responses/Error'
    delete:
      operationId: removeRetention
      x-stability: unstable
      tags:
      - channels
      summary: Removes all retention limits of a channel, so that only the rules apply.
      description: >-
        If the channel has overridden rules, they now delete its older messages. `dry_run` counts these.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/channel_type'
      - $ref: '#/components/parameters/channel_id'
      - $ref: '#/components/parameters/dry_run'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The channel's own limits, which are now all null, and those in force.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Leader:
              $ref: '#/components/headers/Leader'
            Lethe-Slot-Count:
              $ref: '#/components/headers/SlotCount'
            Lethe-Cluster:
              $ref: '#/components/headers/Cluster'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Retention'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/leaders:balance:
    post:
      operationId: balanceLeaders
      x-stability: unstable
      tags:
      - admin
      summary: Distributes the leadership of slots evenly over the available nodes, or returns only the plan.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: false
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/BalanceRequest'
            example:
              dry_run: true
      responses:
        '200':
          description: The plan or its result, as seen by this node.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/BalanceResult'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/log:compact:
    post:
      operationId: compactAllLogs
      x-errors: [not_found]
      tags:
      - admin
      summary: Removes applied entries from the Raft logs of all slots, or of one.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: false
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CompactRequest'
            example:
              keep: 1000
      responses:
        '200':
          description: The result of each replica of each slot.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CompactResult'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/slots/{slot}:full-sync:
    post:
      operationId: startFullSync
      x-errors: [not_found, conflict]
      x-example:
        body: {node: 9}
        status: 404
        because: node 9 has no replica
      tags:
      - admin
      summary: Starts a full copy of a slot to one node.
      parameters:
      - $ref: '#/components/parameters/slot_number'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/FullSyncRequest'
            example:
              node: 3
      responses:
        '202':
          description: The copy was started. The slot's `replicas` show its progress.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/FullSyncResult'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/delete-log:collect:
    post:
      operationId: collectDeleteLog
      x-errors: [not_found]
      x-stability: unstable
      tags:
      - admin
      summary: Removes the delete records that are older than `delete_log.retention_days`, if every replica has applied them.
      description: >-
        `force_floor` removes all records, however new they are, so the list of deletes loses them. A replica that still lacks
        some then needs a full copy.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: false
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CollectRequest'
            example:
              force_floor: false
      responses:
        '200':
          description: >-
            For each slot, the floor (records up to this log index are removed) before and after, and the nodes that
            still need older records.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/CollectResult'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/checks:
    post:
      operationId: startCheck
      x-errors: [not_found, conflict]
      x-stability: unstable
      tags:
      - admin
      summary: >-
        Starts a consistency check of one slot or of all slots. Every replica recomputes its digest from the
        stored data at the same log index. The job has one result per slot and replica. A replica that differs
        from the majority is taken out of service and replaced by a full copy.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: false
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CheckRequest'
            example:
              slot: 3
      responses:
        '202':
          description: The job was started. `Location` has its path, which works on any node.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Location:
              $ref: '#/components/headers/Location'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/JobAccepted'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/backup:
    get:
      operationId: getBackup
      x-errors: [not_found, conflict]
      x-example:
        output: backup.lethe
      x-stability: unstable
      tags:
      - admin
      summary: Returns a full or a differential backup, for `lethed restore`.
      description: >-
        The token needs the role `admin`, and `read` for all channels. The backup has every write and delete that was
        acknowledged before the request, and no deleted message. Without `slot`, the node must hold all slots (409 otherwise).
        `lethectl backup` works with any cluster, and continues if a node fails. If a slot cannot be read after the reply has
        begun, the connection is closed before the end of the body. `lethectl backup verify` checks a saved reply.
        This operation may change before version 1.0.
      parameters:
      - name: since_index
        in: query
        description: >-
          Makes the backup differential: it has only the messages that were stored or edited after this log index. Give the
          slot's index in the full backup (`log_indexes` of `lethectl backup verify -o json`). Needs `slot`. 409 if the slot has
          not reached this index.
        schema:
          type: integer
          format: int64
          minimum: 0
        example: 1
      - name: slot
        in: query
        description: Only this slot; 503 if the node does not hold it. The replies for all slots, requested and joined in order, are a backup.
        schema:
          type: integer
          minimum: 0
          maximum: 4095
        example: 0
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The backup. It is not encrypted.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/octet-stream:
              schema:
                type: string
                format: binary
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/backup:confirm:
    post:
      operationId: confirmBackup
      x-errors: [conflict]
      x-example:
        body: {cluster_id: 680f978c753e42c5, full: true, ended_at: 1767225600000}
        status: 409
        because: that backup is of another cluster
      x-stability: unstable
      tags:
      - admin
      summary: Records that you have saved a complete backup, for `last_backup` of `/v1/cluster`.
      description: >-
        The token needs the same roles as for the backup. The reply is 409 if the backup is of another cluster.
        `lethectl backup --file` and `lethectl backup record` send this request.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/BackupConfirmation'
      responses:
        '204':
          description: The time was recorded.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/backup:start-schedule:
    post:
      operationId: startBackupSchedule
      x-errors: [conflict]
      x-example:
        body: {cluster_id: 680f978c753e42c5, kept_days: 7}
        status: 409
        because: that is the id of another cluster
      x-stability: unstable
      tags:
      - admin
      summary: Lets certificates wait for the backups of a schedule.
      description: >-
        From now on, a delete gets its certificate only when a backup that was confirmed with `schedule_indexes` knows
        of it. Send it before the first backup begins. Repeat it at each run: the reply is 409 unless the run may
        continue its place. That must have the same `place`, and a `stamp` between that of the last confirmed backup and
        the last that the cluster has issued. The reply is also 409 until an upgrade from 0.1.0 is finalized.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/BackupSchedule'
      responses:
        '200':
          description: The cluster has a schedule, and has issued the stamp that `new_stamp` has asked for.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                type: object
                properties:
                  stamp:
                    type:
                    - integer
                    - 'null'
                    format: int64
                    description: null if the disks are too full to record one.
                required:
                - stamp
        '204':
          description: The cluster has a schedule.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/backup:end-schedule:
    post:
      operationId: endBackupSchedule
      x-errors: [conflict]
      x-example:
        body: {cluster_id: 680f978c753e42c5}
        status: 409
        because: that is the id of another cluster
      x-stability: unstable
      tags:
      - admin
      summary: Lets certificates no longer wait for backups.
      description: >-
        A restore from the backups that exist would bring back what is erased after them, so remove these.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ClusterChoice'
      responses:
        '204':
          description: The cluster has no schedule.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/old-data:confirm-erased:
    post:
      operationId: confirmOldDataErased
      x-errors: [conflict]
      x-example:
        body: {cluster_id: 680f978c753e42c5}
        status: 409
        because: that is the id of another cluster
      x-stability: unstable
      tags:
      - admin
      summary: Records that the data that a restore has set aside is gone.
      description: >-
        After `lethed restore --old-data-remains`, the cluster gives no certificate until it gets this request.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ClusterChoice'
      responses:
        '204':
          description: Certificates no longer wait for old data.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/compactions:
    post:
      operationId: startCompaction
      x-errors: [not_found, conflict]
      x-stability: unstable
      tags:
      - admin
      summary: Starts to rewrite the tables of one family of rows, or of all, to free the space of deleted rows.
      description: >-
        A compaction is no erasure: the Raft log still has the text of deleted messages, and only a purge removes it
        from all files. To get one now, delete with `erase`.
        By default the job runs on the node that receives the request. It has one item per family, with its size before
        and after, and can be cancelled between two families.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: false
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/CompactionRequest'
            example:
              family: messages
      responses:
        '202':
          description: The job was started. `Location` has its path, which works on any node.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Location:
              $ref: '#/components/headers/Location'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/JobAccepted'
        default:
          $ref: '#/components/responses/Error'
  /v1/jobs/{job_id}:cancel:
    post:
      operationId: cancelJob
      x-errors: [not_found, conflict]
      x-example:
        status: 409
        because: the job has ended
      x-stability: unstable
      tags:
      - admin
      summary: >-
        Cancels a queued or running job. A step that is already running may still finish. An operation on
        nodes is reverted: slots and states become what they were before, and a node that was being added
        leaves again. After a cancelled delete of a user's messages, those that are deleted stay deleted, and the user
        is no longer blocked. An erasure with `own_prefix` stops as a whole.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/job_id'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
      responses:
        '200':
          description: The current state of the job.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Job'
        default:
          $ref: '#/components/responses/Error'
  /v1/erasures:
    post:
      operationId: erase
      x-errors: [conflict]
      x-example:
        query: wait=45s
      tags:
      - users
      summary: Erases a person, or the messages that a selector matches, and gives the verdict and the certificate.
      description: >-
        The same body and token name the same erasure, so the request is safe to repeat. Repeat it while `state` is `open`,
        and after each error with status 503 or 504. Only `closed` is a success. Save `certificate` as soon as a reply has it.
        The erasure covers the messages that were stored before it began. The reply is 409 if the salt is that of an erasure
        whose record is expiring. For a dry run, use `POST /v1/messages:delete`.
      parameters:
      - name: wait
        in: query
        description: How long to wait while the state is `open`; at most 45s. By default, the reply comes at once.
        schema:
          type: string
        example: 30s
      - name: resume
        in: query
        description: >-
          The member `resume` of the previous reply. It may also be true if the salt is new. It says that this erasure is the one
          that the caller wants, so the state is never `outdated`.
        schema:
          type: boolean
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/ErasureRequest'
            example:
              from_uid: eve
              own_prefix: customers/eve/
              reason: request-4712
              salt: 00112233445566778899aabbccddeeff
      responses:
        '200':
          description: The erasure, whatever its state is.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/ErasureResult'
        default:
          $ref: '#/components/responses/Error'
    get:
      operationId: listErasures
      tags:
      - admin
      summary: Lists the open erasures, with what each waits for.
      description: >-
        An erasure is open until all nodes have purged it, all consumers have confirmed it, a backup of the schedule knows of it,
        and no old data of a restore remains. The jobs come first, newest first,
        and then the deletes and edits with `erase`, by their slot. A token for some channels sees those that it has requested.
        A page has at most 100 erasures. It can have fewer, or none, although `more` is true.
      parameters:
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/cursor'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The erasures.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Erasures'
        default:
          $ref: '#/components/responses/Error'
  /v1/erasures/{job_id}/certificate:
    get:
      operationId: getErasureCertificate
      x-errors: [not_found, conflict, held]
      x-example:
        query: wait=45s
        output: certificate.json
      tags:
      - users
      summary: Returns the whole certificate of an erasure, or of another job that deletes messages.
      description: >-
        It needs only the `id` of the erasure, and waits and fails as `GET /v1/jobs/{job_id}/certificate` does.
      parameters:
      - $ref: '#/components/parameters/job_id'
      - $ref: '#/components/parameters/certificate_wait'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          $ref: '#/components/responses/ErasureCertificate'
        default:
          $ref: '#/components/responses/Error'
  /v1/jobs:
    get:
      operationId: listJobs
      x-stability: unstable
      tags:
      - admin
      summary: >-
        Lists jobs without their results, newest first.
      description: >-
        Jobs that delete messages come in pages. A token for some channels sees those that it has begun. For `admin`, the first
        page also has the last nine changes of the cluster's nodes, and the checks and compactions of each node, which are lost
        when it restarts. `limit` does not count these. A page can have fewer jobs than `limit`, or none, although `more` is true.
        This operation may change before version 1.0.
      parameters:
      - name: state
        in: query
        description: >-
          Only the jobs in this state. `open` selects those that are queued or running, and the jobs that delete messages and
          have failed, or are not purged everywhere, or not confirmed by all consumers.
        schema:
          type: string
          enum:
          - open
          - queued
          - running
          - done
          - held
          - failed
          - cancelled
      - $ref: '#/components/parameters/limit'
      - $ref: '#/components/parameters/cursor'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The jobs. A node keeps at most 32 of its own and drops the oldest finished one.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Jobs'
        default:
          $ref: '#/components/responses/Error'
  /v1/jobs/{job_id}/certificate:
    get:
      operationId: getJobCertificate
      x-errors: [not_found, conflict, held]
      x-example:
        query: wait=45s
      tags:
      - admin
      summary: Returns a signed certificate that all nodes have purged what a job deleted.
      description: >-
        With a schedule of backups, the reply is 409 until a backup knows of the job's end. After a restore, it is 409 until the old data is erased.
        Otherwise 409 says that the job is still deleting, or names the nodes that have not purged its messages yet. Once all have, a
        majority of each slot's replicas is enough to sign. The reply is also 409 while that majority needs nodes that are still
        joining, or replicas that are still being copied. A job that was cancelled has no certificate. Neither has one in the
        state `held`: the reply is 423. For an erasure with `own_prefix`, this is only one part of
        `GET /v1/erasures/{job_id}/certificate`.
      parameters:
      - $ref: '#/components/parameters/job_id'
      - $ref: '#/components/parameters/certificate_wait'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The certificate.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Certificate'
        default:
          $ref: '#/components/responses/Error'
  /v1/jobs/{job_id}:
    get:
      operationId: getJob
      x-errors: [not_found]
      tags:
      - admin
      summary: >-
        Returns a job of any node, or one of the cluster. The reply is 503 while the job's node cannot be reached,
        or its state depends on a slot that cannot be read, and 404 if the node no longer has the job.
      parameters:
      - $ref: '#/components/parameters/job_id'
      - name: wait_for
        in: query
        description: >-
          Waits until a job that deletes messages has ended, and all nodes have purged its messages, or all consumers concerned
          have confirmed it.
        schema:
          type: string
          enum:
          - purged
          - confirmed
      - $ref: '#/components/parameters/wait'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The progress of the job and the results so far.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Job'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/nodes:
    post:
      operationId: addNode
      x-errors: [not_found, conflict]
      x-example:
        body: {name: host4, address: "localhost:11114", dry_run: true}
        status: 409
        because: no node runs at that address
      x-stability: unstable
      tags:
      - admin
      summary: >-
        Adds a node, or replaces one. Start the new node first, with an empty data directory and with the nodes
        of the cluster in its `cluster.members`. The request fails with 409 if the new node is not configured
        correctly.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/AddNodeRequest'
            example:
              name: host4
              address: host4:11110
      responses:
        '200':
          description: The plan. Nothing was changed.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Placement'
        '202':
          description: The change was stored. `Location` has its job, which reports when the change is complete.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Location:
              $ref: '#/components/headers/JobLocation'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Placement'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/nodes/{node_id}:drain:
    post:
      operationId: drainNode
      x-errors: [not_found, conflict, needs_quorum]
      x-example:
        body: {dry_run: true}
      x-stability: unstable
      tags:
      - admin
      summary: 'Drains a node: its leaderships move to other nodes, and its replicas as far as others can hold them.'
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/node_id'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: false
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/DryRunRequest'
      responses:
        '200':
          description: The plan. Nothing was changed.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Placement'
        '202':
          description: The change was stored. `Location` has its job, which reports when the change is complete.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Location:
              $ref: '#/components/headers/JobLocation'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Placement'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/nodes/{node_id}:undrain:
    post:
      operationId: undrainNode
      x-errors: [not_found, conflict]
      x-example:
        body: {dry_run: true}
        status: 409
        because: the node is not drained
      x-stability: unstable
      tags:
      - admin
      summary: Ends a drain. The node receives its share of the slots again.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/node_id'
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: false
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/DryRunRequest'
      responses:
        '200':
          description: The plan. Nothing was changed.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Placement'
        '202':
          description: The change was stored. `Location` has its job, which reports when the change is complete.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Location:
              $ref: '#/components/headers/JobLocation'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Placement'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/nodes/{node_id}:
    delete:
      operationId: removeNode
      x-errors: [not_found, conflict, needs_quorum]
      x-example:
        query: dry_run=true
      x-stability: unstable
      tags:
      - admin
      summary: >-
        Removes a node permanently. Its replicas move to other nodes first. Its id and its data directory can
        never be used again. The node may be down.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/node_id'
      - $ref: '#/components/parameters/dry_run'
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The plan. Nothing was changed.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Placement'
        '202':
          description: The change was stored. `Location` has its job, which reports when the change is complete.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Location:
              $ref: '#/components/headers/JobLocation'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Placement'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/placement:
    get:
      operationId: getPlacement
      x-stability: unstable
      tags:
      - admin
      summary: Returns which nodes hold each slot, which ones should, and how many moves remain.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The placement.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Placement'
        default:
          $ref: '#/components/responses/Error'
    post:
      operationId: placeSlots
      x-errors: [conflict, needs_quorum]
      x-example:
        body: {dry_run: true}
      x-stability: unstable
      tags:
      - admin
      summary: >-
        Moves slots so that they are spread evenly over nodes and zones. With `dry_run`, returns only the plan. Use this
        to change the number of replicas.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: false
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/PlaceSlotsRequest'
      responses:
        '200':
          description: The plan. Nothing was changed.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Placement'
        '202':
          description: The change was stored. `Location` has its job, which reports when the change is complete.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Location:
              $ref: '#/components/headers/JobLocation'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Placement'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/upgrade:finalize:
    post:
      operationId: finalizeUpgrade
      x-errors: [conflict]
      x-example:
        body: {dry_run: true}
        status: 409
        because: no node runs a new version
      x-stability: unstable
      tags:
      - admin
      summary: >-
        Completes an upgrade. The cluster then uses the features of the new version, and nodes with an older
        version are refused. The reply is 409 while a node runs an older version, and if there is nothing to
        finalize. For a node that is down, its last known version counts.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: false
        content:
          application/json:
            schema:
              $ref: '#/components/schemas/DryRunRequest'
      responses:
        '200':
          description: The plan. Nothing was changed.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Placement'
        '202':
          description: The change was stored. `feature_level` has the new level.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Location:
              $ref: '#/components/headers/JobLocation'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Placement'
        default:
          $ref: '#/components/responses/Error'
  /v1/admin/config:
    get:
      operationId: getConfig
      x-stability: unstable
      tags:
      - admin
      summary: Returns the effective configuration and the source of each value. Secrets are hidden.
      description: This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The configuration.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Config'
        default:
          $ref: '#/components/responses/Error'
  /v1/alarms:
    get:
      operationId: listAlarms
      x-stability: unstable
      tags:
      - admin
      summary: Lists the alarms of all nodes.
      description: >-
        `nospace`, `slow_disk`, `degraded`, `stale_credentials`, `zone_at_risk`, `missing_nodes`, `clock_wrong`, `clock_unconfirmed` and `clock_jumped` end when their cause is gone. Clearing
        `clock_jumped` confirms the new time for all nodes, or after a jump back for its own node, and deletes of expired messages catch up at once.
        Clearing `degraded` makes the
        cluster trust the node again at once. `diverged`, `corrupt`, `other_cluster`, `cluster_replaced` and
        `node_replaced` remain until they are cleared, also after a restart.
        `overdue` has the oldest item of each kind of background work that is late, for each node.
        This operation may change before version 1.0.
      parameters:
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The alarms.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/Alarms'
        default:
          $ref: '#/components/responses/Error'
  /v1/alarms/{alarm_id}:clear:
    post:
      operationId: clearAlarm
      x-errors: [not_found, conflict]
      x-example:
        status: 404
        because: there is no such alarm
      x-stability: unstable
      tags:
      - admin
      summary: Clears an alarm whose cause is gone.
      description: >-
        Any node passes the request to the node of the alarm. The reply is 409 while the cause remains.
        This operation may change before version 1.0.
      parameters:
      - name: alarm_id
        in: path
        required: true
        description: '`<node>-<kind>`, as in the list'
        schema:
          type: string
        example: 3-diverged
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: false
        content:
          application/json:
            schema:
              type: object
      responses:
        '200':
          description: The alarm was cleared.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/ClearResult'
        default:
          $ref: '#/components/responses/Error'
  /message/send:
    post:
      operationId: wukongSendMessage
      tags:
      - wukongim
      summary: Sends one message. The reply is sent after the commit.
      description: >-
        `red_dot`, `setting` and `topic` are only stored and returned. Without `from_uid`, a message to a person goes into
        that person's conversation with `____system`. A retry with the same `client_msg_no` is stored once. Channel type
        11 (agents) gets 400. An optional member that is null counts as absent.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                header:
                  type: object
                  properties:
                    no_persist:
                      type: integer
                      minimum: 0
                      maximum: 0
                      description: not supported
                    red_dot:
                      type: integer
                      format: int64
                    sync_once:
                      type: integer
                      minimum: 0
                      maximum: 0
                      description: not supported
                  required: []
                client_msg_no:
                  type: string
                  minLength: 0
                from_uid:
                  type: string
                  minLength: 0
                subscribers:
                  type: array
                  items:
                    type: string
                  maxItems: 0
                  description: not supported
                tag_key:
                  type: string
                  minLength: 0
                  maxLength: 0
                  description: not supported
                stream_no:
                  type: string
                  minLength: 0
                  maxLength: 0
                  description: not supported
                is_stream:
                  type: integer
                  minimum: 0
                  maximum: 0
                  description: not supported
                expire:
                  type: integer
                  format: int64
                  description: seconds after which the message is deleted; 0 means never
                setting:
                  type: integer
                  format: int64
                topic:
                  type: string
                  minLength: 0
                payload:
                  type: string
                  minLength: 0
                  description: base64
                channel_id:
                  type: string
                channel_type:
                  type: integer
                  format: int64
              required:
              - channel_id
              - channel_type
              - payload
            example:
              from_uid: u1
              channel_id: group1
              channel_type: 2
              payload: aGk=
      responses:
        '200':
          description: The message was stored.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                type: object
                properties:
                  status:
                    type: integer
                    enum:
                    - 200
                  data:
                    type: object
                    properties:
                      message_id:
                        type: integer
                        format: int64
                      message_idstr:
                        type: string
                      message_seq:
                        type: integer
                        format: int64
                      client_msg_no:
                        type: string
                      is_deleted:
                        type: boolean
                        description: >-
                          Present and true if the message with this `client_msg_no` has been deleted. Nothing was
                          stored, and the payloads were not compared.
                    required:
                    - message_id
                    - message_idstr
                    - message_seq
                    - client_msg_no
                required:
                - status
                - data
        default:
          $ref: '#/components/responses/WukongError'
  /channel/messagesync:
    post:
      operationId: wukongSyncMessages
      tags:
      - wukongim
      summary: Returns a page of a channel in ascending order.
      description: >-
        With `pull_mode` 1 (up), the range is [start, end), and end 0 means no end. With `pull_mode` 0 (down),
        it is (end, start], the page has the newest messages of the range, and start 0 means the newest message.
        If both are 0, the newest messages are returned. The messages of a page are always in ascending order.
        `more` tells whether the range has messages outside this page. A page ends at about 1 MiB, so it can be shorter
        than `limit`. A message without a `client_msg_no` shows its id there.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                login_uid:
                  type: string
                  minLength: 0
                start_message_seq:
                  type: integer
                  format: int64
                end_message_seq:
                  type: integer
                  format: int64
                limit:
                  type: integer
                  format: int64
                  description: number of messages; 0 or absent means 100, and values above 10000 mean 10000
                stream_v2:
                  description: asks for the content of streams too, of which Lethe has none; any value is ignored
                include_event_meta:
                  description: like `stream_v2`
                event_summary_mode:
                  description: like `stream_v2`
                pull_mode:
                  type: integer
                  enum:
                  - 0
                  - 1
                channel_id:
                  type: string
                channel_type:
                  type: integer
                  format: int64
              required:
              - channel_id
              - channel_type
            example:
              login_uid: u1
              channel_id: group1
              channel_type: 2
              start_message_seq: 1
              limit: 10
              pull_mode: 1
      responses:
        '200':
          description: The messages.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                $ref: '#/components/schemas/WukongMessages'
        default:
          $ref: '#/components/responses/WukongError'
  /channel/max_message_seq:
    get:
      operationId: wukongGetLastSeq
      x-example:
        query: channel_id=group1&channel_type=2
      tags:
      - wukongim
      summary: Returns the last seq of a channel, or 0 if it has none.
      parameters:
      - name: channel_id
        in: query
        required: true
        schema:
          type: string
      - name: channel_type
        in: query
        required: true
        schema:
          type: integer
          format: int64
      - name: login_uid
        in: query
        description: >-
          uid of the caller; needed in conversations of two persons, where `channel_id` is the uid of the
          other person
        schema:
          type: string
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The channel's last seq.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                type: object
                properties:
                  message_seq:
                    type: integer
                    format: int64
                required:
                - message_seq
        default:
          $ref: '#/components/responses/WukongError'
  /health:
    get:
      operationId: wukongGetHealth
      tags:
      - wukongim
      summary: Reports whether this node is ready, as `/readyz` does; otherwise the reply is 503.
      security: []
      parameters:
      - $ref: '#/components/parameters/pretty'
      responses:
        '200':
          description: The node is running.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
          content:
            application/json:
              schema:
                type: object
                properties:
                  status:
                    type: string
                    enum:
                    - ok
                required:
                - status
        default:
          $ref: '#/components/responses/WukongError'
  /messages/deleteRange:
    post:
      operationId: wukongDeleteMessages
      tags:
      - wukongim
      summary: Deletes a range of messages, including both ends. Seqs after the last message are ignored.
      description: >-
        If the range ends after the last message, a repetition can delete newer messages. The `msg` of a 504 names the
        seqs for a safe retry.
      parameters:
      - $ref: '#/components/parameters/pretty'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                login_uid:
                  type: string
                  minLength: 0
                  description: names the conversation of two people, with `channel_id`. It is not stored
                start_msg_seq:
                  type: integer
                  format: int64
                end_msg_seq:
                  type: integer
                  format: int64
                start_message_seq:
                  type: integer
                  format: int64
                end_message_seq:
                  type: integer
                  format: int64
                channel_id:
                  type: string
                channel_type:
                  type: integer
                  format: int64
              required:
              - channel_id
              - channel_type
            example:
              login_uid: u1
              channel_id: group1
              channel_type: 2
              start_msg_seq: 1
              end_msg_seq: 2
      responses:
        '200':
          description: The messages are deleted.
          headers:
            X-Request-Id:
              $ref: '#/components/headers/RequestId'
            Lethe-Node:
              $ref: '#/components/headers/Node'
            Lethe-Applied-Index:
              $ref: '#/components/headers/AppliedIndex'
          content:
            application/json:
              schema:
                type: object
                properties:
                  status:
                    type: integer
                    enum:
                    - 200
                  data:
                    type: object
                    properties:
                      deleted_count:
                        type: integer
                        format: int64
                      start_message_seq:
                        type: integer
                        format: int64
                      end_message_seq:
                        type: integer
                        format: int64
                    required:
                    - deleted_count
                    - start_message_seq
                    - end_message_seq
                required:
                - status
                - data
        default:
          $ref: '#/components/responses/WukongError'
components:
  securitySchemes:
    token:
      type: http
      scheme: bearer
      description: >-
        Required if `auth.tokens_file` is set, or the node has taken its token from `LETHE_TOKEN`. Otherwise a node
        serves only its own account and root, unless `auth.allow_insecure` is set. Others get 403, except for
        /metrics from the same machine. A token has roles, each for all channels or for those with a
        given prefix. `read` allows reading and listing messages, `write` sending them, and `delete` deleting
        them. `admin` is needed for all paths below /v1/admin. /metrics needs `metrics` or `admin`; the state
        of the cluster, its nodes and slots needs `read` or `admin`; the delete log of a channel needs `read`
        or `delete`. The operator of a delete is the name of the token. If the request names an operator too,
        it is `TOKEN:OPERATOR`, cut to 256 bytes. The filter `operator` also matches the part before the colon.
  schemas:
    Problem:
      type: object
      properties:
        type:
          type: string
        title:
          type: string
        status:
          type: integer
          format: int64
        detail:
          type: string
        code:
          $ref: '#/components/schemas/Code'
        request_id:
          type: string
        delete_id:
          type:
          - string
          - 'null'
        last_seq:
          type: integer
          format: int64
        job_id:
          type: string
          description: the job that has begun in some slots only
        hold:
          type: string
          description: 'with `held`, only for the role `admin`: the name of a hold that covers the channel'
        slot:
          type: integer
          format: int64
        leader:
          type: integer
          format: int64
        version:
          type: integer
          format: int64
          description: 'with `version_mismatch`: the present version of the message'
        length:
          type: integer
          format: int64
          description: 'with `offset_mismatch`: the bytes of text that the message has'
        state:
          $ref: '#/components/schemas/MessageState'
        index:
          type: integer
          format: int64
        ranges:
          type: array
          description: the seqs that a delete of unknown outcome selected, or that remain of one that a new hold has interrupted
          items:
            $ref: '#/components/schemas/SeqRange'
        checks:
          type: array
          items:
            type: object
            properties:
              name:
                type: string
              ok:
                type: boolean
              excluded:
                type: boolean
              detail:
                type: string
      required:
      - type
      - title
      - status
      - detail
      - code
      - request_id
      description: An error (RFC 9457). `code` never changes its meaning.
    Code:
      type: string
      description: The kind of error. Each code always has the same status.
      enum:
      - bad_request
      - bad_json
      - bad_parameter
      - bad_channel
      - bad_position
      - unauthorized
      - forbidden
      - no_route
      - method_not_allowed
      - not_acceptable
      - too_large
      - unsupported_media_type
      - headers_too_large
      - bad_range
      - not_supported
      - bad_config
      - bad_format
      - not_found
      - seq_not_found
      - seq_deleted
      - collected
      - unknown_history
      - conflict
      - seq_mismatch
      - channel_empty
      - version_mismatch
      - message_open
      - message_closed
      - offset_mismatch
      - end_beyond_last
      - client_msg_no_reused
      - timestamp_too_early
      - timestamp_in_future
      - seq_taken
      - seq_skipped
      - batch_failed
      - erased
      - user_blocked
      - held
      - needs_quorum
      - no_leader
      - not_leader
      - busy
      - queue_full
      - transferring
      - config_pending
      - ignored
      - starting
      - stopping
      - node_removed
      - new_data_directory
      - old_data_directory
      - cluster_replaced
      - too_stale
      - proven_lost
      - unready
      - disk_full
      - outcome_unknown
      - internal
      x-common: [bad_request, bad_json, bad_parameter, bad_channel, unauthorized, forbidden, no_route, method_not_allowed,
        not_acceptable, too_large, unsupported_media_type, headers_too_large]
      x-enumDescriptions:
        bad_request: '400: the request is malformed'
        bad_json: '400: the request body is not valid JSON for this route'
        bad_parameter: '400: a parameter is missing, unknown or out of range'
        bad_channel: '400: the channel name is not valid'
        bad_position: '400: the position is not valid for this channel'
        unauthorized: '401: a valid token is required'
        forbidden: '403: this request is not allowed'
        no_route: '404: no such route'
        method_not_allowed: '405: this route does not support this method'
        not_acceptable: '406: this route has no media type that ''Accept'' allows'
        too_large: '413: a value exceeds its size limit'
        unsupported_media_type: '415: this route does not support this content type'
        headers_too_large: '431: the request headers are too large'
        bad_range: '422: invalid range'
        not_supported: '501: not supported by this version'
        bad_config: '400: the configuration is not valid'
        bad_format: '400: the data does not have the expected format'
        not_found: '404: not found'
        seq_not_found: '404: no message has this seq yet'
        seq_deleted: '410: this message was deleted'
        collected: '404: the record of this delete has expired'
        unknown_history: '410: the position is from before a restore, or of another cluster'
        conflict: '409: the request conflicts with the current state'
        seq_mismatch: '412: expected_last_seq is not the last seq'
        channel_empty: '412: the channel has no message'
        version_mismatch: '412: expected_version is not the version of the message'
        message_open: '409: the message is still open: close it first'
        message_closed: '409: the message is not open'
        offset_mismatch: '409: the text does not continue that of the message'
        end_beyond_last: '422: the range ends after the last message'
        client_msg_no_reused: '422: this client_msg_no was used with another payload'
        timestamp_too_early: '422: the timestamp is before that of the last message'
        timestamp_in_future: '422: the timestamp is in the future'
        seq_taken: '409: another message has this seq'
        seq_skipped: '409: this seq may have been used before'
        batch_failed: '422: another message of the batch failed'
        erased: '403: an erasure covers messages of this sender, channel and time'
        user_blocked: '403: messages of this user are refused'
        held: '423: a legal hold covers this channel'
        needs_quorum: '412: a slot would lose its majority without this node'
        no_leader: '503: the slot has no leader at the moment'
        not_leader: '503: this node does not lead the slot'
        busy: '503: the server is busy: too many requests in progress'
        queue_full: '503: a queue is full'
        transferring: '503: leadership of the slot is being transferred'
        config_pending: '503: a membership change is in progress'
        ignored: '503: the operation does not apply in this state'
        starting: '503: this node is starting'
        stopping: '503: this node is stopping'
        node_removed: '503: this node was removed from the cluster'
        new_data_directory: '503: the cluster knows this node with a different data directory'
        old_data_directory: '503: this node''s data directory is an outdated copy'
        cluster_replaced: '503: a restore has made two clusters, and this node has stopped: see ''lethectl alarm list'''
        too_stale: '503: this node''s replica is behind, or may have missed deletes'
        proven_lost: '503: another leader replaced the command before it was committed'
        unready: '503: this replica is not ready to serve requests'
        disk_full: '507: the disk is nearly full'
        outcome_unknown: '504: the write may or may not have happened'
        internal: '500: an internal error of the server'
    Encoding:
      type: string
      description: >-
        What `payload` is. `utf8`: a string, stored as that text. `json`: any JSON value, stored as it was written,
        without white space between tokens, and with U+0085, U+2028 and U+2029 unescaped.
        `base64`: a string, stored as the bytes that it encodes (RFC 4648, padded).
        Replies name the encoding with which the message was sent.
      enum:
      - utf8
      - json
      - base64
    MessageMembers:
      type: object
      description: An optional member that is null counts as absent. So it does in any item of a batch.
      properties:
        payload:
          description: >-
            Without `payload_encoding`, a string is stored as text (`utf8`), and an object or array as JSON (`json`).
            A number, a boolean or null needs `json`, and bytes need `base64`. A value that does not fit its encoding
            gets 400. At most 1 MiB after decoding.
        payload_encoding:
          $ref: '#/components/schemas/Encoding'
        from_uid:
          type: string
          minLength: 0
          maxLength: 255
        client_msg_no:
          type: string
          description: >-
            The idempotency key. A retry with the same one and the same `from_uid` stores nothing. If its message was edited
            or deleted, a send counts as a duplicate whatever its payload, for `dedup.window`.
          minLength: 1
          maxLength: 128
        expected_last_seq:
          type: integer
          format: int64
          minimum: 0
        timestamp:
          type: integer
          format: int64
          minimum: 100000000000
          description: >-
            The original time, in milliseconds since 1970. Pages, `before` and limits by age use it. It must not be before
            the channel's last message, also if that is deleted, and not in the future. Default: the time of arrival.
            Without `message_seq`, a number before March 1980 is refused if it also spells a date, as 202601310930 does.
        ttl:
          type: string
          description: >-
            The message is deleted this long after its `timestamp`, with an ordinary delete (operator `retention`, reason
            `ttl`). 1 to 4294967295 whole seconds, as a duration like `"90s"`, `"24h"` or `"7d"`. Without a unit, it is seconds.
            A number needs no quotes.
        state:
          $ref: '#/components/schemas/MessageState'
          description: >-
            `open` begins an open message, whose payload must be a text. In a batch, only an imported message can have a
            state, and `open` becomes `stopped`.
        question_seq:
          type: integer
          format: int64
          minimum: 1
          description: While the message is open, it is deleted together with this one, which must exist.
      required:
      - payload
    NewMessage:
      allOf:
      - $ref: '#/components/schemas/MessageMembers'
      - type: object
        properties:
          lease:
            type: string
            default: 60s
            description: An open message is abandoned after this long without an append. At most `"1h"`; written like `ttl`.
    MessageState:
      type: string
      enum:
      - open
      - complete
      - stopped
      - abandoned
    AnswerRequest:
      type: object
      properties:
        payload:
          description: Must be `""`, because an answer begins without text.
        payload_encoding:
          $ref: '#/components/schemas/Encoding'
        state:
          type: string
          enum:
          - open
          description: As in a send.
        question_seq:
          type: integer
          format: int64
          minimum: 1
          description: The seq of the question.
        from_uid:
          type: string
          minLength: 1
          maxLength: 255
        client_msg_no:
          type: string
          minLength: 1
          maxLength: 128
          description: >-
            Names the answer. By default it is `answer-7` for the question 7, and `answer-7-after-9` once the answer 9 is
            deleted. A name of your own stays taken after a delete, for `dedup.window`.
        timestamp:
          type: integer
          format: int64
          minimum: 1
          description: As in a send.
        lease:
          type: string
          default: 60s
          description: As in a send.
        resume:
          type: boolean
          description: Set it in a retry. An open answer without text then counts as begun by this request.
      required:
      - payload
      - state
      - question_seq
      - from_uid
    FoundAnswer:
      type: object
      properties:
        has_question:
          type: boolean
          description: Without its question, no answer can begin.
        message:
          $ref: '#/components/schemas/Message'
        position:
          type: string
          description: A tail or a sync from here has the later changes.
      required:
      - has_question
      - position
    AppendRequest:
      type: object
      properties:
        offset:
          type: integer
          format: int64
          minimum: 0
          description: The length of the text before this piece, in bytes of UTF-8.
        text:
          type: string
          minLength: 0
          description: A part that the message already has must be equal. Without text, only the lease is renewed.
      required:
      - offset
    CloseRequest:
      type: object
      properties:
        state:
          type: string
          enum:
          - complete
          - stopped
          - abandoned
          default: complete
          description: '`stopped` keeps an unfinished text. `abandoned` lets the message expire now, and needs the role `delete`.'
        offset:
          type: integer
          format: int64
          minimum: 0
          description: As in an append. Required for `complete`, and with `text`.
        text:
          type: string
          minLength: 0
          description: The last piece.
        payload:
          description: >-
            Instead of `text`: the final payload. Unless it, or one string of its JSON, contains the text so far, this is
            an edit, and needs the role `delete`.
        payload_encoding:
          $ref: '#/components/schemas/Encoding'
    GrowResult:
      type: object
      properties:
        message_seq:
          type: integer
          format: int64
        length:
          type: integer
          format: int64
          description: of the payload, in bytes
        duplicate:
          type: boolean
          description: An earlier request has done all that this one asks for.
        pause_ms:
          type: integer
          format: int64
          description: 'after an append: how long the writer should collect text before the next one'
      required:
      - message_seq
      - length
      - duplicate
    OriginalMembers:
      type: object
      description: What a message of a batch can keep of its history.
      properties:
        message_seq:
          type: integer
          format: int64
          minimum: 1
          maximum: 4503599627370496
          description: >-
            The original seq. Not in atomic batches; needs the role `read` too. The message is stored only
            if this is the next seq (else 412). If the seq has the same message or a later version, or is deleted,
            the result is a
            duplicate, however long ago that was; for a deleted one, `message_id`, `timestamp` and `log_index` are 0. If
            it has another message or is skipped, this message and the later ones of its channel get 409. So do they
            if it is deleted, and `timestamp` is after that of every message that the channel has had.
            A message of a blocked user becomes a hole: its result is `is_deleted`, but no duplicate.
            So does one that an erasure covers, with `is_erased`. But it makes no hole if the batch has only such
            messages for a channel whose name was erased too. Send a `deleted_range` if a later message then gets 412.
        import_position:
          $ref: '#/components/schemas/ImportPosition'
        recovered:
          type: boolean
          description: >-
            The imported message is from a backup of this cluster. Erasures of channels and prefixes then cover it too,
            and not only those of persons.
        original_channel_type:
          type: integer
          minimum: 0
          maximum: 255
          description: The type of `original_channel_id`.
        original_channel_id:
          type: string
          description: >-
            The channel that an imported message had before. Erasures in that channel then cover it too, if the token
            may write there. It is not stored.
        adjust_timestamp:
          type: boolean
          description: >-
            If `timestamp` is before that of the channel's last message, the message gets that time, and is not refused.
            Needs `import_position`; not with `message_seq`.
        version:
          type: integer
          format: int64
          minimum: 1
          description: Of an edited message. Above 1, it needs `edited_at`.
        edited_at:
          type: integer
          format: int64
          description: The time of the last edit. It needs `timestamp`, and is neither before that nor in the future.
        expires_at:
          type: integer
          format: int64
          description: In place of `ttl`. It must be whole seconds after `timestamp`.
        topic:
          type: string
          minLength: 0
          description: As in `POST /message/send`.
        setting:
          type: integer
          minimum: 0
          maximum: 255
          description: As in `POST /message/send`.
        header:
          type: object
          description: As in `POST /message/send`.
          properties:
            red_dot:
              type: integer
              minimum: 0
              maximum: 255
    ImportPosition:
      type: object
      description: >-
        The place of a message in the history that it is imported from. Positions are ordered by `timestamp`, then by `count`.
        A channel keeps the highest one. A message with a position and without `message_seq` is stored only if its position is
        higher; otherwise it is a duplicate with `message_seq` 0. If its time is before that of the channel's last
        message, it gets 422, and the later ones of its channel `batch_failed`. If its user is blocked, it becomes a hole. It gets 409 if a forgotten channel had the name, and
        `batch_failed` after an invalid message of its batch. Not in atomic batches.
      properties:
        timestamp:
          type: integer
          format: int64
          minimum: 0
          description: The latest time of the history up to this message, or 0.
        count:
          type: integer
          format: int64
          minimum: 1
          description: Of the messages since that time was reached, including this one.
      required:
      - timestamp
      - count
    NewHole:
      type: object
      description: >-
        Seqs that have no messages, in an import. It has either `deleted_range` or `skipped_range`, and needs the role `delete` too.
        It continues its channel like a message with `message_seq`, and never removes a message (409). The result has
        its last seq.
      properties:
        deleted_range:
          $ref: '#/components/schemas/SeqRange'
        skipped_range:
          $ref: '#/components/schemas/SeqRange'
        timestamp:
          type: integer
          format: int64
          description: The time of its last message.
        expired_before:
          type: integer
          format: int64
          description: From an export. The hole gets 422 until the cluster is sure that this time has come.
        import_position:
          $ref: '#/components/schemas/ImportPosition'
    NewChannelMessage:
      allOf:
      - $ref: '#/components/schemas/MessageMembers'
      - type: object
        properties:
          channel_type:
            type: integer
            minimum: 0
            maximum: 255
          channel_id:
            type: string
        required:
        - channel_type
        - channel_id
    SendResult:
      type: object
      properties:
        channel_type:
          type: integer
          format: int64
        channel_id:
          type: string
        message_seq:
          type: integer
          format: int64
        message_id:
          type: string
          pattern: ^[0-9]+$
        client_msg_no:
          type: string
        timestamp:
          type: integer
          format: int64
        duplicate:
          type: boolean
        is_deleted:
          type: boolean
          description: The send is a duplicate of a message that has been deleted. Nothing was stored.
        slot:
          type: integer
          format: int64
        log_index:
          type: integer
          format: int64
      required:
      - channel_type
      - channel_id
      - message_seq
      - message_id
      - timestamp
      - duplicate
      - slot
      - log_index
    EditRequest:
      type: object
      additionalProperties: false
      properties:
        payload:
          description: As in NewMessage. It can have another encoding than the old one.
        payload_encoding:
          $ref: '#/components/schemas/Encoding'
        expected_version:
          type: integer
          minimum: 1
          maximum: 2147483646
          description: >-
            The version to replace: 1 if the message was never edited. It is required, unless `If-Match` has an ETag,
            so that a late retry cannot bring a replaced payload back.
        erase:
          type: boolean
          description: >-
            Purges the old payload now, not within `erasure.deadline`. It also purges all earlier ones. Such an
            edit is no `duplicate` of one without `erase`, and gets 412.
        reason:
          type: string
          minLength: 0
          maxLength: 256
        operator:
          type: string
          minLength: 0
          maxLength: 256
      required:
      - payload
    EditResult:
      type: object
      properties:
        channel_type:
          type: integer
          format: int64
        channel_id:
          type: string
        message_seq:
          type: integer
          format: int64
        version:
          type: integer
          format: int64
        edited_at:
          type: integer
          format: int64
        duplicate:
          type: boolean
          description: An earlier request has made this version with this payload. The reply repeats its result.
        delete_id:
          type: string
          description: of the old payload, for `GET /v1/deletes/{delete_id}`
        purged_everywhere:
          type:
          - boolean
          - 'null'
          description: >-
            false: the old payload is still in the files of the nodes, also with `erase`. `GET /v1/deletes/{delete_id}`
            says when it is purged. null for a `duplicate`.
        slot:
          type: integer
          format: int64
        log_index:
          type: integer
          format: int64
      required:
      - channel_type
      - channel_id
      - message_seq
      - version
      - edited_at
      - duplicate
      - delete_id
      - purged_everywhere
      - slot
      - log_index
      example: {channel_type: 2, channel_id: room-1, message_seq: 7, version: 2, edited_at: 1767225600000,
        duplicate: false, delete_id: 7-912, purged_everywhere: false, slot: 7, log_index: 912}
    BatchResult:
      type: object
      properties:
        results:
          type: array
          items:
            oneOf:
            - type: object
              properties:
                status:
                  type: integer
                  format: int64
                channel_type:
                  type: integer
                  format: int64
                channel_id:
                  type: string
                message_seq:
                  type: integer
                  format: int64
                message_id:
                  type: string
                client_msg_no:
                  type: string
                timestamp:
                  type: integer
                  format: int64
                duplicate:
                  type: boolean
                is_deleted:
                  type: boolean
                is_erased:
                  type: boolean
                  description: >-
                    The imported message was left out, because an erasure covers it. `message_seq` is that of its hole,
                    or 0 if it has none.
                slot:
                  type: integer
                  format: int64
                log_index:
                  type: integer
                  format: int64
              required:
              - status
              - message_seq
            - type: object
              properties:
                type:
                  type: string
                title:
                  type: string
                status:
                  type: integer
                  format: int64
                detail:
                  type: string
                code:
                  $ref: '#/components/schemas/Code'
                client_msg_no:
                  type: string
                last_seq:
                  type: integer
                  format: int64
              required:
              - status
              - code
              - title
              - detail
        ok_count:
          type: integer
          format: int64
        failed_count:
          type: integer
          format: int64
      required:
      - results
      - ok_count
      - failed_count
    Message:
      type: object
      properties:
        message_seq:
          type: integer
          format: int64
        message_id:
          type: string
        client_msg_no:
          type: string
        from_uid:
          type: string
        timestamp:
          type: integer
          format: int64
        version:
          type: integer
          format: int64
          description: Only if the message was edited. Otherwise its version is 1. Growth and a close do not change it.
          example: 2
        state:
          $ref: '#/components/schemas/MessageState'
          description: Absent if the message is complete. An abandoned one is shown only under a legal hold.
        question_seq:
          type: integer
          format: int64
          description: Only while the message is open, and if it was begun with one.
        edited_at:
          type: integer
          format: int64
          description: 'with `version`: the time of the last edit, in ms since 1970'
          example: 1767225600000
        expires_at:
          type: integer
          format: int64
          description: >-
            When its `ttl` ends, in milliseconds since 1970; absent without one. A copy of the message should be removed
            then, also while it is offline. Retention limits can delete the message earlier.
        topic:
          type: string
          description: Only if it was set, by `POST /message/send` or by an import.
        setting:
          type: integer
          minimum: 0
          maximum: 255
          description: Only if it was set, by `POST /message/send` or by an import.
        header:
          type: object
          description: Only if it was set, by `POST /message/send` or by an import.
          properties:
            red_dot:
              type: integer
              minimum: 0
              maximum: 255
        payload: {}
        payload_encoding:
          $ref: '#/components/schemas/Encoding'
      required:
      - message_seq
      - message_id
      - client_msg_no
      - from_uid
      - timestamp
      - payload
      - payload_encoding
    SeqRange:
      type: object
      description: A range of seqs, including both ends.
      properties:
        start_seq:
          type: integer
          format: int64
        end_seq:
          type: integer
          format: int64
      required:
      - start_seq
      - end_seq
    Read:
      type: object
      properties:
        consistency:
          type: string
        slot:
          type: integer
          format: int64
        applied_index:
          type: integer
          format: int64
        leader:
          type: integer
          format: int64
        served_by:
          type: integer
          format: int64
        staleness_ms:
          description: >-
            Age of the data: the reply includes everything that was acknowledged before this time. 0 for a
            linearizable read.
          type: integer
          format: int64
      required:
      - consistency
      - slot
      - applied_index
      - leader
      - served_by
      - staleness_ms
    Page:
      type: object
      properties:
        channel_type:
          type: integer
          format: int64
        channel_id:
          type: string
        messages:
          type: array
          items:
            $ref: '#/components/schemas/Message'
        deleted:
          type: array
          items:
            $ref: '#/components/schemas/SeqRange'
        expired_count:
          type: integer
          format: int64
          description: the messages in `deleted` that have expired, but are not deleted yet. Only present if there are some.
        expired_before:
          type: integer
          format: int64
          description: the time by which they have expired. Only present if they may return, as after a wrong clock.
        damaged:
          type: array
          description: >-
            messages whose stored data is damaged. Only present if there are some, and only from a slot with a single
            replica; otherwise another replica has them. If the newest messages are damaged, their number is unknown:
            then only the first of them is listed, and `last_seq` is the one before it.
          items:
            $ref: '#/components/schemas/SeqRange'
        first_seq:
          type: integer
          format: int64
        last_seq:
          type: integer
          format: int64
        more:
          type: boolean
        next_cursor:
          type:
          - string
          - 'null'
        position:
          type: string
          description: >-
            An opaque string for a tail or a sync. They return the messages after this page,
            and every delete since. After `next_cursor`, it covers the earlier pages too. If you add a page to messages
            that you have stored before, keep your position instead.
        read:
          $ref: '#/components/schemas/Read'
      required:
      - channel_type
      - channel_id
      - messages
      - deleted
      - first_seq
      - last_seq
      - more
      - next_cursor
      - position
      - read
    SyncRequest:
      type: object
      required:
      - channels
      additionalProperties: false
      properties:
        newest:
          type: integer
          minimum: 1
          maximum: 10000
          description: >-
            Return at most this number of the newest new messages of each channel; 1 is an inbox. It never limits deletes.
            By default all new messages are returned. With a position, no older message is sent when the last one is
            deleted: sync that channel without a position.
        channels:
          type: array
          maxItems: 1024
          items:
            type: object
            required:
            - channel_type
            - channel_id
            additionalProperties: false
            properties:
              channel_type:
                type: integer
                minimum: 0
                maximum: 255
              channel_id:
                type: string
              position:
                type: string
                description: Of the last sync or page. Leave it out only if you have stored nothing of this channel.
              read_seq:
                type: integer
                format: int64
                minimum: 0
                description: '`unread_count` counts the messages after this seq. The default is 0.'
    SyncResult:
      type: object
      required:
      - more
      - channels
      properties:
        more:
          type: boolean
          description: A limit was reached. Repeat the request with the new positions until this is false.
        channels:
          type: array
          description: The channels that have changed, have no position yet or have an error, in the order of the request.
          items:
            $ref: '#/components/schemas/SyncedChannel'
    SyncedChannel:
      type: object
      required:
      - channel_type
      - channel_id
      - status
      properties:
        channel_type:
          type: integer
          format: int64
        channel_id:
          type: string
        status:
          type: integer
          format: int64
          description: >-
            200, or the status of an error of this channel alone. 400 `bad_position`: the position is damaged or of
            another channel. 410 `unknown_history`: it is from before a restore, or of another cluster.
            After both, drop your copy of the channel and sync without a position. 403: the token does not allow the
            channel. 503: try again later.
        position:
          type: string
          description: Store it together with the changes.
        last_seq:
          type: integer
          format: int64
        unread_count:
          type: integer
          format: int64
          description: The number of messages after `read_seq` that are not deleted. A number below 1,000 is always exact.
        may_repeat:
          type: boolean
          description: >-
            Present and true if expired messages were left out that are not deleted yet, and may return. If they do, a later
            sync sends them, and the messages after them again.
        unread_is_lower_bound:
          type: boolean
          description: >-
            Present and true if more messages are unread than `unread_count` says. The count stops when it has passed 1,000
            separate ranges of deleted messages.
        deleted:
          type: array
          description: >-
            Drop the messages in these ranges.
            Ranges can be long, and can have seqs that you never had.
          items:
            $ref: '#/components/schemas/SeqRange'
        edited:
          type: array
          description: >-
            Messages that were edited since the position, as they are now, in any order. Replace those that you
            have. They do not count towards a limit of messages.
          items:
            $ref: '#/components/schemas/Message'
        messages:
          type: array
          description: >-
            In ascending order. Store them after you have dropped `deleted`.
          items:
            $ref: '#/components/schemas/Message'
        gap:
          $ref: '#/components/schemas/SeqRange'
          description: Only if `newest` has left out messages. Read them as pages; the position covers their deletes.
        type:
          type: string
        title:
          type: string
        code:
          $ref: '#/components/schemas/Code'
        detail:
          type: string
    Channel:
      type: object
      properties:
        channel_type:
          type: integer
          format: int64
        channel_id:
          type: string
        slot:
          type: integer
          format: int64
        leader:
          type: integer
          format: int64
        first_seq:
          type: integer
          format: int64
        last_seq:
          type: integer
          format: int64
        message_count:
          type: integer
          format: int64
        deleted_count:
          type: integer
          format: int64
        bytes:
          type: integer
          format: int64
        last_timestamp:
          type: integer
          format: int64
          description: of the last message, also if it is deleted
        delete_version:
          type: integer
          format: int64
        import_position:
          $ref: '#/components/schemas/ImportPosition'
        held:
          type: boolean
          description: whether a legal hold covers the channel
        hold:
          type: string
          description: only for the role `admin`, the name of such a hold
        first_message:
          $ref: '#/components/schemas/Message'
          description: Only with `include_first_message`. The oldest message that is not deleted, read after the other members.
        retention:
          type: object
          description: Only in lists, and only if the channel has limits of its own or overrides rules.
          properties:
            max_age:
              type:
              - string
              - 'null'
            max_messages:
              type:
              - integer
              - 'null'
              format: int64
            max_bytes:
              type:
              - integer
              - 'null'
              format: int64
            override_rules:
              type: boolean
            in_force:
              $ref: '#/components/schemas/LimitsInForce'
        skipped:
          description: >-
            Ranges of seqs that were never used, because of a restore, a forgotten channel or an import. They are neither in
            message_count nor in deleted_count.
          type: array
          items:
            $ref: '#/components/schemas/SeqRange'
      required:
      - channel_type
      - channel_id
      - slot
      - leader
      - first_seq
      - last_seq
      - message_count
      - deleted_count
      - bytes
      - last_timestamp
      - delete_version
      - skipped
      - held
    Channels:
      type: object
      properties:
        channels:
          type: array
          items:
            $ref: '#/components/schemas/Channel'
        more:
          type: boolean
        next_cursor:
          type:
          - string
          - 'null'
      required:
      - channels
      - more
      - next_cursor
    DeleteRequest:
      type: object
      properties:
        start_seq:
          type: integer
          format: int64
          minimum: 1
          maximum: 9223372036854775807
        end_seq:
          type: integer
          format: int64
          minimum: 1
          maximum: 9223372036854775807
        ranges:
          type: array
          items:
            $ref: '#/components/schemas/SeqRange'
          maxItems: 10000
          minItems: 1
        seqs:
          type: array
          items:
            type: integer
            format: int64
            minimum: 1
            maximum: 9223372036854775807
          minItems: 1
          maxItems: 10000
        client_msg_no:
          type: string
          minLength: 1
          maxLength: 128
          description: >-
            Deletes the message that `messages:find` finds with this id. If it finds none, the reply is its error.
        from_uid:
          type: string
          minLength: 1
          maxLength: 255
          description: With `client_msg_no`, only a message of this sender.
        sent_before:
          type: string
          description: With `client_msg_no`, only a message from before this time. A number needs no quotes.
        max_scanned:
          type: integer
          minimum: 1
          maximum: 1000000
          description: With `client_msg_no`, the search fails after about this many messages.
        keep:
          type: integer
          format: int64
          minimum: 0
          description: >-
            Deletes all but this number of the newest messages. 0 clears the channel. It stays in lists, and its
            `last_seq` does not change.
        since:
          type: string
          description: >-
            Deletes the messages from this time on, such as -1h. With `before`, it must be the earlier one. 0 is refused.
            A number needs no quotes.
        before:
          type: string
          description: Deletes the messages from before this time, such as -30d. A number needs no quotes.
        reason:
          type: string
          minLength: 0
          maxLength: 256
        operator:
          type: string
          minLength: 0
          maxLength: 256
        dry_run:
          type: boolean
        erase:
          type: boolean
        clamp:
          type: boolean
          description: Ignores seqs after the last one instead of refusing the request. Only with seqs or ranges.
      description: >-
        Select the messages with exactly one of `start_seq` with `end_seq`, `ranges`, `seqs`, `client_msg_no`, `keep`,
        and the times `since` and `before`, which can be combined.
        Ranges include both ends. `keep`, the times and `clamp` depend on the messages that exist when the
        request arrives. To be able to repeat such a delete, get its `ranges` with `dry_run`, and then send only
        these. If the list is empty, there is nothing to send. For an erasure, set `erase` in both requests.
    DeleteResult:
      type: object
      properties:
        delete_id:
          description: >-
            The id of the last record. null if the request has found no message. An erasure also has a record if its
            messages are deleted already.
          type:
          - string
          - 'null'
        delete_ids:
          description: >-
            The delete log has one record for each 1,000 ranges, or fewer. A node that has applied or purged the last
            one has done so with all.
          type: array
          items:
            type: string
        channel_type:
          type: integer
          format: int64
        channel_id:
          type: string
        start_seq:
          type: integer
          format: int64
        end_seq:
          type: integer
          format: int64
        ranges:
          type: array
          items:
            $ref: '#/components/schemas/SeqRange'
        since_timestamp:
          type: integer
          format: int64
          description: how `since` was read, in milliseconds since 1970
        before_timestamp:
          type: integer
          format: int64
          description: how `before` was read, in milliseconds since 1970
        deleted_count:
          type: integer
          format: int64
        already_deleted_count:
          type: integer
          format: int64
        purged_everywhere:
          type:
          - boolean
          - 'null'
          description: >-
            false: no one can read the messages any more, but the purge of their bytes comes after this reply, also with
            `erase`. `GET /v1/deletes/{delete_id}?wait_for=purged` waits for it. null if `delete_id` is null.
        first_seq:
          type: integer
          format: int64
        last_seq:
          type: integer
          format: int64
        dry_run:
          type: boolean
        slot:
          type: integer
          format: int64
        log_index:
          type:
          - integer
          - 'null'
          format: int64
        deleted_at:
          type:
          - integer
          - 'null'
          format: int64
        applied_nodes:
          description: The nodes that are known to have applied the delete. `GET /v1/deletes/{delete_id}` asks the leader again.
          type: array
          items:
            type: integer
            format: int64
        pending_nodes:
          description: The other nodes that have a replica.
          type: array
          items:
            type: integer
            format: int64
      required:
      - delete_id
      - delete_ids
      - channel_type
      - channel_id
      - start_seq
      - end_seq
      - ranges
      - deleted_count
      - already_deleted_count
      - purged_everywhere
      - first_seq
      - last_seq
      - dry_run
      - slot
      - log_index
      - deleted_at
      example: {delete_id: 7-913, delete_ids: [7-913], channel_type: 2, channel_id: room-1, start_seq: 2, end_seq: 2,
        ranges: [{start_seq: 2, end_seq: 2}], deleted_count: 1, already_deleted_count: 0, purged_everywhere: false, first_seq: 1,
        last_seq: 7, dry_run: false, slot: 7, log_index: 913, deleted_at: 1767225600000, applied_nodes: [1, 2],
        pending_nodes: [3]}
    DeleteStatus:
      type: object
      properties:
        delete_id:
          type: string
        channel_type:
          type: integer
          format: int64
        channel_id:
          type: string
        ranges:
          type: array
          items:
            $ref: '#/components/schemas/SeqRange'
        replaced_version:
          type: integer
          format: int64
          description: >-
            Only if this was an edit. It deleted this version of the message in `ranges`, and no message. All earlier
            versions are purged with it.
          example: 1
        deleted_count:
          type: integer
          format: int64
        deleted_at:
          type: integer
          format: int64
        slot:
          type: integer
          format: int64
        log_index:
          type: integer
          format: int64
        replicas:
          type: array
          items:
            type: object
            properties:
              node:
                type: integer
                format: int64
              state:
                type: string
                enum:
                - pending
                - applied
                - unknown
                - purged
                description: >-
                  purged: no data file of the node has the messages any more; backups can have them. applied: the node has confirmed that it has
                  applied the delete. pending: it has not confirmed it yet. unknown: the node does not answer, and may
                  have purged the messages; or it is no replica now, but may return. After slots have moved, a node without
                  the slot is listed too, unless it answers that its files have none of the messages.
              blocked_by:
                description: >-
                  What the node waits for: node_down, no_answer or installing; may_return, if its removal or replacement
                  is not done or was cancelled, so that it can get the slot back with what it has; former_replica, if it has given up
                  the slot and not purged it yet; no_replica, if it gets the slot and has nothing of it yet;
                  or, while it purges: snapshot, iterator, manifest,
                  compaction, write_ahead_log, transfer, replica_behind, raft_log, disk, damaged_table or
                  error. An operator may have to act on node_down and the last three. Empty if the node waits for nothing.
                type: array
                items:
                  type: string
            required:
            - node
            - state
            - blocked_by
        applied_everywhere:
          type: boolean
          description: Whether the slot has recorded that all replicas have applied the delete. Once true, it stays true.
        purged_everywhere:
          type: boolean
          description: >-
            Whether the slot has recorded that the messages are gone from the data files of all nodes. Once true, it stays
            true, also while a node is down, and `replicas` lists the replicas of that time.
        purged_at:
          type:
          - integer
          - 'null'
          format: int64
          description: When the slot recorded that; the same at each request. null until then.
        consumers:
          $ref: '#/components/schemas/Confirmations'
        confirmed_everywhere:
          type:
          - boolean
          - 'null'
          description: whether all consumers concerned have confirmed it, also those that the token does not see. null if slot 0 cannot be read
        backups:
          $ref: '#/components/schemas/Backups'
        old_data_remains:
          type:
          - boolean
          - 'null'
          description: whether the certificate waits until the old data of a restore is erased. null if slot 0 cannot be read
      required:
      - delete_id
      - replicas
      - consumers
      - confirmed_everywhere
      - applied_everywhere
      - purged_everywhere
      - purged_at
    Confirmations:
      type: array
      description: >-
        The consumers that may have the deleted messages, because their filter matches a channel that the delete or the
        selector covers. If the name of the channel is no longer known, consumers that were created since may count too.
        A token for a prefix sees those inside it. A list of jobs does not have this member.
      items:
        type: object
        properties:
          name:
            type: string
          state:
            type: string
            enum:
            - pending
            - confirmed
            description: 'confirmed: the consumer has stated that it has dropped the messages. Lethe cannot check this.'
        required:
        - name
        - state
    ConsumerRequest:
      type: object
      additionalProperties: false
      properties:
        channel_type:
          type: integer
          minimum: 0
          maximum: 255
          description: it reads only channels of this type
        channel_prefix:
          type: string
          maxLength: 255
          description: it reads only channels whose ids begin so
        cursor:
          type: string
          description: >-
            From a feed with the same filter. The consumer has durably applied all events before it. A new consumer without a
            cursor begins at the start.
    Consumer:
      type: object
      properties:
        name:
          type: string
        channel_type:
          type:
          - integer
          - 'null'
          format: int64
        channel_prefix:
          type:
          - string
          - 'null'
        owner:
          type:
          - string
          - 'null'
          description: the name of the token that created it
        created_at:
          type: integer
          format: int64
        updated_at:
          type: integer
          format: int64
          description: when it last moved its cursor
        state:
          type: string
          enum:
          - pending
          - confirmed
          description: >-
            pending: it has a delete to confirm, is so far behind that this is not known, or has confirmed nothing in some
            slot. A restore withdraws all confirmations.
        lag_ms:
          type: integer
          format: int64
          description: for how long it has had a delete to confirm; if that is not known, since `created_at`
        cursor:
          type: string
          description: for `GET /v1/changes`; not in a list
      required:
      - name
      - channel_type
      - channel_prefix
      - owner
      - created_at
      - updated_at
      - state
      - lag_ms
    Consumers:
      type: object
      properties:
        consumers:
          type: array
          items:
            $ref: '#/components/schemas/Consumer'
      required:
      - consumers
    RemovedConsumer:
      type: object
      properties:
        name:
          type: string
      required:
      - name
    DeleteRecord:
      type: object
      properties:
        delete_id:
          type: string
        channel_type:
          type: integer
          format: int64
        channel_id:
          type: string
        start_seq:
          type: integer
          format: int64
        end_seq:
          type: integer
          format: int64
        ranges:
          type: array
          items:
            $ref: '#/components/schemas/SeqRange'
        replaced_version:
          type: integer
          format: int64
          description: >-
            Only if this was an edit. It deleted this version of the message in `ranges`, and no message. All earlier
            versions are purged with it.
          example: 1
        deleted_count:
          type: integer
          format: int64
        already_deleted_count:
          type: integer
          format: int64
        erase:
          type: boolean
          description: whether the request or the job was an erasure
        deleted_at:
          type: integer
          format: int64
        slot:
          type: integer
          format: int64
        log_index:
          type: integer
          format: int64
        previous_index:
          type: integer
          format: int64
          description: only if one request became several deletes, and this is not the first; `log_index` of the one before
          example: 41
        channel_number:
          type: integer
          format: int64
          description: >-
            Only if the channel was forgotten; `channel_id` is then empty. The number is not derived from its name.
          example: 24576
        forgets:
          type: boolean
          description: 'with `channel_number`: this record removed the channel, and deleted no message'
          example: false
        operator:
          type: string
        reason:
          type: string
        request_id:
          type: string
      required:
      - delete_id
      - channel_type
      - channel_id
      - start_seq
      - end_seq
      - ranges
      - deleted_count
      - deleted_at
      - log_index
      - operator
      - reason
    Deletes:
      type: object
      properties:
        deletes:
          type: array
          items:
            $ref: '#/components/schemas/DeleteRecord'
        floor:
          type:
          - integer
          - 'null'
          format: int64
          description: The list is complete above this log index. null if the list covers several slots
        more:
          type: boolean
        next_cursor:
          type:
          - string
          - 'null'
      required:
      - deletes
      - floor
      - more
      - next_cursor
    Node:
      type: object
      properties:
        id:
          type: integer
          format: int64
          description: belongs to the data directory of the node
        name:
          type: string
          description: >-
            `node.name`; empty for a single node without one. While a node replaces itself, two members have its name.
        state:
          type: string
          enum:
          - up
          - down
          - draining
        self:
          type: boolean
        address:
          type: string
        http_address:
          type: string
        slot_count:
          type: integer
          format: int64
          description: The slots in which the node has a voting replica. Replicas that are planned or being copied do not count.
        leader_count:
          type: integer
          format: int64
        version:
          type:
          - string
          - 'null'
          description: null if this node has not been connected to the other one since its start
        last_contact_ms:
          type:
          - integer
          - 'null'
          format: int64
          description: null if this node has not received anything from the other one since its start
        feature_level:
          type:
          - integer
          - 'null'
          format: int64
          description: null if this node has not been connected to the other one since its start
        leaving:
          type: boolean
        zone:
          type: string
        refused:
          type: string
          description: reason why the last handshake with the node failed; absent if it succeeded
        report:
          type: object
          description: What the node says about itself. Only with `reports=true`, and only if the node has answered.
          properties:
            ready:
              type: boolean
              description: whether its `/readyz` succeeds
            detail:
              type: string
              description: why it is not ready
            certificate_key:
              type: string
              description: >-
                As in its `/version`. The node that replies could change it, so compare it with the key on the node
                itself.
          required:
          - ready
          - certificate_key
      required:
      - id
      - name
      - state
      - address
      - http_address
      - slot_count
      - leader_count
      - version
      - last_contact_ms
    DryRunRequest:
      type: object
      properties:
        dry_run:
          type: boolean
    PlaceSlotsRequest:
      type: object
      properties:
        replica_count:
          type: integer
          minimum: 1
          maximum: 7
          description: The new number of replicas of each slot. Without it, the number stays.
          example: 3
        dry_run:
          type: boolean
    AddNodeRequest:
      type: object
      properties:
        name:
          type: string
          pattern: ^[A-Za-z0-9_-]{1,63}$
          description: '`node.name` of the new node. The cluster chooses its id.'
        address:
          type: string
          description: host:port at which the new node listens for other nodes
        replaces:
          type: integer
          minimum: 1
          maximum: 65535
          description: id of the node that leaves in the same step. It may be down, and only then may have the same name.
        dry_run:
          type: boolean
      required:
      - name
      - address
    Placement:
      type: object
      properties:
        revision:
          type: integer
          format: int64
        replica_count:
          type: integer
          format: int64
        up_replica_count:
          type: integer
          format: int64
          description: >-
            Replicas on nodes that are up, in the slot that has the fewest. A plan counts those after the change. Otherwise
            only the present voters count.
        done:
          type: boolean
          description: Every slot is held by exactly the nodes that should hold it.
        job:
          type:
          - string
          - 'null'
          description: latest operation on nodes, at /v1/jobs/{id}; null if there was none
        feature_level:
          type: integer
          format: int64
          description: level in use; no node may run a version with a lower one
        slot_count:
          type: integer
          format: int64
        settled_slot_count:
          type: integer
          format: int64
          description: The slots that are held by exactly the nodes that should hold them.
        nodes:
          type: array
          items:
            type: object
            properties:
              id:
                type: integer
                format: int64
              name:
                type: string
              state:
                type: string
                enum:
                - active
                - draining
                - leaving
              zone:
                type: string
              old_slot_count:
                type: integer
                format: int64
              new_slot_count:
                type: integer
                format: int64
            required:
            - id
            - name
            - state
            - zone
            - old_slot_count
            - new_slot_count
        moves:
          type: array
          items:
            type: object
            properties:
              slot:
                type: integer
                format: int64
              from_nodes:
                type: array
                items:
                  type: integer
                  format: int64
              to_nodes:
                type: array
                items:
                  type: integer
                  format: int64
            required:
            - slot
            - from_nodes
            - to_nodes
      required:
      - revision
      - replica_count
      - done
      - slot_count
      - settled_slot_count
      - nodes
      - moves
    Cluster:
      type: object
      properties:
        cluster_name:
          type: string
          description: The option `cluster.name`.
        cluster_id:
          type:
          - string
          - 'null'
          description: >-
            16 random hex digits, new after a restore. A certificate of erasure has them as `cluster` of its `delete` or `job`.
            null until the cluster has begun.
          example: 0123456789abcdef
        replica_count:
          type: integer
          format: int64
          description: replicas of each slot, if there are enough nodes
          example: 3
        copies:
          type: object
          properties:
            up_count:
              type: integer
              format: int64
              description: Voting replicas on nodes that are up, in the slot that has the fewest.
            wanted_count:
              type: integer
              format: int64
              description: >-
                `replica_count`, or the number of nodes if that is lower. Nodes of `cluster.members` count before they have
                joined.
          required:
          - up_count
          - wanted_count
        last_backup:
          type:
          - object
          - 'null'
          description: The last complete backup, full or differential. null if there was none since the cluster began or was restored.
          properties:
            ended_at:
              type: integer
              format: int64
            age_ms:
              type: integer
              format: int64
          required:
          - ended_at
          - age_ms
        last_full_backup:
          type:
          - object
          - 'null'
          description: The last full backup. null if there was none since the cluster began or was restored.
          properties:
            ended_at:
              type: integer
              format: int64
            age_ms:
              type: integer
              format: int64
          required:
          - ended_at
          - age_ms
        backup_schedule:
          type:
          - object
          - 'null'
          description: The schedule of backups, for which certificates wait. null if there is none. It can be ten seconds out of date.
          properties:
            idle_ms:
              type: integer
              format: int64
              description: The time since the schedule last saved a backup, or else began.
          required:
          - idle_ms
        old_data_remains:
          type: boolean
          description: Certificates wait until the old data of a restore is erased. It can be ten seconds out of date.
        nodes:
          type: array
          items:
            $ref: '#/components/schemas/Node'
        slot_count:
          type: integer
          format: int64
        led_slot_count:
          type: integer
          format: int64
          description: The slots that have a leader, or whose leadership is being handed over.
        under_replicated_slot_count:
          type: integer
          format: int64
        health:
          type: object
          description: Only with `reports`.
          properties:
            serving:
              type: boolean
              description: Every slot can store a send.
            healthy:
              type: boolean
              description: >-
                The cluster is serving, all nodes are ready, every slot has all its replicas up to date, and no alarm is `active`.
            summary:
              type: string
              description: 'For people, such as: "Serving. Node 3 is down; one more failure stops 64 slots." Its words can change.'
          required:
          - serving
          - healthy
          - summary
        feature_level:
          type: integer
          format: int64
          description: level in use; no node may run a version with a lower one. 0 until the cluster has begun.
        served_by:
          type: integer
          format: int64
        version:
          type: string
        unreachable:
          $ref: '#/components/schemas/Unreachable'
      required:
      - cluster_name
      - nodes
      - slot_count
      - led_slot_count
      - under_replicated_slot_count
      - version
    Slot:
      type: object
      properties:
        slot:
          type: integer
          format: int64
        leader:
          type: integer
          format: int64
        term:
          type: integer
          format: int64
        commit_index:
          type: integer
          format: int64
        applied_index:
          type: integer
          format: int64
        first_index:
          type: integer
          format: int64
        last_index:
          type: integer
          format: int64
        log_count:
          type: integer
          format: int64
        log_bytes:
          type: integer
          format: int64
          description: an estimate after a restart of the node or a compaction of the log
        delete_log_floor:
          type:
          - integer
          - 'null'
          format: int64
          description: null if the store cannot be read
        delete_log_count:
          type:
          - integer
          - 'null'
          format: int64
          description: null if the store cannot be read
        digest:
          type:
          - string
          - 'null'
          description: null if the store cannot be read
          pattern: ^[0-9a-f]{32}$
        digest_index:
          type:
          - integer
          - 'null'
          format: int64
          description: null if the store cannot be read
        channel_count:
          type:
          - integer
          - 'null'
          format: int64
          description: null if the store cannot be read
        replica_state:
          type: string
          enum:
          - normal
          - installing
          - amnesia
          - quarantined
          - none
          - leaving
          - left
          - halted
          description: >-
            amnesia: the replica lost acknowledged log entries, and does not vote until it has them again. quarantined:
            its data is damaged or wrong, and it does not serve until a full copy replaces it.
            halted: a committed entry needs a damaged row, and there is no other voter; the slot answers no reads or writes.
            leaving: the slot moved to other nodes, and this replica is about to be removed. left: the
            replica was removed.
        undecided:
          type: boolean
          description: The replicas differ, and no state has a majority. Sends are refused.
        under_replicated:
          type: boolean
          description: The slot has no leader, or a replica is missing, down or behind.
        view:
          type: string
          enum:
          - leader
          - local
          description: >-
            The node whose view this is. Only the leader knows the state of all replicas. If it does not
            answer within a second, this node returns its own view.
        replicas:
          type: array
          items:
            type: object
            properties:
              node:
                type: integer
                format: int64
              role:
                type: string
                enum:
                - leader
                - follower
                - learner
              match_index:
                type:
                - integer
                - 'null'
                format: int64
                description: null if the replica has not replied to this leader yet
              applied_index:
                type:
                - integer
                - 'null'
                format: int64
                description: null if the replica has not replied to this leader yet
              state:
                type: string
                enum:
                - probe
                - replicate
                - delta
                - full
                - down
              lag_count:
                type:
                - integer
                - 'null'
                format: int64
                description: null if the replica has not replied to this leader yet, or waits for its first copy of the slot
              checked:
                type: string
                enum:
                - unchecked
                - ok
                - diverged
                description: result of the last comparison with the other replicas
              checked_index:
                type:
                - integer
                - 'null'
                format: int64
                description: null if it was not compared yet
              transfer:
                type: object
                description: present during a catch-up by delta or full copy
                properties:
                  bytes:
                    type: integer
                    format: int64
                  row_count:
                    type: integer
                    format: int64
                  total_bytes:
                    type: integer
                    format: int64
                  eta_ms:
                    type:
                    - integer
                    - 'null'
                    format: int64
                    description: null if unknown
            required:
            - node
            - role
            - match_index
            - applied_index
            - state
            - lag_count
      required:
      - slot
      - leader
      - term
      - commit_index
      - applied_index
      - first_index
      - last_index
      - log_count
      - log_bytes
      - delete_log_floor
      - delete_log_count
      - digest
      - channel_count
      - replicas
    Slots:
      type: object
      properties:
        slots:
          type: array
          items:
            $ref: '#/components/schemas/Slot'
        more:
          type: boolean
      required:
      - slots
      - more
    BalanceRequest:
      type: object
      properties:
        dry_run:
          type: boolean
    BalanceResult:
      type: object
      properties:
        dry_run:
          type: boolean
        moves:
          type: array
          items:
            type: object
            properties:
              slot:
                type: integer
                format: int64
              from:
                type: integer
                format: int64
              to:
                type: integer
                format: int64
              done:
                type: boolean
                description: Absent in a plan. If false, the members of an error follow.
              type:
                type: string
              title:
                type: string
              status:
                type: integer
                format: int64
              code:
                $ref: '#/components/schemas/Code'
              detail:
                type: string
            required:
            - slot
            - from
            - to
        leaders_before:
          type: object
          description: number of leaderships by node id
          additionalProperties:
            type: integer
            format: int64
        leaders_after:
          type: object
          description: number of leaderships by node id, as planned or as achieved
          additionalProperties:
            type: integer
            format: int64
      required:
      - dry_run
      - moves
      - leaders_before
      - leaders_after
    CompactRequest:
      type: object
      properties:
        slot:
          type: integer
          format: int64
          minimum: 0
          description: Only this slot. Required with `through_index`.
        through_index:
          type: integer
          format: int64
          minimum: 1
          maximum: 9223372036854775807
          description: last log index to remove; absent means as far as possible
        keep:
          type: integer
          format: int64
          minimum: 0
          maximum: 9223372036854775807
          description: number of applied entries to keep; default 0
    CompactResult:
      type: object
      properties:
        items:
          type: array
          items:
            type: object
            properties:
              slot:
                type: integer
                format: int64
              node:
                type: integer
                format: int64
              first_index_before:
                type:
                - integer
                - 'null'
                format: int64
                description: null if the node did not answer
              first_index_after:
                type:
                - integer
                - 'null'
                format: int64
                description: null if the node did not answer
              applied_index:
                type:
                - integer
                - 'null'
                format: int64
                description: null if the node did not answer
              skipped_reason:
                type:
                - string
                - 'null'
            required:
            - slot
            - node
            - first_index_before
            - first_index_after
            - applied_index
            - skipped_reason
        failed:
          $ref: '#/components/schemas/FailedSlots'
      required:
      - items
      - failed
    CheckRequest:
      type: object
      properties:
        slot:
          type: integer
          format: int64
          minimum: 0
          description: absent means all slots
    BackupConfirmation:
      type: object
      properties:
        cluster_id:
          type: string
          description: The id of the cluster in the backup, as `lethectl backup verify -o json` shows it.
        full:
          type: boolean
          description: The backup is a full one, so it also counts for `last_full_backup`.
        ended_at:
          type: integer
          format: int64
          minimum: 1
          description: >-
            When the backup ended, in milliseconds since 1970, as `lethectl backup verify -o json` shows it. If it is
            absent or in the future, the backup has ended now.
        schedule_indexes:
          type: array
          description: >-
            Only for a backup of the schedule, once it is verified and stored: its `log_indexes`, as
            `lethectl backup verify -o json` shows them. The deletes up to these may then get certificates.
          items:
            type: integer
            format: int64
            minimum: 0
        place:
          type: string
          maxLength: 4096
          description: The `place` with which the schedule was started. With another one, `schedule_indexes` has no effect.
        stamp:
          type: integer
          format: int64
          minimum: 0
          description: The stamp of this backup. From now on, a place without it or a higher one does not fit.
      required:
      - cluster_id
    BackupSchedule:
      type: object
      properties:
        cluster_id:
          type: string
          description: The id of the cluster, as `/v1/cluster` shows it.
        kept_days:
          type: integer
          minimum: 1
          maximum: 36500
          description: For how many days the schedule keeps its backups.
        place:
          type: string
          maxLength: 4096
          description: Any name for the place of the backups. The reply is 409 if the cluster has a schedule in another place.
        stamp:
          type: integer
          format: int64
          minimum: 0
          default: 0
          description: The highest stamp of a backup in the place, or 0 if there is none.
        new_stamp:
          type: boolean
          description: Asks for a stamp, to store with a backup that was just downloaded. Needs feature level 3.
      required:
      - cluster_id
      - kept_days
    ClusterChoice:
      type: object
      properties:
        cluster_id:
          type: string
          description: The id of the cluster, as `/v1/cluster` shows it.
      required:
      - cluster_id
    Backups:
      type:
      - object
      - 'null'
      description: The schedule of backups. null if the cluster has none, or if slot 0 cannot be read.
      properties:
        saved:
          type: boolean
          description: A backup of the schedule knows of all these deletes. The certificate waits for that.
        last_saved_at:
          type:
          - integer
          - 'null'
          format: int64
          description: When the schedule last saved a backup. null if it has none of this cluster.
        kept_days:
          type: integer
          format: int64
          description: For how many days the schedule keeps its backups, and so the bytes of deleted messages.
      required:
      - saved
      - last_saved_at
      - kept_days
    CompactionRequest:
      type: object
      properties:
        family:
          type: string
          description: >-
            default, slots, messages, channels, deleted, delete_log, indexes, dedup or users; absent means all
        node:
          type: integer
          minimum: 1
          maximum: 65535
          description: node whose store to compact; absent means this node
    JobAccepted:
      type: object
      properties:
        id:
          type: string
        own_channels_job_id:
          type: string
          description: >-
            Only with `own_prefix`: the job for the own channels. Both ids show the state of the whole erasure.
        salt:
          type: string
          description: >-
            Only for a job that deletes messages: the secret of `names_hash` in its certificate. No node keeps it, and no
            other reply has it.
          example: 00112233445566778899aabbccddeeff
        repeated:
          type: boolean
          description: >-
            Only for a job that deletes messages. true: an earlier request with this salt has begun the job, so it does not
            cover the messages that were stored since. To delete those, choose another salt.
        purged_everywhere:
          type:
          - boolean
          - 'null'
          description: >-
            Only for a job that deletes messages. false: the job and the purge come after this reply, also with `erase`.
            `GET /v1/jobs/{id}?wait_for=purged` waits for both. null if the request was `repeated`.
          example: false
        matching_message_count:
          type:
          - integer
          - 'null'
          format: int64
          description: >-
            Only with `erase`: how many messages matched the selector when this request arrived, held ones included.
            null if they could not be
            counted within a second; `POST /v1/messages:count` has no such limit.
        unmatched_from_uids:
          $ref: '#/components/schemas/UnmatchedUsers'
      required:
      - id
    JobSummary:
      type: object
      properties:
        id:
          type: string
          description: >-
            `<node>-<start counter>-<number>`, `members-<revision>` for an operation on nodes, or `delete-<hex digits>`
            for a delete job
        kind:
          type: string
          enum:
          - check
          - compaction
          - add_node
          - replace_node
          - drain_node
          - undrain_node
          - remove_node
          - place_slots
          - delete_messages
        state:
          type: string
          enum:
          - queued
          - running
          - done
          - held
          - failed
          - cancelled
          description: >-
            `held`: a delete job has deleted the rest, but a legal hold keeps some of its messages, or empty channels that it was
            to forget. It gets no certificate. After the hold is lifted, begin a new job. Unlike `done`, this state does not wait
            for a node that is down. The job is listed as `open` until all nodes have purged the rest.
        node:
          type:
          - integer
          - 'null'
          format: int64
          description: >-
            node that runs the job; null for operations on nodes and delete jobs, which any node can
            report
        member:
          type: integer
          format: int64
          description: 'for an operation on nodes: the node concerned'
        replaces:
          type: integer
          format: int64
        cancellable:
          type: boolean
          description: true while the job is queued or running, unless it only waits for a node
        from_uid:
          type:
          - string
          - 'null'
          description: for a job that deletes the messages of one user. null when a job for users has ended, unless the user is blocked
        from_uids:
          type: array
          items:
            type: string
          description: for a job that deletes the messages of several users, until it has ended
        message_count:
          type: integer
          format: int64
          description: >-
            for a delete job: the number of messages deleted so far. A held job that is older than
            `delete_log.retention_days` counts only the slots in which it has left something
        case_id:
          type: string
          description: for the two jobs of an erasure with `own_prefix`. Both have the same one, also in their certificates
        held_message_count:
          type: integer
          format: int64
          description: 'for a delete job: the selected messages that it has left because of a legal hold'
        total_message_count:
          type: integer
          format: int64
          description: 'for an erasure with `own_prefix`: the messages that both of its jobs have deleted'
        delete_count:
          type: integer
          format: int64
          description: 'for a delete job: the number of its records in the delete log'
        operator:
          type: string
          description: 'for a delete job: who asked for it'
        reason:
          type: string
        since_timestamp:
          type: integer
          format: int64
          description: only messages from this time on are deleted, in milliseconds since 1970
        before_timestamp:
          type: integer
          format: int64
          description: only messages from before this time are deleted, in milliseconds since 1970
        channel_type:
          type: integer
          format: int64
          description: messages are deleted only in channels of this type
        channel_id:
          type:
          - string
          - 'null'
          description: messages are deleted only in channels with this id. null when the job has ended
        channel_prefix:
          type:
          - string
          - 'null'
          description: messages are deleted only in channels whose ids begin so. null when the job has ended
        forget_channels:
          type: boolean
        purged_everywhere:
          type: boolean
          description: for a delete job, whether it is done and all nodes have purged its messages. With `wait_for=purged`, `detail` names one that has not
        consumers:
          $ref: '#/components/schemas/Confirmations'
        confirmed_everywhere:
          type:
          - boolean
          - 'null'
          description: whether the job has ended, and all consumers concerned have confirmed its deletes. null if slot 0 cannot be read
        backups:
          $ref: '#/components/schemas/Backups'
        old_data_remains:
          type:
          - boolean
          - 'null'
          description: whether the certificate waits until the old data of a restore is erased. null if slot 0 cannot be read
        slot:
          type:
          - integer
          - 'null'
          format: int64
          description: the job concerns only this slot; null means all
        progress:
          type: number
          minimum: 0
          maximum: 1
        eta_ms:
          type:
          - integer
          - 'null'
          format: int64
          description: estimated remaining time; null if unknown
        created_at:
          type:
          - integer
          - 'null'
          format: int64
        started_at:
          type:
          - integer
          - 'null'
          format: int64
        ended_at:
          type:
          - integer
          - 'null'
          format: int64
        detail:
          type: string
          description: why the job failed or what it is waiting for
        item_count:
          type: integer
          format: int64
      required:
      - id
      - kind
      - state
      - node
      - slot
      - progress
      - eta_ms
      - cancellable
      - created_at
      - started_at
      - ended_at
      - item_count
    Erasure:
      type: object
      properties:
        id:
          type: string
          description: The id of the job or the delete.
        kind:
          type: string
          enum:
          - job
          - delete
        state:
          type: string
          description: >-
            `open`: it waits for what `waits_for` and `summary` name. `closed`: all copies have confirmed it. `held`: a legal hold
            has kept messages. `cancelled`: messages may remain. `incomplete`: it has a certificate, but someone wrote to an own
            channel before the erasure could remove it. `outdated`: the request has found an earlier, closed erasure by its salt,
            and has changed nothing, although there are newer messages or own channels, or the block was lifted.
          enum:
          - open
          - closed
          - held
          - cancelled
          - incomplete
          - outdated
        summary:
          type: string
          description: The state in one line for people, with what is missing, and its cure.
        stalled:
          type: boolean
          description: It is open only because of consumers that have confirmed nothing for three minutes.
        held_message_count:
          type: integer
          format: int64
          description: The selected messages that a legal hold has kept.
        started_at:
          type: integer
          format: int64
        operator:
          type: string
        reason:
          type: string
        message_count:
          type: integer
          format: int64
        applied_everywhere:
          type: boolean
        purged_everywhere:
          type: boolean
        confirmed_everywhere:
          type: boolean
        waits_for:
          type: array
          description: The nodes that have not purged it, the consumers that have not confirmed it and that the token may see, and the copies outside the cluster that keep its certificate back.
          items:
            type: object
            properties:
              node:
                type: integer
                format: int64
              blocked_by:
                type: array
                description: What keeps the node from purging, such as `node_down`. Empty if nothing does.
                items:
                  type: string
              consumer:
                type: string
              copy:
                type: string
                description: No `backup` of the schedule knows of the erasure yet, or the `old_data` of a restore remains.
                enum:
                - backup
                - old_data
              detail:
                type: string
                description: With `copy`, the cause and its cure, for people.
        held:
          type: boolean
          description: A legal hold has kept messages, so the job never counts as purged. It is listed until the others are purged and confirmed.
        since_timestamp:
          type: integer
          format: int64
          description: A job erases only the messages from this time on.
        before_timestamp:
          type: integer
          format: int64
          description: A job erases only the messages before this time.
        detail:
          type: string
          description: What else there is to know about a job, for example that it is still deleting, or that a hold has kept messages.
      required:
      - id
      - kind
      - state
      - summary
      - stalled
      - started_at
      - operator
      - reason
      - message_count
      - held_message_count
      - applied_everywhere
      - purged_everywhere
      - confirmed_everywhere
      - waits_for
    ErasureResult:
      description: >-
        The members from `newer_message_count` on are present in the states `closed`, `incomplete` and `outdated`, and if the
        erasure is `stalled`.
      allOf:
      - $ref: '#/components/schemas/Erasure'
      - type: object
        properties:
          repeated:
            type: boolean
            description: An earlier request has begun the erasure, at `started_at`.
          resume:
            type: boolean
            description: The caller has begun the erasure, or has seen it wait. Send this as the parameter `resume` of the next request.
          own_channels_job_id:
            type: string
            description: With `own_prefix`, the `request_id` of the own channels' records in the delete log.
          unmatched_from_uids:
            $ref: '#/components/schemas/UnmatchedUsers'
          certificate:
            $ref: '#/components/schemas/Certificate'
          nothing_matched:
            type: boolean
            description: With `certificate`. The erasure has found no message at all, or none for one of the names.
          backups_gone_at:
            type:
            - integer
            - 'null'
            format: int64
            description: With `certificate`. By this time, the schedule removes the last backup with the messages. null without a schedule.
          newer_message_count:
            type: integer
            format: int64
            description: The selected messages that were stored after the erasure began. They remain, and may be those of a new account.
          newer_own_channel_count:
            type: integer
            format: int64
            description: With `own_prefix`, the own channels that were created after the erasure began.
          own_channels_left_count:
            type: integer
            format: int64
            description: With `own_prefix`, the older own channels that the erasure could not remove.
          blocked:
            type: boolean
            description: With `block`, whether the user is still blocked.
          named_channels:
            type:
            - object
            - 'null'
            description: >-
              With users, and `own_prefix` or `forget_channels`: the selected channels, other than own ones, whose ids still contain a name. null if
              the token may not read them, or the search has failed.
            properties:
              channel_count:
                type: integer
                format: int64
              empty_channel_count:
                type: integer
                format: int64
              channels:
                type: array
                description: At most 100, the empty ones first.
                items:
                  type: object
                  properties:
                    channel_type:
                      type: integer
                      minimum: 0
                      maximum: 255
                    channel_id:
                      type: string
                    empty:
                      type: boolean
                  required:
                  - channel_type
                  - channel_id
                  - empty
            required:
            - channel_count
            - empty_channel_count
            - channels
          named_settings:
            type: array
            description: With `own_prefix`, the rules, holds and consumers that still store it, as far as the token may list them.
            items:
              type: object
              properties:
                kind:
                  type: string
                  enum:
                  - rule
                  - hold
                  - consumer
                name:
                  type: string
              required:
              - kind
              - name
        required:
        - repeated
        - resume
    Erasures:
      type: object
      properties:
        erasures:
          type: array
          items:
            $ref: '#/components/schemas/Erasure'
        more:
          type: boolean
        next_cursor:
          type:
          - string
          - 'null'
        unknown:
          type:
          - string
          - 'null'
          description: Why the page may lack erasures, or what they wait for. null if it is complete.
      required:
      - erasures
      - more
      - next_cursor
      - unknown
    Jobs:
      type: object
      properties:
        jobs:
          type: array
          items:
            $ref: '#/components/schemas/JobSummary'
        more:
          type: boolean
        next_cursor:
          type:
          - string
          - 'null'
        unknown:
          type:
          - string
          - 'null'
          description: why jobs of the cluster are missing or not up to date; null if none is
        unreachable:
          $ref: '#/components/schemas/Unreachable'
      required:
      - jobs
      - more
      - next_cursor
      - unknown
      - unreachable
    Job:
      allOf:
      - $ref: '#/components/schemas/JobSummary'
      - type: object
        properties:
          left_out_count:
            type: integer
            format: int64
          items:
            type: array
            items:
              type: object
              properties:
                slot:
                  type:
                  - integer
                  - 'null'
                  format: int64
                  description: null for items that do not concern a slot
                family:
                  type: string
                  description: 'for a compaction: the family'
                bytes_before:
                  type: integer
                  format: int64
                  description: 'for a compaction: estimated size in SST files'
                bytes_after:
                  type: integer
                  format: int64
                result:
                  type: string
                  description: >-
                    for a check: ok, diverged, or unchecked with the reason;
                    for a delete job: running (the slots that have ended are
                    not listed)
                reason:
                  type:
                  - string
                  - 'null'
                nodes:
                  type: array
                  items:
                    type: object
                    properties:
                      node:
                        type: integer
                        format: int64
                      result:
                        type: string
                        description: >-
                          for a check: ok, diverged, or unchecked with the reason; for a delete job:
                          applied, or pending while the slot waits for the node
                      reason:
                        type:
                        - string
                        - 'null'
                    required:
                    - node
                    - result
                    - reason
              required:
              - slot
              - nodes
        required:
        - left_out_count
        - items
    CollectRequest:
      type: object
      properties:
        force_floor:
          type: boolean
        slot:
          type: integer
          minimum: 0
          maximum: 4095
    CollectResult:
      type: object
      properties:
        items:
          type: array
          items:
            type: object
            properties:
              slot:
                type: integer
                format: int64
              floor_before:
                type: integer
                format: int64
              floor_after:
                type: integer
                format: int64
              removed_count:
                type: integer
                format: int64
              held_by:
                type: array
                items:
                  type: integer
                  format: int64
            required:
            - slot
            - floor_before
            - floor_after
            - removed_count
            - held_by
        failed:
          $ref: '#/components/schemas/FailedSlots'
      required:
      - items
      - failed
    Alarms:
      type: object
      properties:
        alarms:
          type: array
          items:
            $ref: '#/components/schemas/Alarm'
        overdue:
          type: array
          items:
            $ref: '#/components/schemas/Overdue'
        more:
          type: boolean
        unreachable:
          $ref: '#/components/schemas/Unreachable'
      required:
      - alarms
      - overdue
      - more
      - unreachable
    Unreachable:
      type: array
      description: The nodes that are down, or did not answer within a second. The reply lacks what only they know.
      items:
        type: object
        properties:
          node:
            type: integer
            format: int64
          detail:
            type: string
        required:
        - node
        - detail
    Overdue:
      type: object
      properties:
        id:
          type: string
        work:
          type: string
          enum:
          - purge
          - expiry
          - repair
          - job
          - raft_log
          - delete_log
          - consumer
        node:
          type: integer
          format: int64
        slot:
          type:
          - integer
          - 'null'
          format: int64
        overdue_ms:
          type: integer
          format: int64
        blocked_by:
          type: array
          description: What the work waits for. `running` if it waits for nothing.
          items:
            type: string
      required:
      - id
      - work
      - node
      - slot
      - overdue_ms
      - blocked_by
    Alarm:
      type: object
      properties:
        id:
          type: string
        kind:
          type: string
          enum:
          - nospace
          - corrupt
          - diverged
          - slow_disk
          - degraded
          - clock_wrong
          - clock_unconfirmed
          - clock_jumped
          - stale_credentials
          - other_cluster
          - node_replaced
          - cluster_replaced
          - zone_at_risk
          - missing_nodes
        node:
          type: integer
          format: int64
        active:
          type: boolean
          description: The cause still exists.
        raised_at:
          type: integer
          format: int64
          description: when the cause was first seen since the alarm was last cleared, in milliseconds since 1970
        last:
          type: integer
          format: int64
          description: when the cause was last seen
        count:
          type: integer
          format: int64
          description: how often the cause was seen
        diverged_slots:
          type: array
          description: '`diverged`: the slots that currently differ, at most 32'
          items:
            type: integer
            format: int64
        detail:
          type: string
      required:
      - id
      - kind
      - node
      - active
      - raised_at
      - last
      - count
      - diverged_slots
      - detail
    ClearResult:
      type: object
      properties:
        id:
          type: string
        cleared:
          type: boolean
      required:
      - id
      - cleared
    Config:
      type: object
      properties:
        values:
          type: array
          items:
            type: object
            properties:
              key:
                type: string
              value:
                type: string
              source:
                type: string
                enum:
                - default
                - file
                - env
                - flag
              reloadable:
                type: boolean
                description: The value can be changed while the node runs (SIGHUP).
              after_restart:
                type: string
                description: The configured value that will apply after a restart. Absent if it is already in use.
            required:
            - key
            - value
            - source
            - reloadable
      required:
      - values
    FailedSlots:
      type: array
      description: The slots that failed, each with the members of an error.
      items:
        type: object
        properties:
          slot:
            type: integer
            format: int64
          type:
            type: string
          title:
            type: string
          status:
            type: integer
            format: int64
          code:
            $ref: '#/components/schemas/Code'
          detail:
            type: string
        required:
        - slot
        - code
        - detail
    FullSyncRequest:
      type: object
      properties:
        node:
          type: integer
          minimum: 1
          maximum: 65535
      required:
      - node
    FullSyncResult:
      type: object
      properties:
        slot:
          type: integer
          format: int64
        node:
          type: integer
          format: int64
        accepted:
          type: boolean
      required:
      - slot
      - node
      - accepted
    TransferRequest:
      type: object
      properties:
        to:
          type: integer
          minimum: 1
          maximum: 65535
    TransferResult:
      type: object
      properties:
        slot:
          type: integer
          format: int64
        leader:
          type: integer
          format: int64
      required:
      - slot
      - leader
    Version:
      type: object
      properties:
        name:
          type: string
        version:
          type: string
        api:
          type: string
        feature_level:
          type: integer
          format: int64
          description: highest level that this version supports
        node:
          type: integer
          format: int64
        certificate_key:
          type: string
          description: public key that signs this node's certificates of erasure, in base64 (DER)
      required:
      - name
      - version
      - api
    Certificate:
      type: object
      additionalProperties: true
      description: >-
        A signed document. Store it whole, as text or as a JSON value. Its members have no types here on purpose: a generated
        client would write times and absent members in its own way, and so break the signatures. White space, escapes and the
        order of members do not matter, because the canonical form of RFC 8785 is signed. `docs/guides/check-a-certificate.md`
        defines the members, and the check.
    Live:
      type: object
      properties:
        status:
          type: string
      required:
      - status
    Ready:
      type: object
      properties:
        status:
          type: string
        checks:
          type: array
          items:
            type: object
            properties:
              name:
                type: string
              ok:
                type: boolean
              excluded:
                type: boolean
              detail:
                type: string
            required:
            - name
            - ok
        warnings:
          type: array
          description: >-
            what is wrong although the node can serve requests: slots that refuse writes because of damaged data
            or a full disk, and replicas that are missing, down or behind
          items:
            type: string
      required:
      - status
      - checks
      - warnings
    BatchMessage:
      allOf:
      - $ref: '#/components/schemas/MessageMembers'
      - $ref: '#/components/schemas/OriginalMembers'
    BatchChannelMessage:
      allOf:
      - $ref: '#/components/schemas/NewChannelMessage'
      - $ref: '#/components/schemas/OriginalMembers'
    NewChannelHole:
      allOf:
      - $ref: '#/components/schemas/NewHole'
      - type: object
        properties:
          channel_type:
            type: integer
            format: int64
          channel_id:
            type: string
        required:
        - channel_type
        - channel_id
    BatchBody:
      type: object
      properties:
        messages:
          type: array
          items:
            $ref: '#/components/schemas/BatchMessage'
          maxItems: 1024
      required:
      - messages
    ChannelBatchBody:
      type: object
      properties:
        messages:
          type: array
          items:
            $ref: '#/components/schemas/BatchChannelMessage'
          maxItems: 1024
      required:
      - messages
    FeedEvent:
      type: object
      required:
      - event
      - data
      description: >-
        An event of a feed as a JSON line. Server-Sent Events have the same in `event:` and `data:`, and cursors in `id:`.
      properties:
        event:
          type: string
          enum:
          - message
          - edit
          - delete
          - forget
          - cursor
        data:
          oneOf:
          - $ref: '#/components/schemas/FeedMessage'
          - $ref: '#/components/schemas/FeedDelete'
          - $ref: '#/components/schemas/FeedForget'
          - $ref: '#/components/schemas/FeedCursor'
      example:
        event: delete
        data: {channel_type: 2, channel_id: room-5, ranges: [{start_seq: 3, end_seq: 3}], delete_id: 17-4711, deleted_at: 1767225600000, slot: 17}
    FeedMessage:
      type: object
      required:
      - message_seq
      - message_id
      - client_msg_no
      - from_uid
      - timestamp
      - payload
      - payload_encoding
      - channel_type
      - channel_id
      - channel_number
      - slot
      description: >-
        A Message with its channel. Store `slot` and `channel_number` with it, for the event `forget`.
        In the event `edit` it is an earlier message as it is now: replace it if you have it.
      properties:
        message_seq:
          type: integer
          format: int64
        message_id:
          type: string
        client_msg_no:
          type: string
        from_uid:
          type: string
        timestamp:
          type: integer
          format: int64
        version:
          type: integer
          format: int64
          description: Only if the message was edited. Otherwise its version is 1. Growth and a close do not change it.
          example: 2
        state:
          $ref: '#/components/schemas/MessageState'
          description: Absent if the message is complete. An abandoned one is shown only under a legal hold.
        question_seq:
          type: integer
          format: int64
          description: Only while the message is open, and if it was begun with one.
        edited_at:
          type: integer
          format: int64
          description: 'with `version`: the time of the last edit, in ms since 1970'
          example: 1767225600000
        expires_at:
          type: integer
          format: int64
          description: As in Message.
        topic:
          type: string
          description: As in Message.
        setting:
          type: integer
          minimum: 0
          maximum: 255
          description: As in Message.
        header:
          type: object
          description: As in Message.
          properties:
            red_dot:
              type: integer
              minimum: 0
              maximum: 255
        payload: {}
        payload_encoding:
          $ref: '#/components/schemas/Encoding'
        channel_type:
          type: integer
          format: int64
        channel_id:
          type: string
        channel_number:
          type: integer
          format: int64
          description: Stands for the channel in its slot, also after its name was forgotten.
        slot:
          type: integer
          format: int64
    FeedDelete:
      type: object
      required:
      - channel_type
      - channel_id
      - ranges
      - delete_id
      - deleted_at
      - slot
      description: >-
        Drop these seqs of the channel. They can include seqs that you never got.
      properties:
        channel_type:
          type: integer
          format: int64
        channel_id:
          type: string
        ranges:
          type: array
          items:
            $ref: '#/components/schemas/SeqRange'
        delete_id:
          type:
          - string
          - 'null'
          description: 'null, like `deleted_at`: the delete log was collected, and the ranges are those of any delete'
        deleted_at:
          type:
          - integer
          - 'null'
          format: int64
        slot:
          type: integer
          format: int64
    FeedForget:
      type: object
      required:
      - channel_numbers
      - slot
      description: >-
        Drop the messages of this slot whose `channel_number` is in one of these ranges. Their channels were forgotten, so
        the cluster no longer has their names. The ranges can include channels that do not match the filter.
      properties:
        channel_numbers:
          type: array
          items:
            type: object
            required:
            - start_number
            - end_number
            properties:
              start_number:
                type: integer
                format: int64
              end_number:
                type: integer
                format: int64
        slot:
          type: integer
          format: int64
    FeedCursor:
      type: object
      required:
      - cursor
      - unavailable_slots
      - caught_up
      description: >-
        The place after all earlier events. It is the first event. It comes again within about 100 ms when the place has
        moved, also past changes that do not match the filter, and at least every 15 seconds.
      properties:
        cursor:
          type: string
          description: An opaque string. It has no names of channels.
        unavailable_slots:
          type: array
          items:
            type: integer
            format: int64
          description: Slots that cannot be read now, usually because they have no leader.
        caught_up:
          type: boolean
          description: Each slot was read to its end when it was read last, in this stream.
    TailEvent:
      type: object
      required:
      - event
      - id
      - data
      description: >-
        An event of a tail as a JSON line. Server-Sent Events have the same three members in `event:`, `id:`
        and `data:`.
      properties:
        event:
          type: string
          enum:
          - message
          - edit
          - append
          - delete
          - head
          description: >-
            message: `data` is a Message. edit: `data` is an earlier Message as it is now; replace it if you have it.
            append: `data` is a TailAppend. delete: `data` is a TailDelete. head: the state of the channel, sent at
            the start and every 15 seconds.
        id:
          type: string
          description: The position after this event, for `Last-Event-ID`, a page or a sync on any node.
          example: AcN0kxq2P1dE8hJ7W-QBX2m0a1c
        data:
          oneOf:
          - $ref: '#/components/schemas/Message'
          - $ref: '#/components/schemas/TailDelete'
          - $ref: '#/components/schemas/TailState'
          - $ref: '#/components/schemas/TailAppend'
    TailAppend:
      type: object
      description: New text of an open message. It continues what this stream has sent of that message.
      required:
      - message_seq
      - offset
      - text
      properties:
        message_seq:
          type: integer
          format: int64
        offset:
          type: integer
          format: int64
        text:
          type: string
    TailDelete:
      type: object
      required:
      - delete_id
      - ranges
      properties:
        delete_id:
          type:
          - string
          - 'null'
          description: 'null: the messages were deleted before the stream started, or the delete log has no record of it'
        ranges:
          type: array
          items:
            $ref: '#/components/schemas/SeqRange'
        deleted_count:
          type: integer
          format: int64
        deleted_at:
          type: integer
          format: int64
        operator:
          type: string
        reason:
          type: string
    TailState:
      type: object
      required:
      - first_seq
      - last_seq
      - applied_index
      - served_by
      - has_leader
      properties:
        first_seq:
          type: integer
          format: int64
        last_seq:
          type: integer
          format: int64
        applied_index:
          type: integer
          format: int64
        served_by:
          type: integer
          format: int64
        has_leader:
          type: boolean
          description: >-
            False if the node knows no leader of the slot. It may be cut off, and then learns of no message or delete.
            Continue at another node.
    ExportLine:
      description: A line of an export.
      oneOf:
      - $ref: '#/components/schemas/Message'
      - type: object
        required:
        - deleted_range
        properties:
          deleted_range:
            $ref: '#/components/schemas/SeqRange'
          expired_before:
            type: integer
            format: int64
            description: Only if the range may have messages that are just hidden. They have expired by this time.
      - type: object
        required:
        - damaged_range
        properties:
          damaged_range:
            $ref: '#/components/schemas/SeqRange'
      - type: object
        required:
        - done
        - message_count
        - deleted_count
        - last_seq
        description: The last line. The sum of its counts is the size of the range, without skipped seqs.
        properties:
          done:
            type: boolean
          message_count:
            type: integer
            format: int64
          deleted_count:
            type: integer
            format: int64
          expired_count:
            type: integer
            format: int64
            description: Those of `deleted_count` that have expired, but are not deleted yet. Only if there are any.
          damaged_count:
            type: integer
            format: int64
            description: Only if stored data is damaged.
          last_seq:
            type: integer
            format: int64
    SearchRequest:
      type: object
      description: It needs exactly one of `channel_id`, `channel_prefix` and `channels`.
      required:
      - words
      additionalProperties: false
      properties:
        words:
          type: array
          minItems: 1
          maxItems: 16
          items:
            type: string
            maxLength: 256
          description: >-
            Words or phrases of at most 256 bytes. Each must occur in a text payload, or in a string of a JSON payload,
            also within a longer word. Case makes no difference, nor does whether accents are composed.
        channel_type:
          type: integer
          minimum: 0
          maximum: 255
          description: needed with `channel_id`, and with `channel_prefix` if the token is limited
        channel_id:
          type: string
          maxLength: 255
          description: search in this channel
        channel_prefix:
          type: string
          maxLength: 255
          description: search in the channels whose ids begin so. More than 20,000 of them get 413
        channels:
          type: array
          minItems: 1
          maxItems: 1024
          description: search in these channels
          items:
            type: object
            required:
            - channel_type
            - channel_id
            additionalProperties: false
            properties:
              channel_type:
                type: integer
                minimum: 0
                maximum: 255
              channel_id:
                type: string
        from_uid:
          type: string
          maxLength: 255
          description: only messages of this user
        payload_member:
          type: string
          maxLength: 256
          description: only payloads that are JSON objects, and only the strings in their member of this name
        since:
          type: string
          description: Only messages from this time on, such as -1h. A number needs no quotes.
        before:
          type: string
          description: Only messages from before this time, such as -30d. A number needs no quotes.
        limit:
          type: integer
          minimum: 1
          maximum: 1000
          description: the most hits in a reply; by default 20
        max_scanned:
          type: integer
          minimum: 1
          maximum: 1000000
          description: reply after about this many messages were read; by default 1,000,000
        cursor:
          type: string
          description: the `next_cursor` of the previous reply to the same search
    SearchResult:
      type: object
      required:
      - messages
      - scanned_count
      - more
      - next_cursor
      properties:
        messages:
          type: array
          description: By `timestamp`, the latest first. Those of one time are sorted by channel, and then by falling seq.
          items:
            allOf:
            - $ref: '#/components/schemas/Message'
            - type: object
              required:
              - channel_type
              - channel_id
              properties:
                channel_type:
                  type: integer
                  format: int64
                channel_id:
                  type: string
        scanned_count:
          type: integer
          format: int64
          description: the messages that this request has read
        more:
          type: boolean
          description: Older messages are left to search. They may have no hit.
        reached_timestamp:
          type: integer
          format: int64
          description: 'with `more`: all messages after this time have been searched, in ms since 1970'
        next_cursor:
          type: [string, 'null']
    Selector:
      type: object
      description: >-
        Matches the messages that meet all conditions. Unknown members, nulls, empty strings and empty lists are refused.
        A token for a prefix must give its `channel_type`, and a `channel_prefix` or `channel_id` inside its prefix.
      properties:
        from_uid:
          type: string
          description: only messages of this user. Not with `from_uids`
        from_uids:
          type: array
          items:
            type: string
          description: only messages of these 1 to 1,000 users, whose names have at most 64 KiB together
        channel_type:
          type: integer
          minimum: 0
          maximum: 255
          description: only in channels of this type
        channel_id:
          type: string
          maxLength: 255
          description: only in channels with exactly this id; not together with `channel_prefix`
        channel_prefix:
          type: string
          maxLength: 255
          description: only in channels whose ids begin so
        since:
          type: string
          description: Only messages from this time on, such as -1h. A number needs no quotes.
        before:
          type: string
          description: Only messages from before this time, such as -30d. A number needs no quotes.
        all:
          type: boolean
          description: every message of the cluster. It must be true if there is no condition, and only then
        own_prefix:
          type: string
          maxLength: 255
          description: >-
            Also matches all that anyone wrote in the user's own channels, whose ids begin so.
            It needs exactly one user, and no times. It must end with a separator, and
            have the user's name as a part between `/` or `:`, as `customers/ann/` has.
          example: customers/ann/
        own_channel_type:
          type: integer
          minimum: 0
          maximum: 255
          description: the type of the own channels. By default, they have `channel_type`, or any type without it
        force_prefix:
          type: boolean
          description: accept an `own_prefix` without the user's name. It must still not end with a letter or a digit
    SelectedDeleteRequest:
      type: object
      description: The members of a `Selector`, and the options of the job.
      properties:
        from_uid:
          type: string
          description: only messages of this user. Not with `from_uids`
        from_uids:
          type: array
          items:
            type: string
          description: >-
            Only messages of these 1 to 1,000 users, whose names have at most 64 KiB together. A name with an invisible
            character, or with a space or a quotation mark at an end, is refused unless it matches a message.
        channel_type:
          type: integer
          minimum: 0
          maximum: 255
          description: only in channels of this type
        channel_id:
          type: string
          maxLength: 255
          description: only in channels with exactly this id; not together with `channel_prefix`
        channel_prefix:
          type: string
          maxLength: 255
          description: only in channels whose ids begin so
        since:
          type: string
          description: Only messages from this time on, such as -1h. A number needs no quotes.
        before:
          type: string
          description: Only messages from before this time, such as -30d. A number needs no quotes.
        all:
          type: boolean
          description: every message of the cluster. It must be true if there is no condition, and only then
        own_prefix:
          type: string
          maxLength: 255
          description: >-
            Also erase all that anyone wrote in the user's own channels, whose ids begin so, and forget these channels.
            `POST /v1/erasures` gives the verdict of such an erasure. It needs `erase`, and gets 409 until an upgrade from 0.1.0 is finalized.
            It needs exactly one user, and no times. It must end with a separator, and
            have the user's name as a part between `/` or `:`, as `customers/ann/` has.
          example: customers/ann/
        own_channel_type:
          type: integer
          minimum: 0
          maximum: 255
          description: the type of the own channels. By default, they have `channel_type`, or any type without it
        force_prefix:
          type: boolean
          description: accept an `own_prefix` without the user's name. It must still not end with a letter or a digit
        forget_channels:
          type: boolean
          description: >-
            Also remove the selected channels that have no messages afterwards, with their names and their retention. With
            `from_uid`, only channels in which these users have written. Such a channel then looks as if it had never
            existed, but its next message gets a seq above all earlier ones. Without it, an erasure of all messages of
            some users removes those of these channels whose id has one of the users' names as a whole part,
            unless they have limits of their own or others have written there.
          example: true
        salt:
          type: string
          description: >-
            32 random hex digits in lower case. A repeated request with the same salt continues the same job, for example after
            a 504. Use a new salt for each erasure. By default, the node makes one. With a salt, `since` and `before` must be absolute times.
          example: 00112233445566778899aabbccddeeff
        block:
          type: boolean
          description: >-
            Also refuse new messages of the user, in all channels, with 403 `user_blocked`. It needs exactly one user, and
            a token for all channels. The text of a refused message reaches no file. It is not compared with an earlier
            message either, so a known `client_msg_no` always counts as a retry.
        dry_run:
          type: boolean
          description: Count what the request would delete, and delete nothing.
        erase:
          type: boolean
          description: Purge the messages from all files now.
        reason:
          type: string
          minLength: 0
          maxLength: 256
        operator:
          type: string
          minLength: 0
          maxLength: 256
    ErasureRequest:
      type: object
      description: The members are those of `POST /v1/messages:delete`, which describes them in full.
      properties:
        from_uid:
          description: only messages of this user
          type: string
        from_uids:
          description: only messages of these 1 to 1,000 users
          type: array
          items:
            type: string
        channel_type:
          description: only in channels of this type
          type: integer
          minimum: 0
          maximum: 255
        channel_id:
          description: only in channels with exactly this id
          type: string
          maxLength: 255
        channel_prefix:
          description: only in channels whose ids begin so
          type: string
          maxLength: 255
        since:
          description: only messages from this absolute time on
          type: string
        before:
          description: only messages from before this absolute time
          type: string
        all:
          description: every message of the cluster
          type: boolean
        own_prefix:
          description: also all that anyone wrote in the user's own channels, whose ids begin so, and these channels
          type: string
          maxLength: 255
        own_channel_type:
          description: the type of the own channels
          type: integer
          minimum: 0
          maximum: 255
        force_prefix:
          description: accept an `own_prefix` without the user's name
          type: boolean
        forget_channels:
          description: also the selected channels that are then empty
          type: boolean
        block:
          description: refuse new messages of the user
          type: boolean
        reason:
          type: string
          minLength: 0
          maxLength: 256
        operator:
          type: string
          minLength: 0
          maxLength: 256
        erase:
          type: boolean
          description: It must be true or absent.
        salt:
          type: string
          description: >-
            32 random hex digits in lower case. Choose a new one for each erasure, and save it before the first request: no node
            keeps it.
          example: 00112233445566778899aabbccddeeff
      required:
      - salt
    UserBlock:
      type: object
      properties:
        from_uid:
          type: string
        blocked:
          type: boolean
      required:
      - from_uid
      - blocked
    ExampleChannels:
      type: array
      description: up to 10 of the channels
      items:
        type: object
        properties:
          channel_type:
            type: integer
            format: int64
          channel_id:
            type: string
        required:
        - channel_type
        - channel_id
    SelectedCounts:
      type: object
      properties:
        dry_run:
          type: boolean
        since_timestamp:
          type: integer
          format: int64
          description: how `since` was read, in milliseconds since 1970
        before_timestamp:
          type: integer
          format: int64
          description: how `before` was read, in milliseconds since 1970
        message_count:
          type: integer
          format: int64
        channel_count:
          type: integer
          format: int64
        bytes:
          type: integer
          format: int64
        held_message_count:
          type: integer
          format: int64
          description: >-
            The selected messages that a legal hold covers. A count includes them in the other members. A dry run does not,
            because the job would leave them.
        held_empty_channel_count:
          type: integer
          format: int64
          description: 'for a dry run with `forget_channels`: the empty channels that a legal hold keeps'
        unmatched_from_uids:
          $ref: '#/components/schemas/UnmatchedUsers'
        blocked:
          type: boolean
          description: whether new messages of the user are refused; only if the selector names one user, and the token is not limited
        example_channels:
          $ref: '#/components/schemas/ExampleChannels'
        own_channels:
          type: object
          description: >-
            Only with `own_prefix`: the part of the counts that is in the user's own channels. The outer
            `example_channels` then has only other channels.
          properties:
            message_count:
              type: integer
              format: int64
            channel_count:
              type: integer
              format: int64
            example_channels:
              $ref: '#/components/schemas/ExampleChannels'
          required:
          - message_count
          - channel_count
      required:
      - message_count
      - channel_count
      - bytes
      - held_message_count
      - example_channels
    Blocks:
      type: object
      properties:
        blocks:
          type: array
          items:
            type: object
            properties:
              from_uid:
                type: string
            required:
            - from_uid
        more:
          type: boolean
        next_cursor:
          type:
          - string
          - 'null'
      required:
      - blocks
      - more
      - next_cursor
    SelectedExportLine:
      description: A line of the export of the messages that a selector matches.
      oneOf:
      - allOf:
        - $ref: '#/components/schemas/Message'
        - type: object
          required:
          - channel_type
          - channel_id
          - cursor
          properties:
            channel_type:
              type: integer
              format: int64
            channel_id:
              type: string
            cursor:
              type: string
              description: continues the export after this line
      - type: object
        required:
        - done
        - message_count
        - channel_count
        description: >-
          The last line. It counts the whole export, also the lines before a `cursor`.
        properties:
          done:
            type: boolean
          message_count:
            type: integer
            format: int64
          channel_count:
            type: integer
            format: int64
          expired_count:
            type: integer
            format: int64
            description: The messages that were left out because they have expired, but are not deleted yet. Only if there are any.
          unmatched_from_uids:
            $ref: '#/components/schemas/UnmatchedUsers'
    UnmatchedUsers:
      type:
      - array
      - 'null'
      items:
        type: string
      description: >-
        Only with `from_uids` or `own_prefix`: the names that match no message, perhaps because they are misspelt. For a
        job, that is as of its beginning, also in a `repeated` request, and its certificate says it too. null if the
        search for a job failed or took over five seconds, or if the job is repeated and has no record of it.
    WukongError:
      type: object
      required:
      - msg
      - status
      properties:
        msg:
          type: string
        status:
          type: integer
          format: int64
      description: >-
        An error of WuKongIM's routes. Invalid requests and conflicts have status 400, as WuKongIM's clients
        expect. Errors that allow a retry (503) and unknown outcomes (504) keep their status.
    WukongMessage:
      type: object
      properties:
        header:
          type: object
          properties:
            no_persist:
              type: integer
              format: int64
            red_dot:
              type: integer
              format: int64
            sync_once:
              type: integer
              format: int64
          required:
          - no_persist
          - red_dot
          - sync_once
        setting:
          type: integer
          format: int64
        message_id:
          type: integer
          format: int64
        message_idstr:
          type: string
        client_msg_no:
          type: string
        message_seq:
          type: integer
          format: int64
        from_uid:
          type: string
        channel_id:
          type: string
          description: 'in a conversation of two persons: the receiver of the message'
        channel_type:
          type: integer
          format: int64
        topic:
          type: string
        expire:
          type: integer
          format: int64
        timestamp:
          type: integer
          format: int64
          description: seconds
        payload:
          type: string
          description: base64
      required:
      - header
      - setting
      - message_id
      - message_idstr
      - client_msg_no
      - message_seq
      - from_uid
      - channel_id
      - channel_type
      - expire
      - timestamp
      - payload
    WukongMessages:
      type: object
      properties:
        start_message_seq:
          type: integer
          format: int64
        end_message_seq:
          type: integer
          format: int64
        more:
          type: integer
          enum:
          - 0
          - 1
        messages:
          type: array
          items:
            $ref: '#/components/schemas/WukongMessage'
      required:
      - start_message_seq
      - end_message_seq
      - more
      - messages
    LimitSource:
      type: object
      required:
      - name
      - source
      properties:
        name:
          type: string
          description: The limit, such as `max_age`.
        source:
          type: string
          enum:
          - channel
          - rule
        rule:
          type: string
          description: The name of the rule. It is left out if the token does not cover all channels of that rule.
    LimitsInForce:
      type: object
      description: >-
        The limits that apply to the channel. Each is the lowest of the channel's own and those of its rules, unless it overrides
        them. null means no limit.
      required:
      - max_age
      - max_messages
      - max_bytes
      - max_idle
      - sources
      properties:
        max_age:
          type:
          - string
          - 'null'
        max_messages:
          type:
          - integer
          - 'null'
          format: int64
        max_bytes:
          type:
          - integer
          - 'null'
          format: int64
        max_idle:
          type:
          - string
          - 'null'
        sources:
          type: array
          description: Where each limit that is not null comes from.
          items:
            $ref: '#/components/schemas/LimitSource'
    Retention:
      type: object
      description: The limits that were set on the channel itself, and those in force. null means no limit.
      required:
      - channel_type
      - channel_id
      - max_age
      - max_messages
      - max_bytes
      - override_rules
      - in_force
      - held
      properties:
        channel_type:
          type: integer
          format: int64
        channel_id:
          type: string
        max_age:
          type:
          - string
          - 'null'
          example: 30d
        max_messages:
          type:
          - integer
          - 'null'
          format: int64
          description: maximum number of visible messages
        max_bytes:
          type:
          - integer
          - 'null'
          format: int64
          description: maximum size of the payloads of visible messages, in bytes
        override_rules:
          type: boolean
        in_force:
          $ref: '#/components/schemas/LimitsInForce'
        held:
          type: boolean
          description: a legal hold covers the channel, so no limit deletes anything
        dry_run:
          type: boolean
          description: only in the reply to a dry run
        message_count:
          type: integer
          format: int64
          description: with `dry_run`, the number of messages that the limits in `in_force` would delete now
        held_message_count:
          type: integer
          format: int64
          description: 'dry run: further messages that go when their legal hold is lifted'
    RetentionRule:
      type: object
      description: null means all types, all ids, or no limit.
      properties:
        name:
          type: string
        channel_type:
          type:
          - integer
          - 'null'
          format: int64
        channel_prefix:
          type:
          - string
          - 'null'
        max_age:
          type:
          - string
          - 'null'
        max_messages:
          type:
          - integer
          - 'null'
          format: int64
        max_bytes:
          type:
          - integer
          - 'null'
          format: int64
        max_idle:
          type:
          - string
          - 'null'
        dry_run:
          type: boolean
        message_count:
          type: integer
          format: int64
          description: 'dry run: the messages that this rule alone would delete now'
        held_message_count:
          type: integer
          format: int64
          description: 'dry run: further messages that go when their legal hold is lifted'
        channel_count:
          type: integer
          format: int64
          description: 'dry run: the channels of these messages'
      required:
      - name
      - channel_type
      - channel_prefix
      - max_age
      - max_messages
      - max_bytes
      - max_idle
    Rules:
      type: object
      properties:
        rules:
          type: array
          items:
            $ref: '#/components/schemas/RetentionRule'
      required:
      - rules
    RuleRequest:
      type: object
      description: At least one limit, and either `all` or at least one of `channel_type` and `channel_prefix`.
      properties:
        channel_type:
          type: integer
          minimum: 0
          maximum: 255
        channel_prefix:
          type: string
          minLength: 1
        all:
          type: boolean
          description: the rule is for all channels
        max_age:
          type: string
          description: a duration like 90s, 12h or 30d, from the `timestamp` of a message
        max_messages:
          type: integer
          format: int64
          description: of each channel; at least 1. A channel may exceed it by 1/64
        max_bytes:
          type: integer
          format: int64
          description: of the payloads of each channel; at least 1. A channel may exceed it by 1/64
        max_idle:
          type: string
          description: >-
            A duration. This long after its last message, all messages of a channel are deleted. Its name stays.
        dry_run:
          type: boolean
          description: only count what the rule would delete now
    Hold:
      type: object
      description: In the filter, null means all.
      properties:
        name:
          type: string
        channel_type:
          type:
          - integer
          - 'null'
          format: int64
        channel_prefix:
          type:
          - string
          - 'null'
        channel_id:
          type:
          - string
          - 'null'
        reason:
          type: string
        operator:
          type:
          - string
          - 'null'
          description: the name of the token that has set it
        set_at:
          type: integer
          format: int64
        complete:
          type:
          - boolean
          - 'null'
          description: whether all slots have the hold. null if a slot cannot be read
        dry_run:
          type: boolean
        channel_count:
          type: integer
          format: int64
          description: 'for a dry run: the channels that a new hold would cover now, or that would lose messages without the hold'
        message_count:
          type: integer
          format: int64
          description: 'for a dry run: the messages that it would cover, or that would be deleted'
        bytes:
          type: integer
          format: int64
          description: 'for a dry run: the bytes of their payloads'
      required:
      - name
      - channel_type
      - channel_prefix
      - channel_id
      - reason
      - operator
      - set_at
    Holds:
      type: object
      properties:
        holds:
          type: array
          items:
            $ref: '#/components/schemas/Hold'
      required:
      - holds
    HoldRequest:
      type: object
      description: Either `all`, or at least one of `channel_type`, `channel_id` and `channel_prefix`. The last two exclude each other.
      properties:
        channel_type:
          type: integer
          minimum: 0
          maximum: 255
        channel_prefix:
          type: string
          minLength: 1
        channel_id:
          type: string
          minLength: 1
        all:
          type: boolean
          description: the hold is for all channels
        reason:
          type: string
          minLength: 1
          maxLength: 256
        dry_run:
          type: boolean
          description: only count what the hold would cover now
      required:
      - reason
    RetentionRequest:
      type: object
      description: 'At least one limit, or `override_rules: true`. Limits that are absent or null are removed.'
      properties:
        override_rules:
          type: boolean
          description: >-
            Only the channel's own limits apply, even if a rule has lower ones. Without a limit, the messages stay forever,
            except those with a `ttl`. A limited token gets 403 for this, and for any change of a channel that overrides
            rules. For such a channel, a request without this member gets 409.
        dry_run:
          type: boolean
          description: Counts the messages that these limits would delete now, and sets nothing.
        max_age:
          type:
          - string
          - 'null'
          description: a duration like 250ms, 90s, 12h or 30d
        max_messages:
          type:
          - integer
          - 'null'
          format: int64
          description: at least 1
        max_bytes:
          type:
          - integer
          - 'null'
          format: int64
          description: at least 1
  responses:
    # Without a name of its own, this reply would rename the type that ogen generates for getJobCertificate.
    ErasureCertificate:
      description: The certificate.
      headers:
        X-Request-Id:
          $ref: '#/components/headers/RequestId'
        Lethe-Node:
          $ref: '#/components/headers/Node'
      content:
        application/json:
          schema:
            $ref: '#/components/schemas/Certificate'
    Error:
      description: >-
        The request failed; `code` tells why. 503: the request was not applied; it can be repeated after
        `Retry-After`. 500 and 504: a write may or may not have been applied. A message can be sent again with the
        same `client_msg_no`. To repeat a delete, delete the `ranges` of this reply: the same request may select newer
        messages by now.
      headers:
        X-Request-Id:
          $ref: '#/components/headers/RequestId'
        Lethe-Node:
          $ref: '#/components/headers/Node'
        Lethe-Leader:
          $ref: '#/components/headers/Leader'
        Lethe-Slot-Count:
          $ref: '#/components/headers/SlotCount'
        Lethe-Cluster:
          $ref: '#/components/headers/Cluster'
        Lethe-Applied-Index:
          $ref: '#/components/headers/AppliedIndex'
        Retry-After:
          $ref: '#/components/headers/RetryAfter'
        Allow:
          $ref: '#/components/headers/Allow'
        WWW-Authenticate:
          $ref: '#/components/headers/Authenticate'
      content:
        application/problem+json:
          schema:
            $ref: '#/components/schemas/Problem'
    WukongError:
      description: An error in WuKongIM's format.
      headers:
        X-Request-Id:
          $ref: '#/components/headers/RequestId'
        Lethe-Node:
          $ref: '#/components/headers/Node'
        Lethe-Applied-Index:
          $ref: '#/components/headers/AppliedIndex'
        Retry-After:
          $ref: '#/components/headers/RetryAfter'
        Allow:
          $ref: '#/components/headers/Allow'
        WWW-Authenticate:
          $ref: '#/components/headers/Authenticate'
      content:
        application/json:
          schema:
            $ref: '#/components/schemas/WukongError'
    NotModified:
      description: The ETag in `If-None-Match` is current.
      headers:
        X-Request-Id:
          $ref: '#/components/headers/RequestId'
        Lethe-Node:
          $ref: '#/components/headers/Node'
        Lethe-Leader:
          $ref: '#/components/headers/Leader'
        Lethe-Slot-Count:
          $ref: '#/components/headers/SlotCount'
        Lethe-Cluster:
          $ref: '#/components/headers/Cluster'
        Lethe-Applied-Index:
          $ref: '#/components/headers/AppliedIndex'
        ETag:
          $ref: '#/components/headers/ETag'
  parameters:
    channel_type:
      name: channel_type
      in: path
      description: type of the channel
      schema:
        type: integer
        minimum: 0
        maximum: 255
      required: true
    channel_id:
      name: channel_id
      in: path
      description: >-
        id of the channel, percent-encoded. After decoding it has 1 to 255 bytes of UTF-8 without control characters.
        `/` is sent as `%2F`. `.` and `..` are not allowed, because clients remove them from paths.
      schema:
        type: string
        minLength: 1
        maxLength: 255
      required: true
    sender:
      name: from_uid
      in: path
      description: >-
        sender of messages, percent-encoded. After decoding it has 1 to 255 bytes of UTF-8 without control characters.
        `/` is sent as `%2F`.
      schema:
        type: string
        minLength: 1
        maxLength: 255
      required: true
    message_seq:
      name: message_seq
      in: path
      description: number of the message in its channel
      schema:
        type: integer
        format: int64
        minimum: 1
        maximum: 9223372036854775807
      required: true
    node_id:
      name: node_id
      in: path
      description: node id
      schema:
        type: integer
        minimum: 1
        maximum: 65535
      required: true
    slot_number:
      name: slot
      in: path
      description: slot number
      schema:
        type: integer
        minimum: 0
        maximum: 4095
      required: true
    delete_id:
      name: delete_id
      in: path
      description: id of the delete, `<slot>-<log_index>`
      schema:
        type: string
      required: true
    rule:
      name: rule
      in: path
      required: true
      description: The name of a rule. It has 1 to 64 letters, digits, `-`, `_` and `.`, and begins with a letter or a digit.
      schema:
        type: string
      example: support
    hold_name:
      name: hold
      in: path
      required: true
      description: The name of a legal hold. It has the same form as that of a rule.
      schema:
        type: string
      example: case-2291
    ttl:
      name: ttl
      in: query
      description: As in `NewMessage`. Only allowed if the body is not JSON.
      schema:
        type: string
      example: 24h
    consumer_name:
      name: name
      in: path
      description: 1 to 64 letters, digits, `-`, `_` and `.`. It begins with a letter or a digit.
      schema:
        type: string
      example: search
      required: true
    job_id:
      name: job_id
      in: path
      description: id of the job
      schema:
        type: string
      required: true
    if_match:
      name: If-Match
      in: header
      description: >-
        The ETag of the channel. If the channel has changed since, the request is refused (412). `*` only requires that
        the channel has a message now, so it keeps a late answer out of a deleted conversation (412 `channel_empty`).
        `*` passes again once a deleted channel has a new message, so give each conversation its own channel, or use the ETag.
        While a job that selects such messages runs, a send with this header gets 503 `busy`, so that it cannot outlive
        the conversation. A batch needs `atomic` for this header.
      schema:
        type: string
    lethe_export:
      name: Lethe-Export
      in: header
      description: >-
        Says that this request is the first of an export that reads page by page. The node writes a line to the audit
        log. The value has no meaning.
      schema:
        type: string
        minLength: 0
      example: begin
    if_none_match:
      name: If-None-Match
      in: header
      description: An ETag. If it is still current, the reply is 304, without a body.
      schema:
        type: string
        minLength: 0
    pretty:
      name: pretty
      in: query
      description: Indents the JSON reply, at most its first MiB.
      schema:
        type: boolean
    from_uid:
      name: from_uid
      in: query
      description: Sender. For a send, only allowed if the body is not JSON; for a read, only with `client_msg_no`.
      schema:
        type: string
        maxLength: 255
    client_msg_no:
      name: client_msg_no
      in: query
      description: >-
        Number that the client gave the message. For a send, only allowed if the body is not JSON. A read without
        `from_uid` searches about 10,000 messages, the newest first; `next_cursor` continues with older ones. With
        `from_uid`, it finds only messages that arrived within `dedup.window`, or a little earlier.
      schema:
        type: string
        minLength: 1
        maxLength: 128
    own_id:
      name: client_msg_no
      in: query
      required: true
      description: The id that the message was sent with.
      schema:
        type: string
        minLength: 1
        maxLength: 128
    own_id_from_uid:
      name: from_uid
      in: query
      description: Only a message of this sender.
      schema:
        type: string
        minLength: 1
        maxLength: 255
    sent_before:
      name: sent_before
      in: query
      description: Only a message from before this time. The search begins there.
      schema:
        type: string
    max_scanned:
      name: max_scanned
      in: query
      description: The search fails after about this many messages.
      schema:
        type: integer
        minimum: 1
        maximum: 1000000
        default: 1000000
    expected_last_seq:
      name: expected_last_seq
      in: query
      description: Sends only if this is the channel's last seq. Only allowed if the body is not JSON.
      schema:
        type: integer
        format: int64
        minimum: 0
        maximum: 9223372036854775807
    timestamp:
      name: timestamp
      in: query
      description: The original time of the message, as in `NewMessage`. Only allowed if the body is not JSON.
      schema:
        type: integer
        format: int64
        minimum: 100000000000
    start_seq:
      name: start_seq
      in: query
      description: First seq of the range, inclusive.
      schema:
        type: integer
        format: int64
        minimum: 1
        maximum: 9223372036854775807
    end_seq:
      name: end_seq
      in: query
      description: Last seq of the range, inclusive.
      schema:
        type: integer
        format: int64
        minimum: 1
        maximum: 9223372036854775807
    after_seq:
      name: after_seq
      in: query
      description: >-
        Starts the range after this seq. Not with `start_seq`. Deletes of older messages are not reported: use
        `channels:sync` to keep a copy.
      schema:
        type: integer
        format: int64
        minimum: 0
        maximum: 9223372036854775807
    before_seq:
      name: before_seq
      in: query
      description: Ends the range before this seq. Not with `end_seq`.
      schema:
        type: integer
        format: int64
        minimum: 1
        maximum: 9223372036854775807
    limit:
      name: limit
      in: query
      description: >-
        Maximum number of items per page. The default is 50 for messages and 100 for other lists. A page also
        ends at about 1 MiB; `more` and `next_cursor` lead to the rest.
      schema:
        type: integer
        minimum: 1
        maximum: 10000
    order:
      name: order
      in: query
      description: >-
        Order of the messages, by default ascending. Without a lower bound, the first page has the newest messages
        of the range and `next_cursor` leads to older ones, but each page is in ascending order. `order=asc` without any
        bound starts with the oldest messages.
      schema:
        type: string
        enum:
        - asc
        - desc
    cursor:
      name: cursor
      in: query
      description: >-
        `next_cursor` of the previous page. For messages it includes the range and the order. With `seqs`,
        `client_msg_no`, or the filters of other lists, repeat these parameters.
      schema:
        type: string
    seqs:
      name: seqs
      in: query
      description: Up to 1000 seqs separated by commas, instead of a range.
      schema:
        type: string
      example: 3,7,9
    since:
      name: since
      in: query
      description: Only items from this time on, such as -1h.
      schema:
        type: string
      example: -1h
    until:
      name: until
      in: query
      description: Only items up to this time, inclusive, in the same formats as `since`. A date includes its whole day.
      schema:
        type: string
    consistency:
      name: consistency
      in: query
      description: >-
        How fresh the read must be. The default is linearizable. A local read can be up to 5 seconds behind, and has
        every delete from before its node started. If the node cannot ensure that, it returns 503 `too_stale`.
      schema:
        type: string
        enum:
        - linearizable
        - local
    max_staleness:
      name: max_staleness
      in: query
      description: >-
        With `consistency=local`: maximum age of the data, if 5 seconds are too much. Returns 503 at once if this
        node's data may be older, or if the age is unknown.
      schema:
        type: string
      example: 2s
    min_index:
      name: min_index
      in: query
      description: Waits until this node has applied the log index. Returns 503 if that takes too long.
      schema:
        type: integer
        format: int64
        minimum: 0
        maximum: 9223372036854775807
    delete_start_seq:
      name: start_seq
      in: query
      description: First seq to delete, inclusive.
      schema:
        type: integer
        format: int64
        minimum: 1
        maximum: 9223372036854775807
      required: true
    delete_end_seq:
      name: end_seq
      in: query
      description: Last seq to delete, inclusive.
      schema:
        type: integer
        format: int64
        minimum: 1
        maximum: 9223372036854775807
      required: true
    operator:
      name: operator
      in: query
      description: 'Who deletes. In a list: only deletes by this operator.'
      schema:
        type: string
        maxLength: 256
    reason:
      name: reason
      in: query
      description: 'Reason of the delete. In a list: only deletes with this reason.'
      schema:
        type: string
        maxLength: 256
    include_automatic:
      name: include_automatic
      in: query
      description: >-
        Also lists expiries and edits. Without it, a list has only the deletes that a client asked for. The default is
        true if `operator` or `reason` is given, and otherwise false.
      schema:
        type: boolean
    dry_run:
      name: dry_run
      in: query
      description: Says what the request would do, and changes nothing. The reply of a delete then has no `delete_id`.
      schema:
        type: boolean
    batch_dry_run:
      name: dry_run
      in: query
      description: >-
        Stores nothing, and reads nothing that is stored. It checks the token, the form of the messages, and, without
        `message_seq` or `import_position`, that their timestamps are in order and not in the future.
        A valid message gets `status` 200 and `message_seq` 0.
      schema:
        type: boolean
    erase:
      name: erase
      in: query
      description: >-
        Every node removes the messages from its data files now, and not only within `erasure.deadline`. This takes
        seconds, and the reply comes first: it has `"purged_everywhere": false`. To wait for the purge,
        use `wait_for=purged` of `GET /v1/deletes/{id}`. For everything that a user wrote, request the certificate of the job
        until you get it. It also works for messages that were deleted before: `keep` and the times then also select the
        deleted seqs up to the next messages that stay.
        Backups that began before the delete can have the messages.
      schema:
        type: boolean
    atomic:
      name: atomic
      in: query
      description: >-
        Stores all messages or none. New messages get consecutive seqs; a message that was stored before keeps its seq.
      schema:
        type: boolean
    only_slot:
      name: slot
      in: query
      description: Only this slot.
      schema:
        type: integer
        minimum: 0
        maximum: 4095
    since_index:
      name: since_index
      in: query
      description: Only records after this log index. In the list of all channels, this needs `slot`.
      schema:
        type: integer
        format: int64
        minimum: 0
        maximum: 9223372036854775807
    only_channel_type:
      name: channel_type
      in: query
      description: Only channels of this type.
      schema:
        type: integer
        minimum: 0
        maximum: 255
    only_channel_id:
      name: channel_id
      in: query
      description: Only this channel. Needs `channel_type`.
      schema:
        type: string
    only_channel_prefix:
      name: channel_prefix
      in: query
      description: Only channels whose ids begin so. A token for a prefix must give `channel_type`, and this or `channel_id`.
      schema:
        type: string
    certificate_wait:
      name: wait
      in: query
      description: How long to wait until all nodes have purged the messages; at most 45s. After that, the reply is 409.
      schema:
        type: string
      example: 30s
    wait_for:
      name: wait_for
      in: query
      description: >-
        Waits until all replicas have applied the delete, or purged its messages from their files. They purge them
        within `erasure.deadline`, or at once if the delete has `erase`. With `confirmed`, waits until all consumers
        concerned have confirmed it.
      schema:
        type: string
        enum:
        - applied
        - purged
        - confirmed
    wait:
      name: wait
      in: query
      description: How long to wait for the state in `wait_for`. The default is 30s, the maximum 45s.
      schema:
        type: string
      example: 30s
    verbose:
      name: verbose
      in: query
      description: Lists all checks.
      schema:
        type: boolean
    exclude:
      name: exclude
      in: query
      description: 'Checks to ignore, separated by commas: store, cluster, leaders, replicas, degraded, stopping.'
      schema:
        type: string
    maintenance:
      name: maintenance
      in: query
      description: >-
        Returns 409 if this node could not start again with its present configuration, tokens and certificates, and 412 if
        stopping it would cost a slot its majority. Ignores the check replicas. The reply can take a second.
      schema:
        type: boolean
  headers:
    RequestId:
      description: >-
        The id sent in the request, if it has 1 to 64 characters of A-Za-z0-9._-, otherwise a generated one.
      required: true
      schema:
        type: string
    Node:
      description: The node that sent the reply.
      required: true
      schema:
        type: integer
        format: int64
    Leader:
      description: >-
        The node that leads the slot of the channel in the path, as far as the replying node knows. It is a hint: a
        request that is sent to this node need not be forwarded. Absent if no leader is known, or if the request was
        refused before it reached the slot.
      schema:
        type: integer
        format: int64
    SlotCount:
      description: >-
        The number of slots; sent with `Lethe-Leader`. The slot of a channel is the CRC-32 of its id in UTF-8, modulo
        this number.
      schema:
        type: integer
        minimum: 1
        maximum: 4096
    Cluster:
      description: >-
        The `cluster_id` of the replying node; sent with `Lethe-Leader`, and with the error `not_leader`. Any request may
        have this header too. A node of another cluster then refuses it with that error.
      schema:
        type: string
    AppliedIndex:
      description: >-
        The log index of the slot that this reply shows, or that contains the write. A read at any node with this
        value as `min_index` shows at least the same.
      schema:
        type: integer
        format: int64
    Location:
      description: The path of what was created, or the address to ask instead.
      required: true
      schema:
        type: string
    JobLocation:
      description: The path of the job, if one is running now.
      schema:
        type: string
    ETag:
      description: The version of the data, for `If-None-Match`. That of a channel can also be used in `If-Match`.
      schema:
        type: string
    MessageId:
      description: '`message_id`, if the reply is the payload alone'
      schema:
        type: string
    MessageVersion:
      description: '`version`, if the reply is the payload alone'
      schema:
        type: integer
        format: int64
    Timestamp:
      description: '`timestamp`, if the reply is the payload alone'
      schema:
        type: integer
        format: int64
    NextCursor:
      description: '`next_cursor`, if the reply is not JSON and there are more items'
      schema:
        type: string
    RetryAfter:
      description: 'With status 503: seconds to wait before a retry.'
      schema:
        type: integer
        format: int64
    Allow:
      description: 'With status 405: the methods that the path supports.'
      schema:
        type: string
    Authenticate:
      description: 'With status 401: how to authenticate.'
      schema:
        type: string
