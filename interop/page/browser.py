"""Opens the web page in Chromium and prints, as JSON, what the browser has drawn and when.

    browser.py URL [light|dark] [SCREENSHOT.png]

The script speaks the DevTools protocol over a pipe, and so needs no package and no port.
"""

import base64
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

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
    "--window-size=1280,900",
]

# Runs before the page's own script. The promise resolves in the frame after the first drawing.
WATCH = """
window.drawn = new Promise((resolve) => new MutationObserver((_, observer) => {
  if (!document.getElementById('about')?.textContent) return;
  observer.disconnect();
  requestAnimationFrame(() => setTimeout(() => resolve(performance.now())));
}).observe(document, { childList: true, subtree: true }));
"""

# Selects the map of writes, then reads the colours from the browser.
LOOK = """
window.drawn.then((ms) => {
  document.querySelector('[name=measure][value="1"]').click();
  const canvas = document.getElementById('canvas');
  const image = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height);
  const colours = [...new Set(new Uint32Array(image.data.buffer))];
  const hex = (pixel) => [0, 8, 16].map((bits) => (256 + ((pixel >> bits) & 255)).toString(16));
  const brightness = (css) => css.match(/\\d+/g).slice(0, 3).reduce((a, b) => a + +b, 0) / 765;
  const style = getComputedStyle(document.documentElement);
  return {
    drawn_ms: Math.round(ms),
    ground_brightness: brightness(style.backgroundColor),
    ink_brightness: brightness(style.color),
    map_is_shown: canvas.clientHeight > 0,
    map_colours: colours.map((pixel) => '#' + hex(pixel).map((byte) => byte.slice(1)).join('')),
    ramp: style.getPropertyValue('--heat').trim().split(/\\s+/),
    text: document.body.innerText,
  };
})
"""


class Browser:
    """A headless Chromium with one tab."""

    def __init__(self, profile):
        flags = [*FLAGS, f"--user-data-dir={profile}"]
        if os.geteuid() == 0:
            flags.append("--no-sandbox")
        # Chromium reads commands from descriptor 3, and writes answers to descriptor 4.
        script = f'exec timeout {PATIENCE_S} chromium "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1'
        command = ["sh", "-c", script, "sh", *flags]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        self.unread = b""
        self.number = 0
        self.session = {}
        tab = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **tab)

    def call(self, method, **params):
        """Sends a command and returns its result."""
        self.number += 1
        command = {
            "id": self.number,
            "method": method,
            "params": params,
            **self.session,
        }
        self.process.stdin.write(json.dumps(command).encode() + b"\0")
        self.process.stdin.flush()
        while (message := self.receive()).get("id") != self.number:
            pass
        if "error" in message or "exceptionDetails" in message["result"]:
            sys.exit(f"{method} failed: {message}")
        return message["result"]

    def receive(self):
        """Returns the next answer or event."""
        while b"\0" not in self.unread:
            more = self.process.stdout.read1()
            if not more:
                sys.exit(
                    f"Chromium has ended, or has not drawn the page within {PATIENCE_S} s"
                )
            self.unread += more
        message, self.unread = self.unread.split(b"\0", 1)
        return json.loads(message)

    def close(self):
        """Chromium ends when its pipe is closed."""
        self.process.stdin.close()
        self.process.stdout.read()
        self.process.wait()


def look(browser, url, scheme="light", screenshot=None):
    """Returns the result of LOOK."""
    browser.call("Page.enable")
    features = [{"name": "prefers-color-scheme", "value": scheme}]
    browser.call("Emulation.setEmulatedMedia", features=features)
    browser.call("Page.addScriptToEvaluateOnNewDocument", source=WATCH)
    browser.call("Page.navigate", url=url)
    seen = browser.call(
        "Runtime.evaluate", expression=LOOK, awaitPromise=True, returnByValue=True
    )
    if screenshot:
        image = browser.call("Page.captureScreenshot", captureBeyondViewport=True)
        Path(screenshot).write_bytes(base64.b64decode(image["data"]))
    return seen["result"]["value"]


def main():
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile:
        browser = Browser(profile)
        try:
            print(json.dumps(look(browser, *sys.argv[1:])))
        finally:
            browser.close()


if __name__ == "__main__":
    main()
