"""A job queue whose workers may crash. A job counts the words of a text.

    pip install ./python
    python examples/job-queue/jobs.py work &
    python examples/job-queue/jobs.py submit "to be or not to be"

A job is the key jobs/due/TIME/ID, so the first key is the next job. A worker leases a job
by moving it into the future: if the worker dies, the job becomes due again. Only the holder
of the current key can store a result, so a job may run twice, but finishes once.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import sys
import time
import uuid
from dataclasses import dataclass

import pontoon

DUE = "jobs/due/"
DONE = "jobs/done/"


@dataclass(frozen=True)
class Job:
    due_ns: int
    id: str
    text: bytes

    @property
    def key(self) -> str:
        return f"{DUE}{self.due_ns:020}/{self.id}"


async def submit(db: pontoon.AsyncDatabase, text: bytes) -> bytes:
    """Queues a job, and waits for its result."""
    job = Job(time.time_ns(), uuid.uuid4().hex, text)
    queued = await db.put(job.key, text)
    async with await db.watch(DONE + job.id, after=queued) as results:
        [(key, result)] = (await results.__anext__()).changes
    await db.delete(key)
    return result or b""


async def take(db: pontoon.AsyncDatabase, lease_seconds: float) -> Job:
    """Waits until a job is due, and leases it."""

    @db.transactional
    async def lease_first(tx: pontoon.AsyncTransaction) -> Job | float | None:
        """The job, or else the seconds until the first is due, if there is one."""
        async for key, text in tx.scan(DUE, limit=1):
            due_ns, job_id = key.decode().removeprefix(DUE).split("/")
            now = time.time_ns()
            if int(due_ns) > now:
                return (int(due_ns) - now) / 1e9
            job = Job(now + int(lease_seconds * 1e9), job_id, text)
            del tx[key]
            tx[job.key] = text
            return job
        return None

    while True:
        # The watch starts before the scan, so no job can arrive unnoticed in between.
        async with await db.watch(DUE) as changes:
            found = await lease_first()
            if isinstance(found, Job):
                return found
            with contextlib.suppress(asyncio.TimeoutError, pontoon.WatchReset):
                await asyncio.wait_for(changes.__anext__(), timeout=found)


async def finish(db: pontoon.AsyncDatabase, job: Job, result: str) -> bool:
    """Stores the result, unless another worker has taken the job over."""

    async def store(tx: pontoon.AsyncTransaction) -> bool:
        if await tx.get(job.key) is None:
            return False
        del tx[job.key]
        tx[DONE + job.id] = result
        return True

    return await db.transact(store)


async def work(db: pontoon.AsyncDatabase) -> None:
    while True:
        job = await take(db, lease_seconds=30)
        await finish(db, job, f"{len(job.text.split())} words")


async def main() -> None:
    parser = argparse.ArgumentParser(description="A job queue that counts words.")
    parser.add_argument("--addr", default="127.0.0.1:2379")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("work", help="run jobs until interrupted")
    submitting = commands.add_parser("submit", help="queue jobs, print their results")
    submitting.add_argument("text", nargs="+", type=os.fsencode)
    arguments = parser.parse_args()
    async with pontoon.connect_async(arguments.addr) as db:
        if arguments.command == "work":
            await work(db)
        else:
            jobs = [submit(db, text) for text in arguments.text]
            for result in await asyncio.gather(*jobs):
                print(result.decode())


if __name__ == "__main__":
    try:
        asyncio.run(main())
    except pontoon.Error as error:
        sys.exit(f"jobs: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
