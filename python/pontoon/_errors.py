"""One class for each way in which a caller may react."""

from __future__ import annotations

from typing import Any


class Error(RuntimeError):
    """The base of this package's errors. `start` raises it for a node that fails."""

    code = "error"
    """The stable name of the error, as in the HTTP API."""

    retryable = False
    """Nothing was written, and the transaction may succeed if it is run again."""


class Conflict(Error):
    """Another transaction has changed a key that this one reads or writes."""

    code = "conflict"
    retryable = True


class TooOld(Error):
    """The timestamp is below the GC safe point."""

    code = "too_old"
    retryable = True


class Unavailable(Error):
    """No node could serve the request in time."""

    code = "unavailable"
    retryable = True


class Invalid(Error, ValueError):
    """A bad argument, or a call on something that has ended."""

    code = "invalid"


class Unauthenticated(Error):
    """Credentials are missing or wrong."""

    code = "unauthenticated"


class Denied(Error):
    """The user lacks a permission."""

    code = "denied"


class TooLarge(Error):
    """A key, value or transaction exceeds a limit."""

    code = "too_large"


class Failed(Error):
    """A store refused, as with a full disk, or the server is not Pontoon."""

    code = "failed"


class TlsError(Error):
    """One side of the TLS handshake refused the other."""

    code = "tls"


class UnknownOutcome(Error):
    """The commit may or may not be applied. Ask `db.outcome(commit_id, key)` later."""

    code = "unknown_outcome"
    commit_id: str
    key: bytes


class WatchReset(Error):
    """Keys from `start` up to `end` changed in bulk at `ts`: read them again.

    An empty bound is open. The watch can be iterated further.
    """

    code = "reset"
    ts: int
    start: bytes
    end: bytes


_BY_CODE = {kind.code: kind for kind in Error.__subclasses__()}


def from_json(body: Any) -> Error:
    """The error in a node's response. A code without a class is kept in `code`."""
    fields = body["error"]
    error = _BY_CODE.get(fields["code"], Error)(fields["message"])
    error.code, error.retryable = fields["code"], fields["retryable"]
    return error
