# SPDX-License-Identifier: Apache-2.0
"""The language model: any server with the chat completions API of OpenAI, or else an echo."""
import asyncio
import json
import os
from collections.abc import AsyncGenerator

import httpx

URL = os.environ.get("MODEL_URL")  # such as http://localhost:11434/v1
NAME = os.environ.get("MODEL_NAME", "")
KEY = os.environ.get("MODEL_KEY")
CONTEXT_CHARACTERS = 100_000
SILENCE_SECONDS = 120


def generate(turns: list[dict]) -> AsyncGenerator[str, None]:
    """Takes the turns of one branch, each with `role` and `text`, and yields the parts of the answer."""
    return complete(turns) if URL else echo(turns)


async def echo(turns: list[dict]) -> AsyncGenerator[str, None]:
    for word in f"I am not a model. You wrote: {turns[-1]['text']}".split(" "):
        await asyncio.sleep(0.2)
        yield word + " "


async def complete(turns: list[dict]) -> AsyncGenerator[str, None]:
    body = {"model": NAME, "stream": True, "messages": context_of(turns)}
    headers = {"Authorization": f"Bearer {KEY}"} if KEY else {}
    url = URL.rstrip("/") + "/chat/completions"
    client = httpx.AsyncClient(headers=headers, timeout=SILENCE_SECONDS)
    async with client, client.stream("POST", url, json=body) as reply:
        reply.raise_for_status()
        async for line in reply.aiter_lines():
            field, _, data = line.partition(":")
            if field != "data":
                continue
            if data.strip() == "[DONE]":
                return
            for choice in json.loads(data)["choices"]:
                yield choice["delta"].get("content") or ""
    raise EOFError("the model has ended its reply early")


def context_of(turns: list[dict]) -> list[dict]:
    """Returns the newest turns that fit."""
    messages, size = [], 0
    for turn in reversed(turns):
        size += len(turn["text"])
        if messages and size > CONTEXT_CHARACTERS:
            break
        if turn["text"]:
            messages.append({"role": turn["role"], "content": turn["text"]})
    return messages[::-1]
