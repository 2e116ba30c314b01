-- SPDX-License-Identifier: Apache-2.0
-- Each connection of peer-bench prepares these. A request is one statement, one transaction and one round trip.
-- A repeated message fails at the unique index, and is left to the client: ON CONFLICT would slow down every insert.
PREPARE send (text, text, text, text) AS
WITH head AS (
    INSERT INTO rooms VALUES ($1, 1) ON CONFLICT (room) DO UPDATE SET last_seq = rooms.last_seq + 1 RETURNING last_seq
)
INSERT INTO messages (room, seq, from_uid, client_msg_no, payload) SELECT $1, last_seq, $2, $3, $4 FROM head
RETURNING seq;

-- Rooms are locked in the order of their names, so that batches do not deadlock.
PREPARE batch (text[], text[], text[], text[]) AS
WITH batch AS (
    SELECT * FROM unnest($1, $2, $3, $4) WITH ORDINALITY AS given (room, from_uid, client_msg_no, payload, place)
), heads AS (
    INSERT INTO rooms SELECT room, count(*) FROM batch GROUP BY room ORDER BY room
    ON CONFLICT (room) DO UPDATE SET last_seq = rooms.last_seq + excluded.last_seq RETURNING room, last_seq
)
INSERT INTO messages (room, seq, from_uid, client_msg_no, payload)
SELECT room, last_seq + 1 - row_number() OVER (PARTITION BY room ORDER BY place DESC), from_uid, client_msg_no, payload
FROM batch JOIN heads USING (room)
RETURNING seq;

PREPARE recent (text) AS SELECT * FROM messages WHERE room = $1 ORDER BY seq DESC LIMIT 50;

PREPARE page (text, bigint) AS SELECT * FROM messages WHERE room = $1 AND seq >= $2 ORDER BY seq LIMIT 50;

PREPARE remove (text, bigint) AS
WITH gone AS (DELETE FROM messages WHERE room = $1 AND seq = $2 RETURNING room, seq)
INSERT INTO deletes (room, start_seq, end_seq) SELECT room, seq, seq FROM gone
RETURNING id;

-- A range has one record, however many messages it had.
PREPARE remove_range (text, bigint, bigint) AS
WITH gone AS (DELETE FROM messages WHERE room = $1 AND seq BETWEEN $2 AND $3)
INSERT INTO deletes (room, start_seq, end_seq) VALUES ($1, $2, $3)
RETURNING id;
