"""Stands in for the kubelets, the DNS and the volumes of a cluster.

Runs the pods that the scheduler has placed, with their variables, volumes, probes and hooks, and
reports their state. A container that fails, or fails its liveness probe, is a fault.
"""

import base64
import re
import threading
import time
import urllib.error
from pathlib import Path
from typing import Any

from control_plane import ControlPlane
from engine import Container, Engine, until

CORE = "/api/v1/namespaces/default"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"


class Kubelet:
    def __init__(self, api: ControlPlane, engine: Engine) -> None:
        self.api = api
        self.engine = engine
        self.containers: dict[str, Container] = {}
        # In order: "hook POD", "stop POD" and "ready POD".
        self.events: list[str] = []
        self.faults: list[str] = []
        self._seen: set[str] = set()
        self._ending = threading.Event()
        self._thread = threading.Thread(target=self._watch, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._ending.set()
        self._thread.join()

    def _watch(self) -> None:
        while not self._ending.wait(0.5):
            self._publish_names()
            for claim in self._new(f"{CORE}/persistentvolumeclaims"):
                self._provide(claim)
            for pod in self._new(f"{CORE}/pods?fieldSelector=spec.nodeName!="):
                threading.Thread(target=self._run, args=[pod], daemon=True).start()

    def _new(self, path: str) -> list[Any]:
        items = self.api.call("GET", path)["items"]
        new = [item for item in items if item["metadata"]["uid"] not in self._seen]
        self._seen.update(item["metadata"]["uid"] for item in new)
        return new

    def _publish_names(self) -> None:
        """As in Kubernetes' DNS, only endpoints that count as ready have a name."""
        names = {}
        for part in self.api.call("GET", SLICES)["items"] or []:
            service = part["metadata"]["labels"]["kubernetes.io/service-name"]
            for endpoint in part["endpoints"] or []:
                if endpoint["conditions"]["ready"]:
                    host = f"{endpoint['hostname']}." if "hostname" in endpoint else ""
                    name = f"{host}{service}.default.svc.cluster.local"
                    names[name] = endpoint["addresses"][0]
        self.engine.publish(names)

    def _provide(self, claim: Any) -> None:
        metadata = claim["metadata"]
        spec = {
            "capacity": claim["spec"]["resources"]["requests"],
            "accessModes": claim["spec"]["accessModes"],
            "claimRef": {key: metadata[key] for key in ["namespace", "name", "uid"]},
            "hostPath": {"path": str(self.engine.volume(metadata["uid"]))},
        }
        volume = {"metadata": {"name": metadata["uid"]}, "spec": spec}
        self.api.call("POST", "/api/v1/persistentvolumes", volume)

    def _variables(self, pod: Any) -> dict[str, str]:
        (spec,) = pod["spec"]["containers"]
        variables = {}
        for service in self.api.call("GET", f"{CORE}/services")["items"]:
            name = service["metadata"]["name"].upper().replace("-", "_")
            address, port = (
                service["spec"]["clusterIP"],
                service["spec"]["ports"][0]["port"],
            )
            if address != "None":
                variables[f"{name}_SERVICE_HOST"] = address
                variables[f"{name}_SERVICE_PORT"] = str(port)
                variables[f"{name}_PORT"] = f"tcp://{address}:{port}"
                variables[f"{name}_PORT_{port}_TCP_ADDR"] = address
        for source in spec["envFrom"]:
            name = source["configMapRef"]["name"]
            variables.update(self.api.call("GET", f"{CORE}/configmaps/{name}")["data"])
        labels = pod["metadata"]["labels"]
        fields = {f"metadata.labels['{key}']": value for key, value in labels.items()}
        fields["metadata.name"] = pod["metadata"]["name"]
        fields["spec.nodeName"] = pod["spec"]["nodeName"]
        for entry in spec["env"]:
            if "valueFrom" in entry:
                value = fields.get(entry["valueFrom"]["fieldRef"]["fieldPath"], "")
            else:
                value = re.sub(
                    r"\$\((\w+)\)", lambda it: variables[it[1]], entry["value"]
                )
            variables[entry["name"]] = value
        return variables

    def _volume(self, pod: Any, name: str) -> Path:
        (volume,) = [it for it in pod["spec"]["volumes"] if it["name"] == name]
        if claim := volume.get("persistentVolumeClaim"):
            path = f"{CORE}/persistentvolumeclaims/{claim['claimName']}"
            return self.engine.volume(self.api.call("GET", path)["metadata"]["uid"])
        folder: Path = self.engine.folder / f"{pod['metadata']['uid']}-{name}"
        folder.mkdir()
        if secret := volume.get("secret"):
            data = self.api.call("GET", f"{CORE}/secrets/{secret['secretName']}")[
                "data"
            ]
            for file, content in data.items():
                (folder / file).write_bytes(base64.b64decode(content))
        elif "emptyDir" in volume:
            folder.chmod(0o777)
        else:
            path = f"{CORE}/configmaps/{volume['configMap']['name']}"
            for file, content in self.api.call("GET", path)["data"].items():
                (folder / file).write_text(content)
        return folder

    def _run(self, pod: Any) -> None:
        name = pod["metadata"]["name"]
        (spec,) = pod["spec"]["containers"]
        mounts = {
            it["mountPath"]: self._volume(pod, it["name"])
            for it in spec["volumeMounts"]
        }
        container = Container(self.engine, self._variables(pod), mounts)
        container.start(spec.get("command"), spec.get("args", []))
        self.containers[name] = container
        until("a live pod", lambda: probe(container, spec, "livenessProbe"))
        if self._serve(pod, container) and "lifecycle" in spec:
            self.events.append(f"hook {name}")
            hook = container.execute(spec["lifecycle"]["preStop"]["exec"]["command"])
            with container.log.open("a") as log:
                log.write(f"preStop: {hook.stdout}{hook.stderr}")
        self.events.append(f"stop {name}")
        if (status := container.stop()) != 0:
            self.faults.append(f"{name} ended with {status}")
        gone = {
            "gracePeriodSeconds": 0,
            "preconditions": {"uid": pod["metadata"]["uid"]},
        }
        try:
            self.api.call("DELETE", f"{CORE}/pods/{name}", gone)
        except urllib.error.HTTPError as error:
            assert error.code in (404, 409), "only a pod that is gone cannot be deleted"

    def _serve(self, pod: Any, container: Container) -> bool:
        """Probes until the pod is deleted. Returns whether the deletion leaves time for a hook."""
        name = pod["metadata"]["name"]
        (spec,) = pod["spec"]["containers"]
        readiness = spec["readinessProbe"]
        failures = readiness["failureThreshold"]
        reported = None
        while True:
            found = self.api.call(
                "GET", f"{CORE}/pods?fieldSelector=metadata.name={name}"
            )["items"]
            if not found or found[0]["metadata"]["uid"] != pod["metadata"]["uid"]:
                return False
            if "deletionTimestamp" in found[0]["metadata"]:
                return True
            if not probe(container, spec, "livenessProbe"):
                self.faults.append(f"{name} is not live")
            failures = 0 if probe(container, spec, "readinessProbe") else failures + 1
            is_ready = failures < readiness["failureThreshold"]
            if is_ready != reported:
                if is_ready:
                    self.events.append(f"ready {name}")
                self._report(name, container, is_ready)
                reported = is_ready
            time.sleep(readiness["periodSeconds"])

    def _report(self, name: str, container: Container, is_ready: bool) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}
        status = {"phase": "Running", "podIP": container.address, "conditions": [ready]}
        self.api.call("PATCH", f"{CORE}/pods/{name}/status", {"status": status})


def probe(container: Container, spec: Any, kind: str) -> bool:
    request = spec[kind]["httpGet"]
    (port,) = [
        it["containerPort"] for it in spec["ports"] if it["name"] == request["port"]
    ]
    return container.get(port, request["path"]) is not None
