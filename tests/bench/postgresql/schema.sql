-- SPDX-License-Identifier: Apache-2.0
-- What a chat needs to get from PostgreSQL what it gets from Lethe: consecutive numbers in each room, no message
-- stored twice after a retry, and a way to find everything that a user wrote.
CREATE TABLE rooms (
    room text PRIMARY KEY,
    last_seq bigint NOT NULL
) WITH (fillfactor = 70); -- leaves space for new versions of a row, so that an update need not change the index

CREATE TABLE messages (
    seq bigint NOT NULL,
    created_at timestamptz NOT NULL DEFAULT now(),
    room text NOT NULL,
    from_uid text NOT NULL,
    client_msg_no text NOT NULL,
    payload text NOT NULL,
    PRIMARY KEY (room, seq),
    UNIQUE (room, from_uid, client_msg_no)
);
CREATE INDEX ON messages (from_uid);

-- Lethe keeps a record of each delete, and finds it by its number and by the message.
CREATE TABLE deletes (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    start_seq bigint NOT NULL,
    end_seq bigint NOT NULL,
    deleted_at timestamptz NOT NULL DEFAULT now(),
    room text NOT NULL,
    operator text NOT NULL DEFAULT session_user
);
CREATE INDEX ON deletes (room, start_seq);
