# SPDX-License-Identifier: Apache-2.0
"""An XMPP client on a plain socket. Unlike slixmpp, it can stop between any two stanzas, and shows all that arrives."""
import base64
import collections
import itertools
import socket
import xml.etree.ElementTree as tree

from tests.lib import PATIENCE, check

from .server import HOST, ROOMS

PINGS = itertools.count()
STREAM = (
    f"<stream:stream to='{HOST}' version='1.0' xmlns='jabber:client' xmlns:stream='http://etherx.jabber.org/streams'>"
)
MUC = "http://jabber.org/protocol/muc"

# label: the id that the sender gave, or the reason of a retraction
Message = collections.namedtuple("Message", "label sender kind text")
# ids: those of the archive. total: None if the server has not counted. error: the name of one, or None
Page = collections.namedtuple("Page", "messages ids is_complete total error")


def message_of(element):
    is_announcement = element.find("{*}apply-to") is not None or element.find("{*}retract") is not None
    label = element.findtext(".//{*}reason") if is_announcement else element.get("id")
    return Message(label, element.get("from"), element.get("type"), element.findtext("{*}body"))


def error_of(stanzas):
    """The name of the first error, or None."""
    errors = [stanza.find("{*}error")[0] for stanza in stanzas if stanza.get("type") == "error"]
    return errors[0].tag.partition("}")[2] if errors else None


def form(fields):
    values = "".join(f"<field var='{name}'><value>{value}</value></field>" for name, value in fields.items())
    return f"<x xmlns='jabber:x:data' type='submit'>{values}</x>"


def message_xml(to, text, label="m"):
    kind = "groupchat" if to.endswith(ROOMS) else "chat"
    return f"<message to='{to}' type='{kind}' id='{label}'><body>{text}</body></message>"


def destroy_xml(room):
    return f"<iq type='set' id='destroy' to='{room}'><query xmlns='{MUC}#owner'><destroy/></query></iq>"


class Client:
    """Logs in, but sends no presence. `received` has the messages that have arrived outside archive queries."""

    def __init__(self, prosody, name, device="phone"):
        self.name, self.received = name, []
        self.socket = socket.create_connection(("127.0.0.1", prosody.port), 2 * PATIENCE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

        self.open_stream()
        password = base64.b64encode(f"\0{name}\0secret".encode()).decode()
        self.write(f"<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='PLAIN'>{password}</auth>")
        check(self.read().tag.endswith("success"), f"{name} cannot log in")

        self.open_stream()
        resource = f"<resource>{device}</resource>"
        self.ask(f"<iq type='set' id='bind'><bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'>{resource}</bind></iq>")

    def __enter__(self):
        self.ask("<presence/>")
        return self

    def __exit__(self, *_):
        self.close()

    def open_stream(self):
        self.parser, self.depth = tree.XMLPullParser(("start", "end")), 0
        self.write(STREAM)
        self.read()

    def write(self, xml):
        self.socket.sendall(xml.encode())

    def read(self):
        """Returns the next stanza."""
        while True:
            for event, element in self.parser.read_events():
                self.depth += 1 if event == "start" else -1
                if event == "end" and self.depth == 1:
                    if element.tag.endswith("message") and element.get("id") and element.find("{*}result") is None:
                        self.received.append(message_of(element))
                    return element

            data = self.socket.recv(1 << 20)
            check(data, f"Prosody has closed the connection of {self.name}")
            self.parser.feed(data)
            if hasattr(self.parser, "flush"):  # newer versions of Expat wait for more input
                self.parser.flush()

    def ask(self, xml="", then=""):
        """Returns the stanzas that arrive until the server has handled `xml`. It has then also begun with `then`."""
        mark, stanzas = f"ping-{next(PINGS)}", []
        self.write(f"{xml}<iq type='get' id='{mark}'><ping xmlns='urn:xmpp:ping'/></iq>{then}")
        while (stanza := self.read()).get("id") != mark:
            stanzas.append(stanza)
        return stanzas

    def begin(self, xml):
        """Returns when the server has begun with the XML. It may still wait for its storage."""
        self.ask(then=xml)

    def texts(self):
        """Of all messages that have arrived by now."""
        self.ask()
        return [message.text for message in self.received if message.text]

    def send(self, to, text):
        return error_of(self.ask(message_xml(to, text)))

    def join(self, room, history=0, nickname=None):
        """Returns whether this has made the room."""
        request = f"<x xmlns='{MUC}'><history maxstanzas='{history}'/></x>"
        stanzas = self.ask(f"<presence to='{room}/{nickname or self.name}'>{request}</presence>")
        return any(stanza.find(".//{*}status[@code='201']") is not None for stanza in stanzas)

    def query(self, room=None, size=50, after=None, before=None, **fields):
        """Returns a Page. before: an id, or "" for the newest page. fields: with, start or end."""
        cursor = f"<after>{after}</after>" if after else "" if before is None else f"<before>{before}</before>"
        stanzas = self.ask(
            f"<iq type='set' id='query' {f'to={room!r}' if room else ''}><query xmlns='urn:xmpp:mam:2'>"
            f"{form({'FORM_TYPE': 'urn:xmpp:mam:2', **fields})}"
            f"<set xmlns='http://jabber.org/protocol/rsm'><max>{size}</max>{cursor}</set></query></iq>"
        )

        (reply,) = (stanza for stanza in stanzas if stanza.get("id") == "query")
        if reply.get("type") == "error":
            return Page([], [], True, None, error_of([reply]))
        results = [result for stanza in stanzas for result in stanza.findall("{*}result")]
        messages = [message_of(result.find("{*}forwarded/{*}message")) for result in results]
        total = reply.findtext(".//{*}count")
        is_complete = reply.find("{*}fin").get("complete") == "true"
        return Page(messages, [result.get("id") for result in results], is_complete, total and int(total), None)

    def catch_up(self, room=None, size=50, after=None, **fields):
        """Reads pages until one is the last, as clients do. Returns them as one Page."""
        whole = page = self.query(room, size, after, **fields)
        while not page.is_complete:
            page = self.query(room, size, page.ids[-1], **fields)
            whole = page._replace(messages=whole.messages + page.messages, ids=whole.ids + page.ids)
        return whole

    def archived(self, room=None, **query):
        """The texts of a catch-up, or the name of its error."""
        page = self.catch_up(room, **query)
        return page.error or [message.text for message in page.messages]

    def close(self):
        """Returns when the server has ended the session."""
        with self.socket:
            try:
                self.write("</stream:stream>")
                while self.socket.recv(1 << 20):
                    pass
            except ConnectionError:
                pass  # the server was first
