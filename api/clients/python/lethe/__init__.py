# SPDX-License-Identifier: Apache-2.0
"""A client for Lethe. `Client` blocks, and `AsyncClient` is for asyncio; both have the same methods."""
from .blocking import Client
from .client import AsyncClient
from .copies import mark_read
from .errors import Conflict, Denied, Invalid, LetheError, NotFound, OutcomeUnknown, Unavailable
from .shapes import Cache, Channel, Copy, Deleted, Edited, Erasure, Event, FeedMessage, Message, NewMessage, Sent, Store

__all__ = ["AsyncClient", "Cache", "Channel", "Client", "Conflict", "Copy", "Deleted", "Denied", "Edited", "Erasure",
           "Event", "FeedMessage", "Invalid", "LetheError", "Message", "NewMessage", "NotFound", "OutcomeUnknown",
           "Sent", "Store", "Unavailable", "mark_read"]
