# SPDX-License-Identifier: Apache-2.0
"""Invalid input of all kinds gets the right 4xx status and an error that names the problem, and changes nothing."""
import gzip
import http.client

from tests.lib import Daemon, Failure, check, equal, wait_job

from .contract import Contract, concrete
from .lib import Client, all_channels, raw

CHANNEL = "/v1/channels/2/bad-input"
MESSAGES = CHANNEL + "/messages"
LONG_AGO = "Sat, 01 Jan 2000 00:00:00 GMT"
DELETES = CHANNEL + "/deletes"
RAW = {"Content-Type": "application/octet-stream"}
BIG = "9223372036854775808"  # 2^63

# method, target, body, headers, status, code, part of the detail
CASES = [
    # empty values, as from a variable that was not set
    ("GET", "/v1/jobs//certificate", None, None, 400, "bad_parameter", "'job_id' in the path is empty"),
    ("GET", "/v1/jobs/%00/certificate", None, None, 400, "bad_parameter", "control"),
    ("DELETE", MESSAGES + "/1?erase=", None, None, 400, "bad_parameter", "'erase' is empty"),
    ("GET", "/v1/channels?channel_prefix=", None, None, 400, "bad_parameter", "'channel_prefix' is empty"),
    ("GET", "/v1/changes?channel_prefix", None, None, 400, "bad_parameter", "'channel_prefix' is empty"),
    ("GET", "/v1/deletes?operator=", None, None, 400, "bad_parameter", "'operator' is empty"),
    ("GET", MESSAGES + "?client_msg_no=a&from_uid=", None, None, 400, "bad_parameter", "'from_uid' is empty"),
    # channel names
    ("GET", "/v1/channels/256/a/messages", None, None, 400, "bad_channel", "channel_type"),
    ("GET", "/v1/channels/-1/a/messages", None, None, 400, "bad_channel", "channel_type"),
    ("GET", "/v1/channels/02/a/messages", None, None, 400, "bad_channel", "channel_type"),
    ("GET", "/v1/channels/x/a/messages", None, None, 400, "bad_channel", "channel_type"),
    ("GET", "/v1/channels//a/messages", None, None, 400, "bad_parameter", "'channel_type' in the path is empty"),
    ("GET", "/v1/channels/1//messages", None, None, 400, "bad_parameter", "'channel_id' in the path is empty"),
    ("DELETE", "/v1/channels/2/bad-input%00x/messages/1", None, None, 400, "bad_channel", "control"),
    ("DELETE", "/v1/channels/2/bad-input%0A/messages/1", None, None, 400, "bad_channel", "control"),
    ("GET", "/v1/channels/1/%C2%85/messages", None, None, 400, "bad_channel", "control"),
    ("GET", "/v1/channels/1/%7f/messages", None, None, 400, "bad_channel", "control"),
    ("GET", "/v1/channels/1/./messages", None, None, 400, "bad_channel", "'.'"),
    ("DELETE", "/v1/channels/1/%2E%2E/messages", None, None, 400, "bad_channel", "'.'"),
    ("GET", "/v1/channels/1/%ff/messages", None, None, 400, "bad_channel", "UTF-8"),
    ("GET", "/v1/channels/1/%c0%af/messages", None, None, 400, "bad_channel", "UTF-8"),
    ("GET", "/v1/channels/1/%ed%a0%80/messages", None, None, 400, "bad_channel", "UTF-8"),
    ("GET", "/v1/channels/1/" + "x" * 256 + "/messages", None, None, 400, "bad_channel", "255"),
    ("GET", "/v1/channels/1/%zz/messages", None, None, 400, "bad_request", "escape"),
    ("GET", "/v1/channels/1/a%4/messages", None, None, 400, "bad_request", "escape"),
    ("POST", "/v1/channels/1/%00/messages", '{"payload":""}', None, 400, "bad_channel", "control"),
    # guessed routes
    ("GET", "/v1/channels/a/messages", None, None, 400, "bad_channel", "/v1/channels/{channel_type}/{channel_id}"),
    (
        "POST",
        "/v1/channels/a/messages",
        None,
        None,
        405,
        "method_not_allowed",
        "/v1/channels/{channel_type}/{channel_id}",
    ),
    ("DELETE", "/v1/users/ann", None, None, 404, "no_route", "/v1/messages:delete"),
    ("GET", "/v1/users/ann/messages", None, None, 404, "no_route", "messages:export"),
    ("PUT", "/v1/blocks/ann", None, None, 405, "method_not_allowed", "blocks a user"),
    ("DELETE", "/v1/blocks/acme/ann", None, None, 404, "no_route", "%2F"),
    ("GET", "/v1/channels/2/acme/ann/messages", None, None, 404, "no_route", "%2F"),
    ("GET", "/v1/channels/2/a/b/c/d/e/f/messages", None, None, 404, "no_route", "%2F"),
    # invalid JSON
    ("POST", MESSAGES, "", None, 400, "bad_json", "empty"),
    ("POST", MESSAGES, "{", None, 400, "bad_json", "line 1"),
    ("POST", MESSAGES, '{"payload":""', None, 400, "bad_json", ""),
    ("POST", MESSAGES, '{"payload":"",}', None, 400, "bad_json", "key"),
    ("POST", MESSAGES, "{'payload':''}", None, 400, "bad_json", "key"),
    ("POST", MESSAGES, '{"payload":""} x', None, 400, "bad_json", "after the value"),
    ("POST", MESSAGES, '{"payload":"","payload":""}', None, 400, "bad_json", "duplicate"),
    ("POST", MESSAGES, '{"payload":"","\\u0070ayload":""}', None, 400, "bad_json", "duplicate"),
    ("POST", MESSAGES, '{"payload":{"a":1,"a":2},"payload_encoding":"json"}', None, 400, "bad_json", "duplicate"),
    ("POST", MESSAGES, b'{"payload":"\xff"}', None, 400, "bad_json", "UTF-8"),
    ("POST", MESSAGES, '{"payload":"\\ud800","payload_encoding":"utf8"}', None, 400, "bad_json", "\\u"),
    ("POST", MESSAGES, '{"payload":"\n"}', None, 400, "bad_json", "control"),
    ("POST", MESSAGES, '{"payload":NaN,"payload_encoding":"json"}', None, 400, "bad_json", ""),
    ("POST", MESSAGES, '{"payload":01,"payload_encoding":"json"}', None, 400, "bad_json", "zero"),
    ("POST", MESSAGES, '\ufeff{"payload":""}', None, 400, "bad_json", ""),
    (
        "POST",
        MESSAGES,
        '{"payload":' + "[" * 100 + "]" * 100 + ',"payload_encoding":"json"}',
        None,
        413,
        "too_large",
        "64 levels",
    ),
    ("POST", MESSAGES, "[" * 100000, None, 413, "too_large", "64 levels"),
    # valid JSON with the wrong contents
    ("POST", MESSAGES, "[]", None, 400, "bad_parameter", "object"),
    ("POST", MESSAGES, '"text"', None, 400, "bad_parameter", "object"),
    ("POST", MESSAGES, "null", None, 400, "bad_parameter", "object"),
    ("POST", MESSAGES, "{}", None, 400, "bad_parameter", "'payload'"),
    ("POST", MESSAGES, '{"payload":1}', None, 400, "bad_parameter", "set 'payload_encoding'"),
    ("POST", MESSAGES, '{"payload":null}', None, 400, "bad_parameter", "set 'payload_encoding'"),
    ("POST", MESSAGES, '{"payload":["a"],"payload_encoding":"base64"}', None, 400, "bad_parameter", "must be a string"),
    ("POST", MESSAGES, '{"payload":true}', None, 400, "bad_parameter", "set 'payload_encoding'"),
    ("POST", MESSAGES, '{"payload":{},"payload_encoding":"utf8"}', None, 400, "bad_parameter", "must be a string"),
    ("POST", MESSAGES, '{"payload":"a","payload_encoding":"base64"}', None, 400, "bad_parameter", "base64"),
    ("POST", MESSAGES, '{"payload":"aGk","payload_encoding":"base64"}', None, 400, "bad_parameter", "base64"),
    ("POST", MESSAGES, '{"payload":"aGl=","payload_encoding":"base64"}', None, 400, "bad_parameter", "base64"),
    ("POST", MESSAGES, '{"payload":"aG k=","payload_encoding":"base64"}', None, 400, "bad_parameter", "base64"),
    ("POST", MESSAGES, '{"payload":"_-==","payload_encoding":"base64"}', None, 400, "bad_parameter", "base64"),
    ("POST", MESSAGES, '{"payload":"","payload_encoding":"hex"}', None, 400, "bad_parameter", "payload_encoding"),
    ("POST", MESSAGES, '{"payload":"","payload_encoding":1}', None, 400, "bad_parameter", "payload_encoding"),
    ("POST", MESSAGES, '{"payload":1,"payload_encoding":"utf8"}', None, 400, "bad_parameter", "'payload'"),
    ("POST", MESSAGES, '{"payload":"","from_uid":1}', None, 400, "bad_parameter", "from_uid"),
    ("POST", MESSAGES, '{"payload":"","from_uid":"' + "x" * 256 + '"}', None, 400, "bad_parameter", "255"),
    ("POST", MESSAGES, '{"payload":"","from_uid":"a\\u0000"}', None, 400, "bad_parameter", "control"),
    ("POST", MESSAGES, '{"payload":"","client_msg_no":""}', None, 400, "bad_parameter", "client_msg_no"),
    ("POST", MESSAGES, '{"payload":"","client_msg_no":{}}', None, 400, "bad_parameter", "client_msg_no"),
    ("POST", MESSAGES, '{"payload":"","client_msg_no":"' + "x" * 129 + '"}', None, 400, "bad_parameter", "128"),
    ("POST", MESSAGES, '{"payload":"","expected_last_seq":-1}', None, 400, "bad_parameter", "expected_last_seq"),
    ("POST", MESSAGES, '{"payload":"","expected_last_seq":"1"}', None, 400, "bad_parameter", "expected_last_seq"),
    ("POST", MESSAGES, '{"payload":"","expected_last_seq":1.0}', None, 400, "bad_parameter", "expected_last_seq"),
    ("POST", MESSAGES, '{"payload":"","expected_last_seq":%s}' % BIG, None, 400, "bad_parameter", "expected_last_seq"),
    ("POST", MESSAGES, '{"payload":"","expected_last_seq":true}', None, 400, "bad_parameter", "expected_last_seq"),
    ("POST", MESSAGES + "?from_uid=x", '{"payload":""}', None, 400, "bad_parameter", "only allowed in the query"),
    ("POST", MESSAGES + "?ttl=1h", '{"payload":""}', None, 400, "bad_parameter", "'ttl' is only allowed in the query"),
    ("POST", MESSAGES + "?colour=red", '{"payload":""}', None, 400, "bad_parameter", "'colour'"),
    ("POST", MESSAGES + "?client_msg_no=", "x", RAW, 400, "bad_parameter", "client_msg_no"),
    ("POST", MESSAGES + "?client_msg_no=" + "x" * 129, "x", RAW, 400, "bad_parameter", "128"),
    ("POST", MESSAGES + "?expected_last_seq=x", "x", RAW, 400, "bad_parameter", "expected_last_seq"),
    ("POST", MESSAGES + "?from_uid=a&from_uid=b", "x", RAW, 400, "bad_parameter", "repeated"),
    # body types
    (
        "POST",
        MESSAGES,
        "payload=aGk%3D",
        {"Content-Type": "application/x-www-form-urlencoded"},
        415,
        "unsupported_media_type",
        "x-www-form-urlencoded",
    ),
    ("POST", MESSAGES, "<a/>", {"Content-Type": "application/xml"}, 415, "unsupported_media_type", "xml"),
    (
        "POST",
        MESSAGES,
        "x",
        {"Content-Type": "multipart/form-data; boundary=x"},
        415,
        "unsupported_media_type",
        "multipart",
    ),
    (
        "POST",
        MESSAGES,
        '{"payload":""}',
        {"Content-Type": "application/json; charset=latin1"},
        415,
        "unsupported_media_type",
        "UTF-8",
    ),
    (
        "POST",
        MESSAGES,
        '{"payload":""}',
        {"Content-Type": "application/x-ndjson"},
        415,
        "unsupported_media_type",
        "ndjson",
    ),
    ("POST", MESSAGES + ":batch", "x", RAW, 415, "unsupported_media_type", "application/octet-stream"),
    ("POST", DELETES, "x", RAW, 415, "unsupported_media_type", "application/octet-stream"),
    (
        "DELETE",
        MESSAGES + "?start_seq=1&end_seq=2",
        '{"start_seq":1}',
        None,
        415,
        "unsupported_media_type",
        "not accept a body",
    ),
    ("DELETE", MESSAGES + "/1", "{}", None, 415, "unsupported_media_type", "not accept a body"),
    ("GET", MESSAGES, "{}", None, 415, "unsupported_media_type", "not accept a body"),
    (
        "POST",
        MESSAGES,
        gzip.compress(b"hi"),
        {**RAW, "Content-Encoding": "gzip"},
        415,
        "unsupported_media_type",
        "'Content-Encoding' is 'gzip'",
    ),
    (
        "POST",
        MESSAGES,
        '{"payload":""}',
        {"Content-Type": "application/json", "Content-Encoding": "br"},
        415,
        "unsupported_media_type",
        "'Content-Encoding' is 'br'",
    ),
    (
        "POST",
        MESSAGES + ":batch",
        '{"messages":[]}',
        {"Content-Type": "application/json", "Content-Encoding": "identity, gzip"},
        415,
        "unsupported_media_type",
        "'identity, gzip'",
    ),
    (
        "POST",
        DELETES,
        '{"start_seq":1,"end_seq":1}',
        {"Content-Type": "application/json", "Content-Encoding": "x"},
        415,
        "unsupported_media_type",
        "'x'",
    ),
    # targets
    ("DELETE", CHANNEL + "#x", None, None, 400, "bad_request", "'%23'"),
    ("GET", MESSAGES + "?limit=1#x", None, None, 400, "bad_request", "'%23'"),
    ("GET", "http:///livez", None, None, 400, "bad_request", "'/'"),
    ("GET", "ftp://x/livez", None, None, 400, "bad_request", "'/'"),
    # sizes
    ("POST", MESSAGES, "x" * (1024 * 1024 + 1), RAW, 413, "too_large", "'http.max_message_bytes' is 1048576"),
    (
        "POST",
        MESSAGES,
        '{"payload":"' + "x" * (1024 * 1024 + 1) + '"}',
        None,
        413,
        "too_large",
        "'http.max_message_bytes' is 1048576",
    ),
    (
        "POST",
        MESSAGES,
        '{"payload":"' + "A" * 1398104 + '","payload_encoding":"base64"}',
        None,
        413,
        "too_large",
        "'http.max_message_bytes' is 1048576",
    ),
    ("POST", MESSAGES, "x" * (8 * 1024 * 1024 + 1), RAW, 413, "too_large", "'http.max_body_bytes' is 8388608"),
    ("GET", MESSAGES + "?cursor=" + "x" * 20000, None, None, 431, "headers_too_large", "16384"),
    # reads
    ("GET", MESSAGES + "?start_seq=0", None, None, 400, "bad_parameter", "start_seq"),
    ("GET", MESSAGES + "?start_seq=-1", None, None, 400, "bad_parameter", "start_seq"),
    ("GET", MESSAGES + "?start_seq=" + BIG, None, None, 400, "bad_parameter", "start_seq"),
    ("GET", MESSAGES + "?end_seq=0", None, None, 400, "bad_parameter", "end_seq"),
    ("GET", MESSAGES + "?before_seq=0", None, None, 400, "bad_parameter", "before_seq"),
    ("GET", MESSAGES + "?after_seq=x", None, None, 400, "bad_parameter", "after_seq"),
    ("GET", MESSAGES + "?start_seq=5&end_seq=4", None, None, 422, "bad_range", "5"),
    ("GET", MESSAGES + "?after_seq=5&before_seq=4", None, None, 422, "bad_range", ""),
    ("GET", MESSAGES + "?start_seq=1&after_seq=1", None, None, 400, "bad_parameter", "cannot be combined"),
    ("GET", MESSAGES + "?end_seq=1&before_seq=1", None, None, 400, "bad_parameter", "cannot be combined"),
    ("GET", MESSAGES + "?limit=0", None, None, 400, "bad_parameter", "limit"),
    ("GET", MESSAGES + "?limit=10001", None, None, 400, "bad_parameter", "10000"),
    ("GET", MESSAGES + "?limit=5&limit=5", None, None, 400, "bad_parameter", "repeated"),
    ("GET", MESSAGES + "?limit=5&Limit=5", None, None, 400, "bad_parameter", "'Limit'"),
    ("GET", MESSAGES + "?limit=%ff", None, None, 400, "bad_parameter", "UTF-8"),
    ("GET", MESSAGES + "?limit=%5", None, None, 400, "bad_parameter", "escape"),
    ("GET", MESSAGES + "?order=up", None, None, 400, "bad_parameter", "order"),
    ("GET", MESSAGES + "?seqs=", None, None, 400, "bad_parameter", "seqs"),
    ("GET", MESSAGES + "?seqs=1,,2", None, None, 400, "bad_parameter", "seqs"),
    ("GET", MESSAGES + "?seqs=0", None, None, 400, "bad_parameter", "seqs"),
    ("GET", MESSAGES + "?seqs=1&start_seq=1", None, None, 400, "bad_parameter", "cannot be combined"),
    ("GET", MESSAGES + "?seqs=" + ",".join(["1"] * 1001), None, None, 413, "too_large", "1000"),
    ("GET", MESSAGES + "?client_msg_no=x&limit=1", None, None, 400, "bad_parameter", "cannot be combined"),
    ("GET", MESSAGES + "?from_uid=x", None, None, 400, "bad_parameter", "client_msg_no"),
    ("GET", MESSAGES + "?consistency=eventual", None, None, 400, "bad_parameter", "consistency"),
    # deletes
    ("DELETE", MESSAGES, None, None, 400, "bad_parameter", "start_seq"),
    ("DELETE", MESSAGES + "?start_seq=1", None, None, 400, "bad_parameter", "end_seq"),
    ("DELETE", MESSAGES + "?end_seq=1", None, None, 400, "bad_parameter", "start_seq"),
    ("DELETE", MESSAGES + "?start_seq=0&end_seq=1", None, None, 400, "bad_parameter", "start_seq"),
    ("DELETE", MESSAGES + "?start_seq=-1&end_seq=1", None, None, 400, "bad_parameter", "start_seq"),
    ("DELETE", MESSAGES + "?start_seq=1&end_seq=" + BIG, None, None, 400, "bad_parameter", "end_seq"),
    ("DELETE", MESSAGES + "?start_seq=1&end_seq=1e1", None, None, 400, "bad_parameter", "end_seq"),
    ("DELETE", MESSAGES + "?start_seq=3&end_seq=2", None, None, 422, "bad_range", "3"),
    ("DELETE", MESSAGES + "?start_seq=1&end_seq=99", None, None, 422, "end_beyond_last", ""),
    ("DELETE", MESSAGES + "?start_seq=1&end_seq=2&end_seq=3", None, None, 400, "bad_parameter", "repeated"),
    ("DELETE", MESSAGES + "?start_seq=1&end_seq=2&endseq=3", None, None, 400, "bad_parameter", "'endseq'"),
    ("DELETE", MESSAGES + "?start_seq=1&end_seq=2&dry_run=maybe", None, None, 400, "bad_parameter", "dry_run"),
    ("DELETE", MESSAGES + "?start_seq=1&end_seq=2&reason=" + "x" * 257, None, None, 400, "bad_parameter", "256"),
    ("POST", DELETES, "{}", None, 400, "bad_parameter", "exactly one of"),
    ("POST", DELETES, "[]", None, 400, "bad_json", "object"),
    ("POST", DELETES, '{"start_seq":1}', None, 400, "bad_parameter", "end_seq"),
    ("POST", DELETES, '{"start_seq":0,"end_seq":1}', None, 400, "bad_parameter", "start_seq"),
    ("POST", DELETES, '{"start_seq":1,"end_seq":"2"}', None, 400, "bad_parameter", "end_seq"),
    ("POST", DELETES, '{"start_seq":1,"end_seq":2.0}', None, 400, "bad_parameter", "end_seq"),
    ("POST", DELETES, '{"start_seq":1,"end_seq":%s}' % BIG, None, 400, "bad_parameter", "end_seq"),
    ("POST", DELETES, '{"start_seq":2,"end_seq":1}', None, 422, "bad_range", "2"),
    ("POST", DELETES, '{"start_seq":1,"end_seq":2,"end_seq":3}', None, 400, "bad_json", "duplicate"),
    ("POST", DELETES, '{"start_seq":1,"end_seq":2,"seqs":[1]}', None, 400, "bad_parameter", "exactly one of"),
    ("POST", DELETES, '{"start_seq":1,"end_seq":1,"keep":1}', None, 400, "bad_parameter", "exactly one of"),
    ("POST", DELETES, '{"ranges":[]}', None, 400, "bad_parameter", "ranges"),
    ("POST", DELETES, '{"ranges":[1,2]}', None, 400, "bad_parameter", "ranges"),
    ("POST", DELETES, '{"ranges":[[1,2]]}', None, 400, "bad_parameter", "ranges"),
    ("POST", DELETES, '{"ranges":[{"start_seq":1,"end_seq":2,"x":3}]}', None, 400, "bad_parameter", "ranges"),
    ("POST", DELETES, '{"ranges":[{"start_seq":0,"end_seq":1}]}', None, 400, "bad_parameter", "start_seq"),
    ("POST", DELETES, '{"ranges":[{"start_seq":2,"end_seq":1}]}', None, 422, "bad_range", "2"),
    ("POST", DELETES, '{"seqs":[]}', None, 400, "bad_parameter", "seqs"),
    ("POST", DELETES, '{"seqs":[0]}', None, 400, "bad_parameter", "seqs"),
    ("POST", DELETES, '{"seqs":["1"]}', None, 400, "bad_parameter", "seqs"),
    ("POST", DELETES, '{"seqs":7}', None, 400, "bad_parameter", "seqs"),
    ("POST", DELETES, '{"start_seq":1,"end_seq":0}', None, 400, "bad_parameter", "end_seq"),
    ("POST", DELETES, '{"keep":-1}', None, 400, "bad_parameter", "keep"),
    ("POST", DELETES, '{"keep":"all"}', None, 400, "bad_parameter", "keep"),
    ("POST", DELETES, '{"before":"yesterday"}', None, 400, "bad_parameter", "before"),
    ("POST", DELETES, '{"before":-5}', None, 400, "bad_parameter", "before"),
    ("POST", DELETES, '{"start_seq":1,"end_seq":1,"dry_run":1}', None, 400, "bad_parameter", "dry_run"),
    ("POST", DELETES, '{"start_seq":1,"end_seq":1,"clamp":"yes"}', None, 400, "bad_parameter", "clamp"),
    ("POST", DELETES, '{"start_seq":1,"end_seq":1,"reason":1}', None, 400, "bad_parameter", "reason"),
    ("POST", DELETES, '{"start_seq":1,"end_seq":1,"operator":"' + "x" * 257 + '"}', None, 400, "bad_parameter", "256"),
    # Requests that would do more than was asked, if the server ignored what it does not know.
    ("POST", DELETES, '{"before":"-0s","from_uid":"alice"}', None, 400, "bad_parameter", "'from_uid' is only allowed"),
    ("POST", MESSAGES, '{"payload":"","expected_last_seq":false}', None, 400, "bad_parameter", "'expected_last_seq'"),
    ("POST", DELETES, '{"start_seq":1,"end_seq":1,"dry_run":null}', None, 400, "bad_parameter", "'dry_run'"),
    (
        "POST",
        DELETES,
        '{"start_seq":1,"end_seq":1,"dryrun":true}',
        None,
        400,
        "bad_parameter",
        "unknown member 'dryrun'; did you mean 'dry_run'?",
    ),
    (
        "POST",
        DELETES + "?dry_run=1",
        '{"start_seq":1,"end_seq":1}',
        None,
        400,
        "bad_parameter",
        "'dry_run' belongs in the JSON",
    ),
    ("POST", DELETES, '{"before":1760000000000000}', None, 400, "bad_parameter", "milliseconds"),  # microseconds
    ("POST", DELETES, '{"before":"1760000000000000"}', None, 400, "bad_parameter", "milliseconds"),
    ("POST", DELETES, '{"before":1760000000}', None, 400, "bad_parameter", "milliseconds"),  # seconds
    ("POST", DELETES, '{"before":17600000000000}', None, 400, "bad_parameter", "future"),
    ("POST", DELETES, '{"before":"2539-01-01T00:00:00Z"}', None, 400, "bad_parameter", "future"),
    ("POST", DELETES, '{"before":"-30"}', None, 400, "bad_parameter", "before"),
    ("GET", MESSAGES + "?since=1760000000", None, None, 400, "bad_parameter", "milliseconds"),
    ("GET", DELETES + "?until=1760000000000000", None, None, 400, "bad_parameter", "milliseconds"),
    ("POST", "/v1/channels:sync?wait=2", '{"channels":[]}', None, 400, "bad_parameter", "'wait'"),
    ("PUT", CHANNEL + "/retention", '{"max_age":"30"}', None, 400, "bad_parameter", "'max_age'"),
    (
        "PUT",
        CHANNEL + "/retention",
        '{"max_age":"30d","max_message":9}',
        None,
        400,
        "bad_parameter",
        "unknown member 'max_message'; did you mean 'max_messages'?",
    ),
    ("POST", "/v1/admin/nodes/1:drain", '{"dryRun":true}', None, 400, "bad_parameter", "did you mean 'dry_run'?"),
    ("POST", "/v1/admin/nodes/1:drain?dry_run=1", None, None, 400, "bad_parameter", "'dry_run'"),
    ("DELETE", "/v1/admin/nodes/1?dryrun=1", None, None, 400, "bad_parameter", "did you mean 'dry_run'?"),
    ("POST", "/v1/admin/delete-log:collect", '{"slots":3}', None, 400, "bad_parameter", "did you mean 'slot'?"),
    (
        "POST",
        MESSAGES,
        '{"payload":""}',
        {"Content-Type": "application/json", "If-None-Match": "*"},
        400,
        "bad_parameter",
        "'expected_last_seq'",
    ),
    ("DELETE", MESSAGES + "/1", None, {"If-None-Match": '"5-0"'}, 400, "bad_parameter", "'If-None-Match'"),
    ("DELETE", MESSAGES + "/1", None, {"If-Unmodified-Since": LONG_AGO}, 400, "bad_parameter", "'If-Unmodified-Since'"),
    ("DELETE", MESSAGES + "/1", None, {"If-Match": '"5-0"'}, 400, "bad_parameter", "'If-Match'"),
    ("DELETE", MESSAGES + "/1", None, {"Idempotency-Key": "k"}, 400, "bad_parameter", "'Idempotency-Key'"),
    ("DELETE", MESSAGES, None, None, 400, "bad_parameter", 'POST {"keep":0}'),
    ("DELETE", CHANNEL, None, None, 405, "method_not_allowed", 'POST {"keep":0}'),
    ("GET", MESSAGES + "?offset=20", None, None, 400, "bad_parameter", "cursor"),
    ("GET", MESSAGES + "?from_uid=ann", None, None, 400, "bad_parameter", "messages:export"),
    ("POST", MESSAGES, [{"payload": "a"}], None, 400, "bad_parameter", "messages:batch"),
    (
        "POST",
        MESSAGES + ":batch",
        '{"atomic":true,"messages":[{"payload":""},{"payload":1}]}',
        None,
        400,
        "bad_parameter",
        "'atomic' belongs in the query",
    ),
    # batches
    ("POST", MESSAGES + ":batch?atomic=2", '{"messages":[]}', None, 400, "bad_parameter", "atomic"),
    ("POST", "/v1/messages:batch?atomic=1", '{"messages":[]}', None, 400, "bad_parameter", "'atomic'"),
    ("POST", MESSAGES + ":batch", '{"messages":[' + "1," * 70000 + "1]}", None, 413, "too_large", "values"),
    # others
    ("GET", "/v1/jobs/:cancel", "{}", None, 415, "unsupported_media_type", "body"),
    ("DELETE", "/v1/admin/nodes/x", None, None, 400, "bad_parameter", "'node_id'"),
    ("GET", "/v1/slots/x", None, None, 400, "bad_parameter", "'slot'"),
    ("GET", "/livez?x=1", None, None, 400, "bad_parameter", "'x'"),
    ("POST", "/v1/admin/slots/1:transfer-leader", '{"to":"2"}', None, 400, "bad_parameter", "'to'"),
    ("POST", "/v1/admin/slots/1:transfer-leader", "[]", None, 400, "bad_json", "object"),
]


def test_cases(daemon):
    client = Client(daemon)
    client.fill((2, "bad-input"), 5)
    before = all_channels(daemon)
    faults = []
    for method, target, body, headers, status, code, words in CASES:
        try:
            reply = client.ask(method, target, body, headers)
            problem = reply.json if reply.body else {}
            got = (reply.status, problem.get("code"), words in problem.get("detail", ""))
            if got != (status, code, True):
                faults.append(
                    f"{method} {target[:80]} {str(body)[:60]!r}: wanted {status} {code} "
                    f"'{words}', got {reply.status} {reply.body[:300]!r}"
                )
        except (OSError, http.client.HTTPException) as fault:
            faults.append(f"{method} {target[:80]} {str(body)[:60]!r}: {fault!r}")
    if faults:
        raise Failure("\n  ".join([f"{len(faults)} of {len(CASES)}"] + faults))
    equal(all_channels(daemon), before, "the state after bad input")


def test_zero_does_not_mean_all(daemon):
    client, path = Client(daemon), "/v1/channels/2/zero"
    client.fill((2, "zero"), 5)
    client.delete(path + "/messages/1", expect=200)
    for zero in (0, "0", "1970-01-01T00:00:00Z"):
        equal(client.post(path + "/deletes", {"before": zero}, expect=200).json["deleted_count"], 0, "deleted")
        equal(client.post("/v1/messages:count", {"before": zero}, expect=200).json["message_count"], 0, "selected")
        equal(client.get(f"{path}/messages?until={zero}", expect=200).json["messages"], [], "read")
        equal(client.get(f"{path}/deletes?until={zero}", expect=200).json["deletes"], [], "listed")
    equal(
        client.post("/v1/messages:count", {"channel_type": 0, "channel_id": "zero"}, expect=200).json["message_count"],
        0,
    )
    for limit in ({"max_messages": 0}, {"max_bytes": 0}, {"max_age": "0s"}):
        client.ask("PUT", path + "/retention", limit, expect=400)
        client.ask("PUT", "/v1/retention/zero", {"channel_prefix": "zero", **limit}, expect=400)
    job = client.post("/v1/messages:delete", {"channel_id": "zero"}, expect=202).headers["location"]
    for target in (job[:-16] + "0" * 16, "/v1/jobs/members-0", "/v1/jobs/0-0-0", "/v1/deletes/0-0"):
        for end in ("", "/certificate"):
            check(client.get(target + end).status in (400, 404), target + end)
    wait_job(client, job)


def test_unknown_members(daemon):
    """Every native route refuses a member that it does not know, before it does anything."""
    client, before = Client(daemon), all_channels(daemon)
    paths = client.get("/openapi.json", expect=200).json["paths"]
    targets = [
        (method.upper(), path)
        for path, operations in paths.items()
        if path.startswith("/v1/")
        for method, operation in operations.items()
        if "application/json" in operation.get("requestBody", {}).get("content", {})
    ]
    check(len(targets) > 20, targets)
    for method, path in targets:
        path = concrete(path, channel_id="bad-input", alarm_id="1-nospace")
        reply = client.ask(method, path, {"no_such_member": 1}, expect=400)
        check("unknown member 'no_such_member'" in reply.json["detail"], reply)
    equal(all_channels(daemon), before, "the state after unknown members")


def test_malformed_head_has_the_format_of_its_route(daemon):
    for line, header in (
        (b"/health", b""),
        (b"/health", b"Host: x\r\n" + b"Content-Type: a/b\r\n" * 2),
        (b"/health?" + b"x" * 17000, b"Host: x\r\n"),
    ):
        status, got = raw(daemon, b"GET " + line + b" HTTP/1.1\r\n" + header + b"\r\n")
        # libmicrohttpd 1.0 itself refuses a request without Host
        check(status == 400 and (b'{"msg":' in got or b"X-Request-Id" not in got), got)


def test_raw_requests(daemon):
    """Requests that an HTTP library would not send."""
    before = all_channels(daemon)
    host = b"Host: x\r\n"
    post = b"POST " + MESSAGES.encode() + b" HTTP/1.1\r\n" + host
    body = b'{"payload":""}'
    for data in [
        b"DELETE /v1/channels/2/bad-input/messages/1\x00x HTTP/1.1\r\n" + host + b"\r\n",
        b"DELETE /v1/channels/2/bad-input/messages/1\x00 HTTP/1.1\r\n" + host + b"\r\n",
        b"DELETE /v1/channels/2/bad-input/messages/1\x00HTTP/1.1 HTTP/1.1\r\n" + host + b"\r\n",
        post + b"Content-Length: 14\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        post + b"Content-Length: 14\r\nContent-Length: 15\r\n\r\n" + body,
        post + b"Content-Length: -1\r\n\r\n" + body,
        post + b"Content-Length: 99999999999999999999\r\n\r\n" + body,
        post + b"Content-Length: 0x0e\r\n\r\n" + body,
        post + b"Transfer-Encoding: chunked\r\n\r\nzz\r\n" + body,
        post + b"Transfer-Encoding: chunked\r\n\r\nffffffffffffffffff\r\n" + body,
        b"GET /livez HTTP/1.1\r\n" + b"X: " + b"y" * 100000 + b"\r\n\r\n",
        b"GET /livez HTTP/1.1\r\n" + b"".join(b"X-%d: y\r\n" % n for n in range(5000)) + b"\r\n",
        b"GET livez HTTP/1.1\r\n" + host + b"\r\n",
        b"GET http:///livez HTTP/1.1\r\n" + host + b"\r\n",
        post + b"Content-Type: application/json\r\nContent-Type: text/plain\r\n" b"Content-Length: 14\r\n\r\n" + body,
        b"GET " + b"/" * 60000 + b" HTTP/1.1\r\n" + host + b"\r\n",
    ]:
        status, reply = raw(daemon, data)
        check(status == 0 or 400 <= status < 500 or status == 501, data[:80], reply[:200])
    Client(daemon).get("/livez", expect=200)
    equal(all_channels(daemon), before, "the state after raw requests")


def test_expect_continue(daemon):
    """With Expect: 100-continue, a body is refused before it is sent."""
    head = (
        b"POST " + MESSAGES.encode() + b" HTTP/1.1\r\nHost: x\r\nContent-Type: application/octet-stream\r\n"
        b"Content-Length: 99999999\r\nExpect: 100-continue\r\n\r\n"
    )
    status, reply = raw(daemon, head)
    equal(status, 413, reply[:200])


def test_limits_from_configuration(_daemon):
    """Limits from the configuration apply, and errors name them."""
    with Daemon("--http-max-body-bytes", "4096", "--http-max-message-bytes", "1000") as small:
        client = Client(small)
        reply = client.post("/v1/channels/1/a/messages", "x" * 1001, RAW, expect=413)
        check("1000" in reply.json["detail"], reply)
        reply = client.post("/v1/channels/1/a/messages", "x" * 4097, RAW, expect=413)
        check("4096" in reply.json["detail"], reply)
        client.post("/v1/channels/1/a/messages", "x" * 1000, RAW, expect=201)


def extreme_requests(document):
    """Yields method, target and body: every parameter and member of every route, with the smallest and largest
    values."""
    contract, largest = Contract(document), 2**63 - 1
    any_id = f"65535-{largest}"
    names = {
        "channel_type": 255,
        "channel_id": "x" * 255,
        "message_seq": largest,
        "slot": 63,
        "node_id": 65535,
        "delete_id": any_id,
        "job_id": any_id,
        "alarm_id": any_id,
    }
    for path, operations in document["paths"].items():
        target = concrete(path, **names)
        for method, operation in operations.items():
            parameters = [contract.resolve(one) for one in operation.get("parameters", [])]
            body = operation.get("requestBody", {}).get("content", {}).get("application/json", {})
            example = body.get("example", {}) if body else None
            for value in (0, largest, "", "x" * 4000, "36500d"):
                for one in parameters:
                    if one["in"] == "query" and one["name"] not in ("wait", "min_index"):  # these wait
                        yield method.upper(), f"{target}?{one['name']}={value}", example
            for value in (
                0,
                largest,
                "",
                "x" * 100000,
                "36500d",
                True,
                [largest],
                [{"start_seq": 1, "end_seq": largest}],
            ):
                for name in contract.members(body.get("schema", {})) or []:
                    yield method.upper(), target, {name: value}
                    yield method.upper(), target, {**example, name: value}


def test_extreme_values(_daemon):
    """No value ends the daemon, or causes an internal error."""
    with Daemon() as daemon:
        client = Client(daemon, record=False)
        for method, target, body in extreme_requests(client.get("/openapi.json", expect=200).json):
            if ":tail" in target or target.startswith("/v1/changes"):  # these never end
                continue
            reply = client.ask(method, target, body)
            check(reply.status < 500 or reply.status in (501, 503), reply, str(body)[:200])
