"""Kubernetes without nodes: a real API server and real controllers, and a stand-in for the kubelets and for DNS."""

import base64
import json
import re
import ssl
import subprocess
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPSConnection
from itertools import count
from pathlib import Path
from typing import Any

from tests.deploy.image import Container, unpack
from tests.deploy.machines import PROGRAM, SUBNET, Machine, Network, stop
from tests.deploy.site import HOME, add_operator
from tests.kit.programs import require_tool

from fastpaxos_live.testing import WAIT_S, wait_until

PODS = "/api/v1/namespaces/fastpaxos/pods"
CLAIMS = "/api/v1/namespaces/fastpaxos/persistentvolumeclaims"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/fastpaxos/endpointslices"
TOKEN = "of-this-test"
LONG_AGO = "2000-01-01T00:00:00Z"
KUBECONFIG = {
    "current-context": "test",
    "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
    "clusters": [{"name": "test", "cluster": {"server": "https://127.0.0.1:6443", "insecure-skip-tls-verify": True}}],
    "users": [{"name": "test", "user": {"token": TOKEN}}],
}
SERVERS = f"""
    etcd --data-dir /run/etcd --log-level error &
    kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address {SUBNET}.1 \
        --cert-dir /run/certificates --token-auth-file /run/tokens --service-cluster-ip-range 10.96.0.0/24 \
        --disable-admission-plugins StorageObjectInUseProtection \
        --service-account-issuer https://test --service-account-key-file /run/key \
        --service-account-signing-key-file /run/key > /run/kube-apiserver.log 2>&1
"""
CONTROLLERS = f"""
    kube-controller-manager --kubeconfig {HOME}/.kube/config --secure-port 0 --leader-elect=false \
        --controllers statefulset,deployment,replicaset,job,disruption,serviceaccount,endpointslice,garbagecollector \
        > /run/kube-controller-manager.log 2>&1
"""


@dataclass
class Pod:
    container: Container
    arguments: list[str]
    process: subprocess.Popen
    has_started: bool = False
    is_ready: bool | None = None


class Cluster:
    """The control plane is on the loopback of the machine `control`. Pods change only during `step`."""

    def __init__(self, network: Network, *more_tools: str) -> None:
        names = ("etcd", "kube-apiserver", "kube-controller-manager", "kubectl", *more_tools)
        tools = [Path(require_tool(name)) for name in names]
        self.shared = network.place / "shared"  # the volume of a claim that is not a replica's
        self.shared.mkdir()
        self.network = network
        self.control = network.add("control", [tool.resolve().parent for tool in tools])
        self.pods: dict[str, Pod] = {}
        self.stops: list[tuple[str, list[str]]] = []  # each pod that was stopped, and the others that were ready then
        self._addresses = (f"{SUBNET}.{number}" for number in count(100))
        add_operator(self.control)
        self.control.run(f"""
            ln -sf {PROGRAM} {" ".join(str(tool.resolve()) for tool in tools)} /usr/local/sbin
            {require_tool("openssl")} genrsa -out /run/key; echo {TOKEN},admin,1,system:masters > /run/tokens
            mkdir -m 777 {HOME}/.kube; echo '{json.dumps(KUBECONFIG)}' > {HOME}/.kube/config""")
        self.control.start(["sh", "-c", SERVERS])
        wait_until(lambda: self.request("GET", "/readyz")[0] == 200, "the API server", 3 * WAIT_S)
        self.control.start(["sh", "-c", CONTROLLERS])

    def request(self, method: str, path: str, body: object = None) -> tuple[int, str]:
        def request() -> tuple[int, str]:
            kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # the server has just made up its certificate
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            with closing(HTTPSConnection("127.0.0.1", 6443, timeout=WAIT_S, context=context)) as connection:
                connection.request(method, path, None if body is None else json.dumps(body),
                                   {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind})
                response = connection.getresponse()
                return response.status, response.read().decode()

        return self.control.call(request)

    def api(self, method: str, path: str, body: object = None) -> Any:
        status, text = self.request(method, path, body)
        assert status < 300, text
        return json.loads(text)

    def endpoints(self, service: str) -> dict[str, str]:
        """Return the addresses to which a service leads, by pod."""
        slices = self.api("GET", f"{SLICES}?labelSelector=kubernetes.io/service-name={service}")["items"]
        return {
            endpoint["targetRef"]["name"]: endpoint["addresses"][0]
            for one in slices for endpoint in one["endpoints"] or () if endpoint["conditions"]["ready"]
        }  # fmt: skip

    def step(self) -> None:
        """Start, probe and stop pods, and publish their names."""
        for said in self.api("GET", PODS)["items"]:
            name = said["metadata"]["name"]
            if said["status"]["phase"] in ("Succeeded", "Failed"):
                if "deletionTimestamp" in said["metadata"]:  # it has ended just as it was deleted
                    self.request("DELETE", f"{PODS}/{name}?gracePeriodSeconds=0")
                continue
            if "deletionTimestamp" in said["metadata"]:
                self._stop(name, said["spec"])
            elif name not in self.pods:
                self._start(name, said)
            elif said["spec"]["restartPolicy"] == "Never":
                self._note_end(name)
            else:
                self._probe(name, said["spec"])
        names = self._names()
        for pod in self.pods.values():
            pod.container.machine.know(names)

    def _names(self) -> dict[str, str]:
        names = {
            f"{pod}.{service}.fastpaxos.svc": address
            for service in ("peers", "witnesses")
            for pod, address in self.endpoints(service).items()
        }
        if ready := self.endpoints("client"):
            names["client.fastpaxos.svc"] = min(ready.values())
        return names

    def _stop(self, name: str, spec: dict[str, Any]) -> None:
        if stopping := self.pods.pop(name, None):
            self.stops.append((name, [other for other, pod in self.pods.items() if pod.is_ready]))
            code = stop(stopping.process, timeout=spec["terminationGracePeriodSeconds"])
            # An archiver whose cell has gone first can't know that the archive has all.
            is_unsure = code == 1 and name.startswith("archiver") and not self.endpoints("client")
            assert code == 0 or is_unsure or spec["restartPolicy"] == "Never"
        self.request("DELETE", f"{PODS}/{name}?gracePeriodSeconds=0")

    def _node_for(self, name: str, spec: dict[str, Any]) -> Machine | None:
        """Return the machine with the pod's volume, or a new one; None while that volume is missing or in use."""
        for volume in spec["volumes"]:
            if volume["name"] == "data":
                claim = volume["persistentVolumeClaim"]["claimName"]
                if self.request("PATCH", f"{CLAIMS}/{claim}/status", {"status": {"phase": "Bound"}})[0] != 200:
                    return None
                name = claim.removeprefix("data-")
        if name not in self.network.machines:
            self.api("POST", "/api/v1/nodes", {"metadata": {"name": name}})
            unpack(self.network, name, [self.shared])
        machine = self.network.machines[name]
        is_busy = any(pod.container.machine is machine and pod.process.poll() is None for pod in self.pods.values())
        return None if is_busy else machine

    def _start(self, name: str, said: dict[str, Any]) -> None:
        spec, (container,) = said["spec"], said["spec"]["containers"]
        security = spec["securityContext"]
        if (machine := self._node_for(name, spec)) is None:
            return
        self.api("POST", f"{PODS}/{name}/binding", {"metadata": {"name": name}, "target": {"name": machine.name}})
        machine.address = next(self._addresses)  # each pod gets a new one, and its name comes later
        machine.run(f"ip address flush dev eth0; ip address add {machine.address}/24 dev eth0")
        volumes = {volume["name"]: volume for volume in spec["volumes"]}
        for mount in container["volumeMounts"]:
            self._mount(machine, volumes[mount["name"]], mount["mountPath"], security["fsGroup"])
        assert container["securityContext"]["readOnlyRootFilesystem"] and "command" not in container
        fields = {f"metadata.labels['{key}']": value for key, value in said["metadata"]["labels"].items()}
        fields["metadata.name"] = name
        env = {
            one["name"]: one.get("value") or fields[one["valueFrom"]["fieldRef"]["fieldPath"]]
            for one in container["env"]
        }  # fmt: skip
        arguments = [re.sub(r"\$\((\w+)\)", lambda found: env[found[1]], word) for word in container.get("args", ())]
        if "subdomain" not in spec:  # unlike a replica, a tool does not wait for names
            machine.know(self._names())
        made = Container(
            machine, env, [mount["mountPath"] for mount in container["volumeMounts"] if not mount.get("readOnly")],
            "{runAsUser}:{runAsGroup}:{fsGroup}".format(**security))
        self.pods[name] = Pod(made, arguments, made.start(arguments))

    def _note_end(self, name: str) -> None:
        if (code := self.pods[name].process.poll()) is not None:
            self.api("PATCH", f"{PODS}/{name}/status", {"status": {"phase": "Failed" if code else "Succeeded"}})

    def _mount(self, machine: Machine, volume: dict[str, Any], path: str, group: int) -> None:
        """Lay out a volume as a kubelet does."""
        if "secret" in volume:
            secret = self.api("GET", f"/api/v1/namespaces/fastpaxos/secrets/{volume['secret']['secretName']}")
            machine.run(f"rm -r {path}; install -d -m 3777 -g {group} {path}; mkdir -m 2755 {path}/..now")
            for key, value in secret["data"].items():
                machine.path(f"{path}/..now/{key}").write_bytes(base64.b64decode(value))
                machine.run(f"chmod {volume['secret']['defaultMode']:o} ..now/{key}; ln -s ..data/{key}", cwd=path)
            machine.run("ln -s ..now ..data", cwd=path)
        elif "persistentVolumeClaim" in volume and volume["name"] != "data":
            machine.run(f"""
                mkdir -p {path}; mount --bind {self.shared} {path}; mount -o remount,bind,rw {path}
                chgrp {group} {path}; chmod 2775 {path}""")
        elif "persistentVolumeClaim" in volume and not machine.path(f"{path}/lost+found").exists():
            machine.run(f"rm -r {path}; install -d -m 2775 -g {group} {path}; mkdir -m 2770 {path}/lost+found")

    def _probe(self, name: str, spec: dict[str, Any]) -> None:
        pod, (container,) = self.pods[name], spec["containers"]
        machine = pod.container.machine
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}

        def status(probe: str) -> int:
            if probe not in container:
                return 200
            target = container[probe]["httpGet"]
            return self.control.get(machine, target["path"], ports[target["port"]])

        if pod.process.poll() is not None:  # the archiver exits if it starts before the cell
            assert container["name"] == "archiver" and not pod.is_ready, f"{name} has exited"
            if self.endpoints("client"):
                pod.process = pod.container.start(pod.arguments)
        pod.has_started = pod.has_started or status("startupProbe") == 200
        if pod.has_started:
            assert status("livenessProbe") in (200, 0)  # no answer for a moment while a replica restarts itself
        is_ready = pod.has_started and status("readinessProbe") == 200
        if is_ready != pod.is_ready:
            pod.is_ready = is_ready
            self.api("PATCH", f"{PODS}/{name}/status", {"status": {
                "phase": "Running", "podIP": machine.address, "podIPs": [{"ip": machine.address}],
                "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": LONG_AGO}],
            }})  # fmt: skip
