"""Uses the key browser in Chromium, against a node with API version 2.

keys.py ADDRESS SCREENSHOTS CASE
"""

import base64
import json
import sys
import urllib.parse
import urllib.request
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from browser import Browser, chromium

FOLLOW = """
new Promise((resolve) => {
  addEventListener('hashchange', resolve);
  document.querySelectorAll(%s)[%d].click();
}).then(drawn)
"""
# Takes the file from the page before the browser would save it.
DOWNLOAD = """
new Promise((resolve) => {
  URL.createObjectURL = resolve;
  HTMLAnchorElement.prototype.click = () => {};
  document.querySelector('#value button').click();
}).then((file) => file.size)
"""


class Page:
    """The key browser of a node."""

    def __init__(self, browser: Browser, address: str) -> None:
        self.browser = browser
        self.address = address

    def write(
        self, pairs: Mapping[bytes, bytes | None], keyspace: str = "DEFAULT"
    ) -> int:
        """Commits the pairs, and returns the timestamp."""

        def encoded(data: bytes | None) -> dict[str, str] | None:
            return None if data is None else {"base64": base64.b64encode(data).decode()}

        writes = [{"key": encoded(k), "value": encoded(v)} for k, v in pairs.items()]
        request = urllib.request.Request(
            f"http://{self.address}/api/v1/commit?keyspace={keyspace}",
            json.dumps({"writes": writes}).encode(),
            {"content-type": "application/json"},
        )
        with urllib.request.urlopen(request, timeout=60) as response:
            return int(json.load(response)["commit_ts"])

    def open(self, login: str = "", **state: str) -> None:
        fragment = urllib.parse.urlencode(state)
        self.browser.call("Page.navigate", url="about:blank")
        self.browser.call(
            "Page.navigate", url=f"http://{login}{self.address}/keys#{fragment}"
        )
        self.browser.evaluate("first")

    def browse(self, prefix: str, keyspace: str = "") -> None:
        for name, text in [("keyPrefix", prefix), ("keyspace", keyspace)]:
            self.browser.evaluate(
                f"document.forms.find.{name}.value = {json.dumps(text)}"
            )
        self.browser.evaluate("document.querySelector('#find button').click(); drawn()")

    def follow(self, selector: str, index: int = 0) -> None:
        self.browser.evaluate(FOLLOW % (json.dumps(selector), index))

    def texts(self, selector: str) -> Any:
        found = f"document.querySelectorAll({json.dumps(selector)})"
        return self.browser.evaluate(f"Array.from({found}, (it) => it.textContent)")

    def expect(self, selector: str, *wanted: str) -> None:
        """The elements have exactly these texts."""
        assert (texts := self.texts(selector)) == list(wanted), (selector, texts)

    def mentions(self, selector: str, part: str) -> None:
        assert part in (text := "".join(self.texts(selector))), (part, text)


def paging(page: Page) -> None:
    keys = [f"shop/{number:03}" for number in range(120)]
    page.write({key.encode(): b"for sale" for key in keys} | {b"vault": b"hush"})
    page.write({b"shop/other": b"elsewhere"}, "other")
    page.open()
    page.browse("shop/", "other")
    page.follow("#keys li a")
    page.expect("#keys li, pre", "shop/other", "elsewhere")
    page.browse("shop/", "unknown")
    page.mentions("#keys [role=alert]", "unknown")
    page.browse("nothing")
    page.mentions("#keys", "No transactional keys with this prefix")
    page.browse("shop/")
    page.expect("#keys li", *keys[:50])
    page.write({b"shop/later": b"not in the snapshot"})
    for link, start in [("#next", 50), ("#next", 100), ("#previous", 50)]:
        page.follow(link)
        page.expect("#keys li", *keys[start : start + 50])


def versions(page: Page) -> None:
    stored = rb'{"id":9007199254740993,"2":[1.10,1e999],"1":{},"id":"a\",{\\"}'
    stamps = [page.write({b"doc": value}) for value in [stored, b"", None]]
    page.browser.call("Emulation.setTimezoneOverride", timezoneId="UTC")
    page.open(prefix="doc")
    page.follow("#keys p a")
    page.mentions("#value", "No value")
    page.mentions("#versions li:first-child", "deleted")
    page.expect("#versions small", *map(str, reversed(stamps)))
    page.follow("#versions a", 1)
    page.mentions("#value", "An empty value")
    page.follow("#versions a", 2)
    time = datetime.fromtimestamp((stamps[0] >> 18) // 1000, UTC)
    page.mentions("#versions [aria-current=true]", f"{time:%H:%M:%S}")
    page.expect(
        "pre",
        '{\n  "id": 9007199254740993,\n  "2": [\n    1.10,\n    1e999\n  ],\n'
        '  "1": {},\n  "id": "a\\",{\\\\"\n}',
    )


def odd_keys(page: Page) -> None:
    texts = ["..", "..<img src=x>", "..Zoë 鍵 🔑", "..a+b&c=%41#?/../"]
    keys = {text.encode(): text for text in texts} | {
        b"..b\\x41": r"..b\\x41",
        "..c\u202e\n".encode(): r"..c\xe2\x80\xae\x0a",
        b"..\xc3(\xff\x00": r"..\xc3(\xff\x00",
    }
    keys[b"..\xff".ljust(4000, b"k")] = r"..\xff" + "k" * 3997
    page.write({key: text.encode() for key, text in keys.items()})
    page.open(prefix="..")
    page.expect("#keys li", *keys.values())
    for index, text in enumerate(keys.values()):
        page.follow("#keys li a", index)
        page.expect("#value h2, pre, img", text, text)


def large_values(page: Page) -> None:
    values = {
        "Text": b"x" * 2**20,
        "JSON": b"[" * 2000 + b"]" * 2000,
        "Binary": bytes(range(256)) * 2**14,
    }
    page.browser.resize(390)
    for kind, value in values.items():
        page.write({b"large": value})
        page.open(prefix="large", key="large")
        page.mentions("#value p", kind)
        page.mentions("#value p", "Only the beginning is shown")
        assert len(page.texts("pre")[0]) <= 65536
        assert page.browser.evaluate(DOWNLOAD) == len(value)
        assert page.browser.evaluate("document.documentElement.scrollWidth") == 390
    page.mentions("pre", "4d 4e 4f  @ABCDEFGHIJKLMNO\n0050  50 51")


def permissions(page: Page) -> None:
    """Needs the keys of `paging`, and a user who may only read `shop/`."""
    page.open("clerk:secret@", prefix="shop/")
    page.follow("#keys li a")
    page.expect("pre", "for sale")
    page.mentions("#versions", "1 version ")
    page.open("clerk:secret@", prefix="vault", key="vault")
    page.expect("pre, li")
    for section in ["keys", "value", "versions"]:
        page.mentions(f"#{section} [role=alert]", "clerk")


def main() -> None:
    address, screenshots, name = sys.argv[1:]
    cases = [paging, versions, odd_keys, large_values, permissions]
    with chromium("light", 1280) as browser:
        {case.__name__: case for case in cases}[name](Page(browser, address))
        browser.screenshot(Path(screenshots, f"keys-{name}.png"))


if __name__ == "__main__":
    main()
