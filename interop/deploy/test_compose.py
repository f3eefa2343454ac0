"""The services as `docker-compose config` renders them."""

import json
import shlex
import shutil
from typing import Any

from engine import Container, Engine, shell, until
from how_to import command


def start(engine: Engine, service: Any) -> Container:
    mounts = {it["target"]: engine.volume(it["source"]) for it in service["volumes"]}
    container = Container(engine, service["environment"], mounts)
    container.start(service.get("entrypoint"), service.get("command") or [])
    return container


def test_the_image_serves_when_it_is_told_nothing(engine: Engine) -> None:
    volume = {"source": "single", "target": "/var/lib/pontoon"}
    node = start(engine, {"environment": {}, "volumes": [volume]})
    put = ["pontoon", "shell", "-e", "put a 1"]
    until("a put", lambda: node.execute(put).returncode == 0)
    assert node.stop() == 0


def test_three_services_found_a_cluster_and_a_wiped_one_rejoins(engine: Engine) -> None:
    rendered = shell("cd ops && docker-compose config --format json")
    services = json.loads(rendered)["services"]
    nodes: dict[str, Container] = {}

    def is_healthy(name: str) -> bool:
        _, *check = services[name]["healthcheck"]["test"]
        return nodes[name].execute(check).returncode == 0

    def execute(part: str) -> str:
        name, *words = shlex.split(command(f"docker compose exec {part}"))[3:]
        return nodes[name].execute(words).stdout

    def up(*names: str) -> None:
        nodes.update({name: start(engine, services[name]) for name in names})
        engine.publish({name: node.address for name, node in nodes.items()})
        until("healthy services", lambda: all(map(is_healthy, names)))
        until(
            "three stores",
            lambda: "healthy: 3 of 3" in execute("pontoon-1 pontoon ctl"),
        )

    up("pontoon-3", "pontoon-2", "pontoon-1")
    assert execute("pontoon-1 pontoon shell") == "ok\n"
    cluster, store = nodes["pontoon-1"].identity()

    assert nodes["pontoon-1"].stop() == 0
    shutil.rmtree(engine.volume("data-1"))
    up("pontoon-1")
    assert nodes["pontoon-1"].identity()[1] != store
    assert {node.identity()[0] for node in nodes.values()} == {cluster}
    assert execute("pontoon-3 pontoon shell") == '"world"\n'
    assert [node.stop() for node in nodes.values()] == [0, 0, 0]
