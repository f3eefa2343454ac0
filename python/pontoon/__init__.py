"""The client of Pontoon: serializable transactions and watches.

    db = pontoon.connect("127.0.0.1:2379")

    @db.transactional
    def count(tx, key):
        tx[key] = str(int(tx.get(key) or 0) + 1)

`connect_async` is the same for asyncio, and `start` runs a node for a test.
"""

from ._blocking import Database, Transaction, Watch
from ._connect import connect, connect_async
from ._database import AsyncDatabase
from ._errors import (
    Conflict,
    Denied,
    Error,
    Failed,
    Invalid,
    TlsError,
    TooLarge,
    TooOld,
    Unauthenticated,
    Unavailable,
    UnknownOutcome,
    WatchReset,
)
from ._events import Change, Commit
from ._node import PROGRAM, Store, start
from ._transaction import AsyncTransaction
from ._watch import AsyncWatch

__all__ = [
    "PROGRAM",
    "AsyncDatabase",
    "AsyncTransaction",
    "AsyncWatch",
    "Change",
    "Commit",
    "Conflict",
    "Database",
    "Denied",
    "Error",
    "Failed",
    "Invalid",
    "Store",
    "TlsError",
    "TooLarge",
    "TooOld",
    "Transaction",
    "Unauthenticated",
    "Unavailable",
    "UnknownOutcome",
    "Watch",
    "WatchReset",
    "connect",
    "connect_async",
    "start",
]
