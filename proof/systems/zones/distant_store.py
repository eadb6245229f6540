"""A proxy that makes an S3 server as slow as a cloud's. After SIGUSR1 it damages what is read, until the next one.

usage: python3 -m zones.distant_store HOST:PORT STORE_HOST:PORT
"""

import asyncio
import random
import signal
import sys
from contextlib import suppress

DELAY_SECONDS = (0.05, 0.4)
CHUNK_BYTES = 1 << 20
# Only the relay's sections are this large, so listings and heads stay whole.
DAMAGED_BYTES_MIN = 30_000


class Proxy:
    def __init__(self, store: str) -> None:
        self.store, self.damages = store, False

    def toggle(self) -> None:
        self.damages = not self.damages

    async def serve(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        # HTTP/1.1 has one request at a time, so a client's bytes after an answer begin a new one.
        is_answered = True

        async def requests(to_store: asyncio.StreamWriter) -> None:
            nonlocal is_answered
            while chunk := await from_client.read(CHUNK_BYTES):
                if is_answered:
                    is_answered = False
                    await asyncio.sleep(random.uniform(*DELAY_SECONDS))
                to_store.write(chunk)
                await to_store.drain()

        async def answers(from_store: asyncio.StreamReader) -> None:
            nonlocal is_answered
            while chunk := await from_store.read(CHUNK_BYTES):
                is_answered = True
                if self.damages and len(chunk) >= DAMAGED_BYTES_MIN:
                    chunk = chunk[:-1] + bytes([chunk[-1] ^ 1])
                to_client.write(chunk)
                await to_client.drain()

        host, port = self.store.split(":")
        with suppress(OSError):
            from_store, to_store = await asyncio.open_connection(host, int(port), limit=8 * CHUNK_BYTES)
            both = [asyncio.create_task(requests(to_store)), asyncio.create_task(answers(from_store))]
            await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
            for direction in both:
                direction.cancel()
            to_store.close()
            await asyncio.gather(*both, return_exceptions=True)
        to_client.close()


async def main(address: str, store: str) -> None:
    (host, port), proxy = address.split(":"), Proxy(store)
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, proxy.toggle)
    # The limit lets an upload arrive during its delay, as on a long line.
    server = await asyncio.start_server(proxy.serve, host, int(port), limit=8 * CHUNK_BYTES)
    print("listening", flush=True)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
