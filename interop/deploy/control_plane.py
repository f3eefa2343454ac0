"""Kubernetes' own API server, controllers and scheduler, with three machines in three zones."""

import json
import os
import secrets
import ssl
import subprocess
import urllib.request
from http.client import HTTPResponse
from pathlib import Path
from typing import Any

from engine import HOST, shell, until

URL = "https://127.0.0.1:6443"
CONTROLLERS = (
    "statefulset,disruption,endpointslice,garbagecollector,serviceaccount,"
    "persistentvolume-binder,pvc-protection"
)


class ControlPlane:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.token = secrets.token_hex()
        self.processes: list[subprocess.Popen[bytes]] = []
        key, certificate = folder / "key.pem", folder / "certificate.pem"
        shell(
            "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=kubernetes"
            f" -addext subjectAltName=IP:127.0.0.1 -keyout {key} -out {certificate}"
        )
        trust = ssl.create_default_context(cafile=certificate)
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=trust)
        )
        (folder / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        self.kubeconfig = self._configure(certificate)

    def start_with_etcd(self) -> None:
        self._start(f"etcd --data-dir={self.folder}/etcd")
        self.start("http://127.0.0.1:2379", CONTROLLERS)
        self.add_machines()

    def start(self, stores: str, controllers: str) -> None:
        """Starts on the keys that are at these URLs; also after `stop`."""
        folder = self.folder
        key, certificate = folder / "key.pem", folder / "certificate.pem"
        self._start(
            f"kube-apiserver --etcd-servers={stores} --bind-address=127.0.0.1"
            f" --advertise-address={HOST} --service-cluster-ip-range=10.96.0.0/24"
            f" --tls-cert-file={certificate} --tls-private-key-file={key}"
            f" --token-auth-file={folder}/tokens --service-account-issuer={URL}"
            f" --service-account-key-file={key} --service-account-signing-key-file={key}"
            # On by default since 1.35.
            " --feature-gates=PodTopologyLabelsAdmission=true"
            " --disable-admission-plugins=TaintNodesByCondition"
        )
        until("the API server", self._is_ready)
        shared = f"--kubeconfig={self.kubeconfig} --leader-elect=false --secure-port=0"
        self._start(f"kube-controller-manager {shared} --controllers={controllers}")
        self._start(f"kube-scheduler {shared}")

    def add_machines(self) -> None:
        for zone in "abc":
            self._add_machine(zone)

    def _start(self, command: str) -> None:
        words = command.split()
        with (self.folder / f"{words[0]}.log").open("ab") as log:
            self.processes.append(subprocess.Popen(words, stdout=log, stderr=log))

    def _is_ready(self) -> bool:
        for process in self.processes:
            assert process.poll() is None, f"{process.args!r} has ended"
        try:
            return bool(self.call("GET", "/api/v1/namespaces/default"))
        except OSError:
            return False

    def _configure(self, certificate: Path) -> Path:
        """Leads kubectl and helm here, and keeps them away from the user's own files."""
        cluster = {"server": URL, "certificate-authority": str(certificate)}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [
                {"name": "test", "context": {"cluster": "test", "user": "test"}}
            ],
            "current-context": "test",
        }
        path = self.folder / "kubeconfig"
        path.touch(0o600)
        path.write_text(json.dumps(config))
        os.environ.update(KUBECONFIG=str(path), HOME=str(self.folder))
        return path

    def _add_machine(self, zone: str) -> None:
        name = f"machine-{zone}"
        labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}
        room = {"cpu": "8", "memory": "32Gi", "pods": "10"}
        machine = {
            "metadata": {"name": name, "labels": labels},
            "status": {"capacity": room, "allocatable": room},
        }
        self.call("POST", "/api/v1/nodes", machine)

    def call(self, method: str, path: str, body: object = None) -> Any:
        with self.open(method, path, body) as answer:
            return json.load(answer)

    def open(self, method: str, path: str, body: object = None) -> HTTPResponse:
        kind = "merge-patch+json" if method == "PATCH" else "json"
        request = urllib.request.Request(
            URL + path,
            None if body is None else json.dumps(body).encode(),
            {
                "Authorization": f"Bearer {self.token}",
                "Content-Type": f"application/{kind}",
            },
            method=method,
        )
        answer: HTTPResponse = self.opener.open(request, timeout=60)
        return answer

    def stop(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()
        self.processes.clear()
