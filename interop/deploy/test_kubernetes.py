"""The chart in the life of one cluster with TLS. The tests build on each other."""

import json
import shlex
import signal
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from control_plane import ControlPlane
from engine import REPOSITORY, Container, Engine, shell, until
from how_to import command
from kubelet import CORE, Kubelet

PODS = ["pontoon-0", "pontoon-1", "pontoon-2"]
RENDER = "helm template db ops/helm/pontoon --set image.repository=r"


class Operator:
    """A person with the how-to, in a folder that has `ops`."""

    def __init__(self, kubelet: Kubelet, folder: Path) -> None:
        self.kubelet = kubelet
        self.folder = folder
        (folder / "ops").symlink_to(REPOSITORY / "ops")

    def types(self, part: str) -> str:
        line = command(part)
        # A real kubelet would serve this request.
        if line.startswith("kubectl exec"):
            _, _, pod, _, *words = shlex.split(line)
            return self.kubelet.containers[pod].execute(words).stdout
        return shell(line, self.folder)

    def tool(self, pod: str, *words: str) -> subprocess.CompletedProcess[str]:
        return self.kubelet.containers[pod].execute(["pontoon", *words])

    def evicts(self, pod: str) -> None:
        eviction = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": pod},
        }
        self.kubelet.api.call("POST", f"{CORE}/pods/{pod}/eviction", eviction)

    def waits_for_stores(self, count: int) -> None:
        healthy = f"healthy: {count} of {count}"
        until("health", lambda: healthy in self.types("-- pontoon ctl health"))
        assert self.kubelet.faults == []

    def identities(self) -> list[tuple[int, int]]:
        return [self.kubelet.containers[pod].identity() for pod in PODS]


@pytest.fixture(scope="module")
def operator(
    engine: Engine, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Operator]:
    api = ControlPlane(tmp_path_factory.mktemp("kubernetes"))
    api.start_with_etcd()
    kubelet = Kubelet(api, engine)
    shell(
        "kubectl label namespace default pod-security.kubernetes.io/enforce=restricted"
    )
    yield Operator(kubelet, tmp_path_factory.mktemp("operator"))
    kubelet.stop()
    api.stop()


def test_other_values_are_accepted_and_wrong_ones_named(operator: Operator) -> None:
    shell(
        f"{RENDER},image.tag=7,replicas=1,apiVersion=2,storage.className=fast"
        " --set 'extraArgs={--cores=4},extraEnv[0].name=A,extraEnv[0].value=b,podAnnotations.a=b'"
        " --set 'nodeSelector.disk=ssd,priorityClassName=high,image.pullSecrets[0].name=s'"
        " | kubectl create --dry-run=server -f -"
    )
    assert "'replica' not allowed" in shell(f"! {RENDER},replica=5 2>&1")
    assert "set image.repository" in shell(f"! {RENDER},image.repository= 2>&1")


def test_a_tag_of_digits_in_a_values_file_stays_as_it_is(operator: Operator) -> None:
    assert ':20261230"' in shell(f"echo 'image: {{tag: 20261230}}' | {RENDER} -f -")


def test_the_objects_for_prometheus_are_rendered(operator: Operator) -> None:
    _, settings = command("monitoring.podMonitor").split("--reuse-values")
    read = "kubectl label --local -f - read=yes -o jsonpath='{.kind} {.spec.groups[0].name},'"
    kinds = shell(f"{RENDER} {settings} | {read}").split(",")
    assert {"PodMonitor ", "PrometheusRule pontoon"} <= set(kinds)


def test_three_pods_found_one_cluster_in_three_zones(operator: Operator) -> None:
    for part in ["/CN=authority", "/CN=pontoon", "create secret", "helm install"]:
        operator.types(part)
    operator.waits_for_stores(3)
    assert operator.types("-- pontoon shell") == "ok\n"
    assert len({cluster for cluster, _ in operator.identities()}) == 1

    service = "--addr=pontoon.default.svc.cluster.local:2379"
    stores = json.loads(
        operator.tool("pontoon-1", "ctl", service, "stores", "--json").stdout
    )
    labels = [label for it in stores["stores"] for label in it["store"]["labels"]]
    assert sorted(it["value"] for it in labels if it["key"] == "zone") == [
        "a",
        "b",
        "c",
    ]
    pod = operator.kubelet.containers["pontoon-0"]
    assert "pontoon_certificate_expiry" in (pod.get(20180, "/metrics") or "")
    assert pod.get(2379, "/metrics") is None, "this port needs a certificate"
    assert "ignored" not in pod.log.read_text()


def test_an_upgrade_restarts_one_pod_at_a_time_and_loses_no_write(
    operator: Operator,
) -> None:
    before = operator.identities()
    pod = operator.kubelet.containers["pontoon-0"]
    tls = {"/etc/pontoon/tls": pod.root / "etc/pontoon/tls"}
    client = Container(operator.kubelet.engine, pod.variables, tls)
    put = ["pontoon", "shell", "--addr", pod.variables["PONTOON_JOIN"], "-e"]
    done = threading.Event()
    results: list[subprocess.CompletedProcess[str]] = []

    def write() -> None:
        while not done.wait(0.5):
            results.append(client.execute([*put, f"put w{len(results):04} 1"]))

    writing = threading.Thread(target=write)
    writing.start()
    operator.kubelet.events.clear()
    try:
        operator.types("image.tag")
    finally:
        done.set()
        writing.join()
    steps = ["hook", "stop", "ready"]
    assert operator.kubelet.events == [
        f"{step} {pod}" for pod in PODS[::-1] for step in steps
    ]
    assert "may stop: every region keeps a majority" in pod.log.read_text()
    assert results and [it.stderr for it in results if it.returncode != 0] == []
    scanned = operator.tool("pontoon-1", "shell", "-e", "scan w x 10000").stdout
    assert len(scanned.splitlines()) == len(results)
    assert operator.identities() == before
    operator.waits_for_stores(3)


def test_the_budget_and_the_hook_keep_the_majority(operator: Operator) -> None:
    kubelet = operator.kubelet
    frozen = kubelet.containers["pontoon-1"].process
    assert frozen is not None
    kubelet.events.clear()
    # Kubernetes still takes the frozen pod for ready, and allows one eviction.
    frozen.send_signal(signal.SIGSTOP)
    try:
        operator.evicts("pontoon-2")
        until("the hook", lambda: "hook pontoon-2" in kubelet.events)
        with pytest.raises(OSError, match="429"):
            operator.evicts("pontoon-0")
        # Two failed probes take longer than a hook that agrees.
        until("failed probes", lambda: len(kubelet.faults) >= 2)
        assert "stop pontoon-2" not in kubelet.events
    finally:
        frozen.send_signal(signal.SIGCONT)
    until("a new pod", lambda: "ready pontoon-2" in kubelet.events)
    assert set(kubelet.faults) == {"pontoon-1 is not live"}
    kubelet.faults.clear()
    operator.waits_for_stores(3)


def test_the_founder_loses_its_volume_and_rejoins(operator: Operator) -> None:
    cluster, store = operator.identities()[0]
    operator.kubelet.events.clear()
    operator.types("delete pvc data-pontoon-0")
    operator.types("delete pod")
    until("a new pod", lambda: "ready pontoon-0" in operator.kubelet.events)
    operator.waits_for_stores(3)
    assert (
        operator.identities()[0][0] == cluster and operator.identities()[0][1] != store
    )
    assert operator.tool("pontoon-0", "shell", "-e", "get hello").stdout == '"world"\n'


def test_a_fourth_pod_joins_and_leaves_without_a_restart_of_the_others(
    operator: Operator,
) -> None:
    kubelet = operator.kubelet
    kubelet.events.clear()
    operator.types("replicas=4")
    operator.waits_for_stores(4)
    store = str(kubelet.containers["pontoon-3"].identity()[1])
    assert operator.tool("pontoon-0", "ctl", "remove-store", store).returncode == 0
    operator.types("replicas=3")
    operator.types("delete pvc data-pontoon-3")
    assert {event.split()[1] for event in kubelet.events} == {"pontoon-3"}
    operator.waits_for_stores(3)


def test_an_uninstall_does_not_wait_and_the_next_install_has_the_data(
    operator: Operator,
) -> None:
    before = operator.identities()
    operator.types("helm uninstall")
    until(
        "no pods", lambda: not operator.kubelet.api.call("GET", f"{CORE}/pods")["items"]
    )
    operator.types("helm install")
    operator.waits_for_stores(3)
    assert operator.identities() == before
