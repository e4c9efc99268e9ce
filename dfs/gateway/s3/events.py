"""Bucket notifications: their rules, and MinIO's request by which a client listens to a bucket's events."""

import json
from functools import partial

from dfs.client.event_rules import asks_for, check, elements_of, rule_from_xml
from dfs.client.events.documents import for_listener
from dfs.client.watch import POLL_INTERVAL, events_of
from dfs.gateway.http import Response, Write
from dfs.gateway.s3.call import Call
from dfs.gateway.s3.documents import answer
from dfs.gateway.s3.errors import S3Error
from dfs.protocol.errors import BadRequest, Busy
from dfs.protocol.messages.events import LISTEN_MS, EventRule
from dfs.runtime.concurrency import pause

MAX_LISTENERS = 64  # of one gateway process
KEEP_ALIVE_INTERVAL = 2.0  # seconds between two blanks, by which both sides notice that the other is gone
RENEWAL_INTERVAL = LISTEN_MS / 1000 / 2.5  # seconds


async def get(call: Call) -> Response:
    await call.own_bucket()
    rules = await (await call.services.client()).notify.rules(call.folder)
    return answer("NotificationConfiguration", {"QueueConfiguration": [elements_of(rule) for rule in rules]})


async def put(call: Call) -> Response:
    document = await call.document()
    await call.own_bucket()
    if document.tag != "NotificationConfiguration":
        raise S3Error("MalformedXML", "give a NotificationConfiguration; an empty one removes all rules")
    try:
        await call.fs.notify.set_rules(call.folder, [rule_from_xml(each) for each in document])
    except BadRequest as error:
        raise _invalid(error) from None
    call.buckets.forget(call.bucket)
    return Response()


async def listen(call: Call) -> Response:
    """Answer with a line of JSON for each event from now on.  Nothing is kept for a listener who leaves."""
    events = tuple(dict.fromkeys(value for name, value in call.request.parameters if name == "events"))
    try:
        rule = check(EventRule("", events, call.query.get("prefix", ""), call.query.get("suffix", "")))
    except BadRequest as error:
        raise _invalid(error) from None
    has_feed = (await call.own_bucket()).settings.history.feed
    headers = {"Content-Type": "text/event-stream", "Cache-Control": "no-cache", "X-Accel-Buffering": "no"}
    return Response(200, headers, partial(_as_listener, call, rule, has_feed))


async def _as_listener(call: Call, rule: EventRule, has_feed: bool, write: Write) -> None:
    services = call.services
    if services.listeners >= min(MAX_LISTENERS, services.http.max_connections // 4):
        raise Busy(f"{services.listeners} clients listen to events already")
    services.listeners += 1
    try:
        await _follow(call, rule, has_feed, write)
    finally:
        services.listeners -= 1


async def _follow(call: Call, rule: EventRule, has_feed: bool, write: Write) -> None:
    """Stream the bucket's events to a listener until the gateway stops.  The cluster checks the user's rights for each
    page.  An error ends the answer, and the client connects anew.
    """
    reactor = call.services.runtime.reactor
    position = None
    renew_at = blank_at = reactor.seconds()
    while not call.services.http.stopping:
        if not has_feed and reactor.seconds() >= renew_at:
            renew_at = reactor.seconds() + RENEWAL_INTERVAL
            await call.fs.notify.keep_feed(call.folder)
        page = await call.fs.history.changes(call.folder, position, properties=True)
        for event in events_of(page):
            if asks_for(rule, event):
                await write(json.dumps(for_listener(event)).encode() + b"\n")
        if reactor.seconds() >= blank_at:
            blank_at = reactor.seconds() + KEEP_ALIVE_INTERVAL
            await write(b" ")
        position = page.position
        await pause(reactor, 0.0 if page.more else POLL_INTERVAL)


def _invalid(error: BadRequest) -> S3Error:
    return S3Error("InvalidArgument", f"{error.message}; {error.hint}" if error.hint else error.message)
