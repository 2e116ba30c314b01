#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Moves the rooms of a running chat from PostgreSQL to Lethe, a few at a time; see docs/guides/move.md.
# If it is interrupted, run it again. It needs psql, jq and lethectl, which find their servers through the environment.
set -eu

rooms_at_once=${1:-20}

sql() {
    psql --no-psqlrc --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 --set FETCH_COUNT=1000 "$@"
}

# Prints the channels that Lethe already has for rooms which have not begun to move, for example from a trial. The
# import would take their seqs for its own: it would keep their texts, and drop each message whose seq was deleted.
used_channels() {
    channels=$(lethectl channel list --channel-type 2 --channel-prefix room- -o ndjson) || return
    {
        echo "CREATE TEMPORARY TABLE used (id bigint); COPY used FROM STDIN;"
        printf '%s\n' "$channels" |
            jq -r 'select(.last_seq > 0) | .channel_id | capture("^room-(?<id>[0-9]{1,18})$").id'
        printf '%s\n' '\.' "SELECT 'room-' || id FROM used JOIN rooms USING (id) WHERE store = 'postgres';"
    } | sql
}

# Step 1: stop the writes to some rooms, and print their ids. Rooms that an earlier run has left come first. The UPDATE
# waits for the writes in progress, because they hold a lock on their room.
freeze() {
    sql --set count="$rooms_at_once" <<'END'
UPDATE rooms SET store = 'moving'
WHERE store = 'postgres' AND NOT EXISTS (SELECT FROM rooms WHERE store = 'moving')
  AND id IN (SELECT id FROM rooms WHERE store = 'postgres' ORDER BY id LIMIT :count);
SELECT string_agg(id::text, ',') FROM rooms WHERE store = 'moving';
END
}

# Step 2: import their messages, and print how many of them Lethe has settled. With its seq, a message that an earlier
# run has imported is compared, and not stored again. That of a blocked sender counts as deleted.
copy() {
    sql --set rooms="$1" <<'END' | lethectl import --quiet -o json | jq '.stored + .duplicates + .blocked + .deleted'
SELECT json_strip_nulls(json_build_object(
    'channel_type', 2,
    'channel_id', 'room-' || room,
    'message_seq', row_number() OVER (PARTITION BY room ORDER BY sent_at, id),
    'from_uid', sender,
    'timestamp', floor(extract(epoch FROM sent_at) * 1000)::bigint,
    'version', CASE WHEN edited_at IS NOT NULL THEN 2 END,
    'edited_at', CASE WHEN edited_at IS NOT NULL THEN floor(extract(epoch FROM greatest(edited_at, sent_at)) * 1000)::bigint END,
    'payload', body))
FROM messages WHERE room IN (:rooms) ORDER BY room, sent_at, id;
END
}

# Step 3: if Lethe has all their messages, switch the rooms to it, and delete the messages here. One statement does it
# all, so no message is ever in use in both stores. Prints the number of rooms.
switch() {
    sql --set rooms="$1" --set copied="$2" <<'END'
WITH switched AS (
    UPDATE rooms SET store = 'lethe'
    WHERE id IN (:rooms) AND store = 'moving' AND :copied = (SELECT count(*) FROM messages WHERE room IN (:rooms))
    RETURNING id
), deleted AS (
    DELETE FROM messages WHERE room IN (SELECT id FROM switched) RETURNING id, room, sent_at
), mapped AS (
    INSERT INTO old_ids SELECT id, room, row_number() OVER (PARTITION BY room ORDER BY sent_at, id) FROM deleted
)
SELECT count(*) FROM switched;
END
}

used=$(used_channels)
if [ -n "$used" ]; then
    printf 'move-rooms: these channels have been used, so no room can move into them:\n%s\n' "$used" >&2
    exit 1
fi

failures=0
while :; do
    rooms=$(freeze)
    [ -n "$rooms" ] || break

    copied=$(copy "$rooms")
    switched=$(switch "$rooms" "${copied:-0}")
    if [ "$switched" -gt 0 ]; then
        echo "moved $copied messages of the rooms $rooms"
        failures=0
    elif [ $((failures += 1)) -lt 3 ]; then
        sleep 1 # the clock of PostgreSQL may be ahead, and Lethe refuses a message from the future
    else
        echo "move-rooms: the rooms $rooms take no writes: correct the errors above, and run this again" >&2
        exit 1
    fi
done
echo "all rooms are in Lethe"
