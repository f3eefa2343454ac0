"""Three nodes with TLS and users behind nginx, and a plain node, as processes."""

import os
import socket
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from string import Template

import httpx

ROOT = Path(__file__).parents[2]
USER = "app"
PASSWORD = "sécret: 1"

# Among the accounts of test_failures.py, so that transfers span regions.
REGION_BORDER = "bank/account/4"

# Long enough for a busy machine.
PATIENCE_S = 120

SECURITY = """\
[security]
ca-path = "ca.pem"
cert-path = "node.pem"
key-path = "node.key"
client-cert-optional = true
"""


def until(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    failure = None
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except (httpx.HTTPError, subprocess.CalledProcessError) as error:
            failure = error
        time.sleep(0.05)
    raise AssertionError(f"{what}: not within {PATIENCE_S} s ({failure})")


def free_addresses() -> Iterator[str]:
    """Below the ephemeral ports, so that no connection takes the port of a killed node."""
    for port in range(22000 + os.getpid() % 1000 * 10, 32768):
        with suppress(OSError):
            socket.create_server(("127.0.0.1", port)).close()
            yield f"127.0.0.1:{port}"


class Servers:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.ca = directory / "ca.pem"
        free = free_addresses()
        self.nodes = [next(free) for _ in range(3)]
        self.proxy, self.plain = next(free), next(free)
        self._running: dict[str, subprocess.Popen[bytes]] = {}
        self._write_certificates()
        self.http = httpx.Client(
            verify=ssl.create_default_context(cafile=self.ca),
            auth=(USER, PASSWORD),
            timeout=PATIENCE_S,
            limits=httpx.Limits(max_keepalive_connections=0),
            trust_env=False,
        )

    def start_all(self) -> None:
        (self.directory / "node.toml").write_text(SECURITY)
        for node in range(3):
            self._spawn_member(node)
        self._spawn_node("plain", self.plain)
        self._spawn_nginx()
        self._await_health()
        self.pontoon("ctl", "split", "2", REGION_BORDER)
        self._add_users()
        for address in (*self.nodes, self.proxy):
            self._await_reads(f"https://{address}")
        self._await_health()
        self._await_reads(f"http://{self.plain}")

    def stop_all(self) -> None:
        for name in list(self._running):
            self._kill(name)

    def kill(self, node: int) -> None:
        self._kill(f"node-{node}")

    def start(self, node: int) -> None:
        self._spawn_member(node)
        self._await_reads(f"https://{self.nodes[node]}")

    def pontoon(self, command: str, *arguments: str | Path, stdin: str = "") -> str:
        """Runs a command of the binary as root."""
        root = ("--ca", "ca.pem", "--cert", "root.pem", "--key", "root.key")
        nodes = ("--addr", ",".join(self.nodes))
        return self._run(
            os.environ["PONTOON"], command, *nodes, *root, *arguments, stdin=stdin
        )

    def _write_certificates(self) -> None:
        def certify(name: str, arguments: str) -> None:
            command = (
                "openssl req -x509 -config /dev/null -noenc -days 1 -newkey ec"
                " -pkeyopt ec_paramgen_curve:P-256"
                f" -subj /CN={name} -keyout {name}.key -out {name}.pem {arguments}"
            )
            self._run(*command.split())

        authority = "-addext basicConstraints=critical,CA:TRUE"
        certify("ca", f"{authority} -addext keyUsage=keyCertSign")
        signed = "-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE"
        certify("node", f"{signed} -addext subjectAltName=IP:127.0.0.1,DNS:pontoon")
        certify("root", signed)
        certify(USER, signed)

    def _add_users(self) -> None:
        self.pontoon("ctl", "users", "add", "root", "--role", "root", stdin=PASSWORD)
        for user, permission in ((USER, "readwrite"), ("reader", "read")):
            self.pontoon("ctl", "roles", "add", user)
            self.pontoon("ctl", "roles", "grant", user, permission, "--all")
            self.pontoon("ctl", "users", "add", user, "--role", user, stdin=PASSWORD)
        until("authentication", lambda: self.pontoon("ctl", "auth", "enable"))

    def _await_health(self) -> None:
        until("a healthy cluster", lambda: self.pontoon("ctl", "health"))

    def _await_reads(self, url: str) -> None:
        scan = f"{url}/api/v1/kv?limit=1"
        until(f"reads at {url}", lambda: self.http.get(scan).raise_for_status())

    def _spawn_nginx(self) -> None:
        template = Template(Path(__file__).with_name("nginx.conf").read_text())
        nodes = " ".join(f"server {address} max_fails=0;" for address in self.nodes)
        config = template.substitute(nodes=nodes, address=self.proxy)
        (self.directory / "nginx.conf").write_text(config)
        self._spawn("nginx", "nginx", "-p", self.directory, "-c", "nginx.conf")

    def _spawn_member(self, node: int) -> None:
        join = ("--join", ",".join(self.nodes), "--bootstrap-expect", "3")
        self._spawn_node(f"node-{node}", self.nodes[node], "--config=node.toml", *join)

    def _spawn_node(self, name: str, address: str, *flags: str) -> None:
        start = (os.environ["PONTOON"], "start", "--until-stdin-closes")
        self._spawn(name, *start, "--listen", address, "--data-dir", name, *flags)

    def _spawn(self, name: str, *command: str | Path) -> None:
        assert name not in self._running, f"{name} is running"
        with (self.directory / f"{name}.log").open("ab") as log:
            self._running[name] = subprocess.Popen(
                command,
                cwd=self.directory,
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
            )

    def _kill(self, name: str) -> None:
        with self._running.pop(name) as process:
            process.kill()

    def _run(self, *command: str | Path, stdin: str = "") -> str:
        return subprocess.check_output(
            command, cwd=self.directory, input=stdin, text=True, timeout=PATIENCE_S
        )
