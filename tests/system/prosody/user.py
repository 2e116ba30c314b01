# SPDX-License-Identifier: Apache-2.0
"""A user with an XMPP client, slixmpp. Each method returns when the server has done what it asks."""
import asyncio
import base64
import itertools
import logging
import re
import socket
import xml.etree.ElementTree as tree

from tests.lib import PATIENCE, MissingTool, check

from .server import HOST, ROOMS

logging.getLogger("slixmpp").setLevel(logging.ERROR)
try:
    import slixmpp
except ImportError:
    slixmpp = None

ROOM = f"team@{ROOMS}"
PINGS = itertools.count()
LOOP = asyncio.new_event_loop()
asyncio.set_event_loop(LOOP)


def complete(awaitable):
    return LOOP.run_until_complete(asyncio.wait_for(awaitable, 2 * PATIENCE))


class User:
    """Is online during a `with` block. `received` has the texts that have arrived."""

    def __init__(self, prosody, name):
        if slixmpp is None:
            raise MissingTool("no python3-slixmpp")
        self.port, self.jid, self.nickname, self.received = prosody.port, f"{name}@{HOST}", f"{name}-nick", []
        self.client = slixmpp.ClientXMPP(f"{self.jid}/test", "secret")
        for plugin in ("xep_0199", "xep_0313"):
            self.client.register_plugin(plugin)
        self.client["feature_mechanisms"].config.update(unencrypted_plain=True, use_mech="PLAIN")
        self.client.add_event_handler("message", lambda message: self.received.append(message["body"]))

    def __enter__(self):
        if hasattr(self.client, "enable_plaintext"):  # since slixmpp 1.10
            self.client.enable_plaintext, self.client.enable_starttls, self.client.enable_direct_tls = (
                True,
                False,
                False,
            )
            self.client.connect("127.0.0.1", self.port)
        else:
            self.client.connect(("127.0.0.1", self.port), force_starttls=False, disable_starttls=True)
        complete(self.client.wait_until("session_start", PATIENCE))
        self.client.send_presence()
        complete(self.ping())
        return self

    def __exit__(self, *_):
        complete(self.client.disconnect())
        self.client._run_out_filters.cancel()  # slixmpp leaves this task running
        complete(asyncio.sleep(0))

    def ping(self):
        """A future. The server handles the stanzas of a client in their order, so it has then handled the earlier
        ones."""
        return self.client["xep_0199"].send_ping(HOST, timeout=2 * PATIENCE)

    def join(self, history=0):
        """Joins the room, which then sends this many of its last messages."""
        presence = self.client.make_presence(pto=f"{ROOM}/{self.nickname}")
        presence.append(
            tree.fromstring(f"<x xmlns='http://jabber.org/protocol/muc'><history maxstanzas='{history}'/></x>")
        )
        presence.send()
        complete(self.ping())

    def begin_sending(self, to, text):
        """Returns a future."""
        self.client.send_message(to, text, mtype="groupchat" if to == ROOM else "chat")
        return self.ping()

    def send(self, to, text):
        complete(self.begin_sending(to, text))

    def archive(self, room=None, contact=None, after=None):
        """{id: text} of the user's or a room's archive, in its order. It is read in pages."""

        async def read():
            pages = self.client["xep_0313"].iterate(
                jid=room and slixmpp.JID(room),
                with_jid=contact and slixmpp.JID(contact),
                rsm={"max": 25, **({"after": after} if after else {})},
            )
            return [item["mam_result"] async for item in pages]

        return {result["id"]: result["forwarded"]["stanza"]["body"] for result in complete(read())}

    def texts(self, **query):
        return list(self.archive(**query).values())

    def retract(self, archive_id):
        """As a moderator of the room (XEP-0425). Returns whether the server has done it."""
        request = self.client.make_iq_set(ito=ROOM)
        request.append(
            tree.fromstring(
                f"<apply-to xmlns='urn:xmpp:fasten:0' id='{archive_id}'><moderate xmlns='urn:xmpp:message-moderate:0'>"
                "<retract xmlns='urn:xmpp:message-retract:0'/></moderate></apply-to>"
            )
        )
        try:
            complete(request.send(timeout=PATIENCE))
        except slixmpp.exceptions.IqError:
            return False
        return True


class Phone:
    """A client with stream management (XEP-0198) that acknowledges nothing, so Prosody queues all that it sends to
    it."""

    def __init__(self, prosody, name):
        self.port, self.name = prosody.port, name
        self.log_in()
        self.say("<iq type='set' id='bind'><bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'/></iq>", until="</iq>")
        enabled = self.ask(
            "<enable xmlns='urn:xmpp:sm:3' resume='true'/><presence/>"
            "<iq type='set' id='carbons'><enable xmlns='urn:xmpp:carbons:2'/></iq>"
        )
        self.session = re.search(r"<enabled[^>]* id='([^']+)'", enabled)[1]
        self.ask(f"<presence to='{ROOM}/{name}-phone'><x xmlns='http://jabber.org/protocol/muc'/></presence>")

    def log_in(self):
        self.socket = socket.create_connection(("127.0.0.1", self.port), PATIENCE)
        header = (
            f"<stream:stream to='{HOST}' version='1.0' xmlns='jabber:client'"
            " xmlns:stream='http://etherx.jabber.org/streams'>"
        )
        password = base64.b64encode(f"\0{self.name}\0secret".encode()).decode()
        self.say(header, until="</stream:features>")
        self.say(
            f"<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='PLAIN'>{password}</auth>", until="<success"
        )
        self.say(header, until="</stream:features>")

    def say(self, xml, until):
        self.socket.sendall(xml.encode())
        received = b""
        while until.encode() not in received:
            more = self.socket.recv(65536)
            check(more, f"Prosody has closed the connection after {received}")
            received += more
        return received.decode()

    def ask(self, xml):
        """Returns all that arrives until the server has handled the XML."""
        mark = f"ping-{next(PINGS)}"
        return self.say(f"{xml}<iq type='get' id='{mark}'><ping xmlns='urn:xmpp:ping'/></iq>", until=mark)

    def resume(self):
        """Loses the connection, and returns what Prosody sends again on a new one."""
        self.socket.close()
        self.log_in()
        return self.say(f"<resume xmlns='urn:xmpp:sm:3' h='0' previd='{self.session}'/>", until="<resumed") + self.ask(
            ""
        )

    def end(self):
        """Prosody then stores the queue as offline messages, as it does when a session times out."""
        self.say("</stream:stream>", until="</stream:stream>")
        self.socket.close()
