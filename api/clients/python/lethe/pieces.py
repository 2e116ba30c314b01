# SPDX-License-Identifier: Apache-2.0
"""Collects the pieces of a text in a thread or a task of its own, so that a silent source delays nothing."""
import codecs
from collections.abc import AsyncGenerator, AsyncIterable, Generator, Iterable

from .errors import require

Pieces = Iterable[str] | AsyncIterable[str]

MAX_BYTES = 1 << 20  # of a payload


class Source:
    def __init__(self, pieces: Pieces) -> None:
        self.pieces = pieces
        self.text = bytearray()  # UTF-8
        self.decoder = codecs.getincrementaldecoder("utf-16-le")("replace")
        self.is_wanted = True

    def add(self, piece: str, is_last: bool = False) -> None:
        """A character can come in two halves; a half that stays alone becomes U+FFFD."""
        require(self.is_wanted, "the answer has ended")  # a thread cannot be cancelled
        require(isinstance(piece, str), "each piece must be a string")
        self.text += self.decoder.decode(piece.encode("utf-16-le", "surrogatepass"), is_last).encode()
        require(len(self.text) <= MAX_BYTES, "the answer has more than 1 MiB", "too_large")

    async def read(self) -> None:
        try:
            if isinstance(self.pieces, AsyncIterable):
                async for piece in self.pieces:
                    self.add(piece)
            else:
                for piece in self.pieces:
                    self.add(piece)
            self.add("", is_last=True)
        finally:
            await self.close()

    async def close(self) -> None:
        """A generator then ends its request to the model."""
        if isinstance(self.pieces, AsyncGenerator):
            await self.pieces.aclose()
        elif isinstance(self.pieces, Generator):
            self.pieces.close()
