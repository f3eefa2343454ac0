"""The commands of docs/deploy.md, so that the tests run them as they are written there."""

import re

from engine import REPOSITORY


def command(part: str) -> str:
    """The one command that contains `part`, without its comment."""
    page = (REPOSITORY / "docs/deploy.md").read_text().replace("\\\n", "")
    lines = [line[4:] for line in page.splitlines() if line.startswith("    ")]
    (found,) = {re.sub(r" +# .*", "", line) for line in lines if part in line}
    return found
