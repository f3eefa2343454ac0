"""Opens the web page in Chromium and prints, as JSON, what the browser has drawn and when.

The script speaks the DevTools protocol over a pipe, and so needs no package and no port.
"""

import argparse
import base64
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any

PATIENCE_S = 60

FLAGS = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--remote-debugging-pipe",
    "--hide-scrollbars",
]

# Runs before the page's own script. The promise resolves after the first frame in which no visible
# part of the page waits for data.
WATCH = """
window.drawn = () => new Promise(function look(resolve) {
  requestAnimationFrame(() => setTimeout(() => {
    const waits = [...document.querySelectorAll('[aria-busy=true]')].some((part) => part.checkVisibility());
    if (waits || !document.getElementById('about')?.textContent) look(resolve);
    else resolve(performance.now());
  }));
});
window.first = drawn();
"""

# The actions of a user, each of which ends with a new view.
FIND = """
first.then(() => new Promise((resolve) => {
  addEventListener('hashchange', resolve);
  document.getElementById('key').value = %s;
  document.querySelector('#find button').click();
})).then(drawn)
"""
CLICK = """
first.then(() => new Promise((resolve) => {
  addEventListener('hashchange', resolve);
  const target = document.querySelector(%s);
  const { left, top } = target.getBoundingClientRect();
  target.dispatchEvent(new MouseEvent('click', { clientX: left + 2, clientY: top + 2 }));
})).then(drawn)
"""

# Selects the map of writes, then reads texts and colours from the browser.
LOOK = """
first.then((ms) => {
  document.querySelector('[name=measure][value="1"]').click();
  const hex = (pixel) => [0, 8, 16].map((bits) => (256 + ((pixel >> bits) & 255)).toString(16).slice(1));
  const colours = (canvas) => {
    if (!canvas.checkVisibility()) return [];
    const image = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height);
    return [...new Set(new Uint32Array(image.data.buffer))].map((pixel) => '#' + hex(pixel).join(''));
  };
  const brightness = (css) => css.match(/\\d+/g).slice(0, 3).reduce((a, b) => a + +b, 0) / 765;
  const style = getComputedStyle(document.documentElement);
  const palette = (name) => style.getPropertyValue(name).trim().split(/\\s+/);
  const charts = [...document.querySelectorAll('#charts canvas')];
  return {
    drawn_ms: Math.round(ms),
    ground_brightness: brightness(style.backgroundColor),
    ink_brightness: brightness(style.color),
    overflows: document.documentElement.scrollWidth > document.documentElement.clientWidth,
    height: document.documentElement.scrollHeight,
    map_colours: colours(document.getElementById('canvas')),
    ramp: palette('--heat'),
    grid: document.getElementById('grid').ariaLabel,
    grid_tones: ['calm', 'warn', 'bad'].filter((tone) => colours(grid).includes(palette(`--${tone}`)[0])),
    charts: charts.map((chart) => chart.ariaLabel),
    text: document.body.innerText,
  };
})
"""


class Browser:
    """A headless Chromium with one tab."""

    def __init__(self, profile: str) -> None:
        flags = [*FLAGS, f"--user-data-dir={profile}"]
        if os.geteuid() == 0:
            flags.append("--no-sandbox")
        # Chromium reads commands from descriptor 3, and writes answers to descriptor 4.
        script = f'exec timeout {PATIENCE_S} chromium "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1'
        command = ["sh", "-c", script, "sh", *flags]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        assert self.process.stdin and self.process.stdout
        self.commands: IO[bytes] = self.process.stdin
        self.answers: IO[bytes] = self.process.stdout
        self.unread = b""
        self.number = 0
        self.complaints: list[str] = []
        self.session: dict[str, Any] = {}
        tab = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **tab)

    def call(self, method: str, **params: Any) -> dict[str, Any]:
        """Sends a command and returns its result."""
        self.number += 1
        command = {
            "id": self.number,
            "method": method,
            "params": params,
            **self.session,
        }
        self.commands.write(json.dumps(command).encode() + b"\0")
        self.commands.flush()
        while (message := self.receive()).get("id") != self.number:
            self.note(message.get("method"), message.get("params", {}))
        if "error" in message or "exceptionDetails" in message["result"]:
            sys.exit(f"{method} failed: {message}")
        return dict(message["result"])

    def evaluate(self, script: str) -> Any:
        """Returns the value of a promise."""
        answer = self.call(
            "Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True
        )
        return answer["result"].get("value")

    def resize(self, width: int) -> None:
        """Sets the window's width in pixels."""
        window = {"width": width, "height": 900, "deviceScaleFactor": 1}
        self.call("Emulation.setDeviceMetricsOverride", mobile=False, **window)

    def screenshot(self, path: Path, **options: Any) -> None:
        """Saves the window as a PNG file."""
        image = self.call("Page.captureScreenshot", **options)
        path.write_bytes(base64.b64decode(image["data"]))

    def note(self, event: str | None, params: dict[str, Any]) -> None:
        """Keeps errors of the script, and whatever the page's own policy forbids."""
        if event == "Runtime.exceptionThrown":
            self.complaints.append(json.dumps(params["exceptionDetails"]))
        elif event == "Log.entryAdded" and params["entry"]["source"] == "security":
            self.complaints.append(params["entry"]["text"])

    def receive(self) -> dict[str, Any]:
        """Returns the next answer or event."""
        while b"\0" not in self.unread:
            more = os.read(self.answers.fileno(), 1 << 20)
            if not more:
                sys.exit(f"no page within {PATIENCE_S} s: {self.complaints}")
            self.unread += more
        message, self.unread = self.unread.split(b"\0", 1)
        return dict(json.loads(message))

    def close(self) -> None:
        """Chromium ends when its pipe is closed."""
        self.commands.close()
        self.answers.read()
        self.process.wait()


@contextmanager
def chromium(scheme: str, width: int) -> Iterator[Browser]:
    """A browser whose pages run WATCH. Fails at the end if it has complained."""
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        browser = Browser(profile)
        try:
            for domain in ["Page", "Runtime", "Log"]:
                browser.call(f"{domain}.enable")
            features = [{"name": "prefers-color-scheme", "value": scheme}]
            browser.call("Emulation.setEmulatedMedia", features=features)
            browser.resize(width)
            browser.call("Page.addScriptToEvaluateOnNewDocument", source=WATCH)
            yield browser
        finally:
            browser.close()
    if browser.complaints:
        sys.exit(f"the browser complains: {browser.complaints}")


def look(browser: Browser, flags: argparse.Namespace) -> Any:
    """Returns the result of LOOK."""
    browser.call("Page.navigate", url=flags.url)
    for action, argument in [(FIND, flags.find), (CLICK, flags.click)]:
        if argument is not None:
            browser.evaluate(action % json.dumps(argument))
    seen = browser.evaluate(LOOK)
    if flags.screenshot:
        size = {"width": flags.width, "height": flags.height or seen["height"]}
        clip = {"x": 0, "y": 0, "scale": 1, **size}
        browser.screenshot(flags.screenshot, captureBeyondViewport=True, clip=clip)
    return seen


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url")
    parser.add_argument("--scheme", choices=["light", "dark"], default="light")
    parser.add_argument("--width", type=int, default=1280)
    parser.add_argument("--screenshot", type=Path, metavar="FILE.png")
    parser.add_argument("--height", type=int, help="of the screenshot; all by default")
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--find", metavar="KEY", help="look a key up first")
    action.add_argument("--click", metavar="SELECTOR", help="follow a link first")
    flags = parser.parse_args()
    with chromium(flags.scheme, flags.width) as browser:
        seen = look(browser, flags)
    print(json.dumps(seen))


if __name__ == "__main__":
    main()
