"""Runs what the Helm chart renders, without Kubernetes.

Each pod is a process in a network namespace, with the chart's arguments, variables and volumes. Only discovery differs.
"""

import base64
import json
import re
import shutil
from pathlib import Path
from typing import Any

import yaml

from harness.fleet import ROOT, TOOLS, Fleet
from harness.joined import LOCATIONS
from harness.machines import SERVICES, ZONE, build_network, shell, start_resolver
from harness.retrying import eventually
from suites.years.installation import EVERYWHERE, FIRST_ONLY, POD_PORT, Installation, models_of, run


class Release:
    """The objects of a release whose agents find an engine on their own loopback address."""

    def __init__(self, *flags: str) -> None:
        pods = [{"name": "engine", "http": f"127.0.0.1:{POD_PORT}"}]
        discovery = f"--set-json=agent.config.agent.discovery={json.dumps([{'type': 'static', 'pods': pods}])}"
        helm = (TOOLS / "helm/bin/helm", "template", "rhumb", ROOT / "deploy/chart", "--namespace=inference")
        image = "--set=image.repository=registry.example.com/rhumb"
        self.objects = [o for o in yaml.safe_load_all(run(*helm, *flags, image, discovery)) if o]
        self.config_maps = {o["metadata"]["name"]: o["data"] for o in self.all("ConfigMap")}
        self.secrets = {
            o["metadata"]["name"]: {key: base64.b64decode(value).decode() for key, value in o["data"].items()}
            for o in self.all("Secret")
        }

    def all(self, kind: str) -> list[Any]:
        return [o for o in self.objects if o["kind"] == kind]

    def pod_spec(self, kind: str) -> Any:
        (workload,) = self.all(kind)
        return workload["spec"]["template"]["spec"]

    def files(self, volume: Any) -> dict[str, str]:
        if "configMap" in volume:
            return dict(self.config_maps[volume["configMap"]["name"]])
        if "secret" not in volume:
            return {}
        secret = self.secrets[volume["secret"]["secretName"]]
        return {item["path"]: secret[item["key"]] for item in volume["secret"].get("items", [])} or secret


class Pod:
    def __init__(self, fleet: Fleet, name: str, address: str, spec: Any, release: Release) -> None:
        self.fleet = fleet
        self.name = name
        self.address = address
        self.release = release
        self.volumes = {volume["name"]: volume for volume in spec["volumes"]}
        (self.container,) = spec["containers"]
        self.generation = 0

    def localize(self, text: str) -> str:
        """Moves the paths of the pod's volumes into its folder."""
        mounts = "|".join(mount["mountPath"] for mount in self.container["volumeMounts"])
        return re.sub(rf"(?<![^\s:=])({mounts})", rf"{self.fleet.folder}/pods/{self.name}\1", text)

    def command(self, *args: str) -> list[str]:
        fields = {"status.podIP": self.address, "metadata.name": f"{self.name}-{self.generation}"}
        variables: dict[str, str] = {}
        for variable in self.container["env"]:
            value = variable["value"] if "value" in variable else fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            variables[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], self.localize(value))
        environment = [f"{name}={value}" for name, value in variables.items()]
        return ["ip", "netns", "exec", self.name, "env", *environment, str(self.fleet.rhumb), *args]

    def start(self) -> None:
        """Starts the pod under a new name. Only claimed volumes keep their files."""
        self.generation += 1
        for mount in self.container["volumeMounts"]:
            folder, volume = Path(self.localize(mount["mountPath"])), self.volumes.get(mount["name"], {})
            if volume:
                shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir(parents=True, exist_ok=True)
            for name, text in self.release.files(volume).items():
                (folder / name).write_text(self.localize(text) if name.endswith(".yaml") else text)
                (folder / name).chmod(0o440)
        self.fleet.start(self.name, *self.command(*map(self.localize, self.container["args"])))

    def expose(self) -> None:
        """Forwards the ports of the load balancer that has the pod's address."""
        targets = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        (service,) = (s["spec"] for s in self.release.all("Service") if s["spec"].get("loadBalancerIP") == self.address)
        rules = "type nat hook prerouting priority -100;"
        for port in service["ports"]:
            protocol = port.get("protocol", "TCP").lower()
            rules += f" {protocol} dport {port['port']} redirect to :{targets[port['targetPort']]};"
        shell(f"ip netns exec {self.name} nft 'table ip balancer {{ chain in {{ {rules} }}; }}'")


class Chart(Installation):
    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.agents: list[Pod] = []
        self.directors: list[Pod] = []

    def add_agent(self, release: Release, name: str, models: list[str]) -> None:
        self.start_engine(name, *models)
        self.agents.append(Pod(self.fleet, name, self.gateways[name], release.pod_spec("Deployment"), release))

    def add_director(self, release: Release, name: str, address: str) -> None:
        self.directors.append(Pod(self.fleet, name, address, release.pod_spec("StatefulSet"), release))

    def start(self) -> None:
        for pod in self.directors + self.agents:
            pod.start()

    def restart(self) -> None:
        for pods in (self.agents, self.directors):  # the directors collect the agents' last usage
            self.terminate(*(pod.name for pod in pods))
        self.start()

    def operate(self, *args: str) -> str:
        return run(*self.directors[0].command(*args), cwd=self.fleet.folder)


class FleetChart(Chart):
    """Two clusters from rhumb init --deploy helm, each with an agent and a director."""

    def __init__(self, fleet: Fleet) -> None:
        super().__init__(fleet)
        directors = {"ns1": "198.18.1.10", "ns2": "198.18.2.10"}
        self.gateways = {"us-east": "192.0.2.10", "eu-west": "198.51.100.10"}
        self.name_servers = list(directors.values())
        self.trusted = fleet.folder / "fleet/keys/tls-ca.crt"
        build_network(fleet, {**self.gateways, **directors})
        clusters = dict(zip(self.gateways, directors, strict=True))
        flags = [f"--zone={ZONE}", "--deploy=helm", f"--model={EVERYWHERE}", f"--model={FIRST_ONLY}"]
        for region, director in clusters.items():
            models = ",".join(f"model={model}" for model in models_of(region))
            flags.append(f"--region={region},location={LOCATIONS[region]},address={self.gateways[region]},{models}")
            flags.append(f"--director={director},address={directors[director]},region={region}")
        run(fleet.rhumb, "init", *flags, cwd=fleet.folder)
        start_resolver(fleet, (fleet.folder / "fleet/dns/delegation.zone").read_text())
        for region, director in clusters.items():
            values = (f"--values={fleet.folder}/fleet/{region}/{file}.yaml" for file in ("values", "secrets"))
            release = Release(*values)
            self.add_agent(release, region, models_of(region))
            self.add_director(release, director, directors[director])
        for pod in self.directors + self.agents:
            pod.expose()
        self.start()


class ClusterChart(Chart):
    """A release without a zone: two agents and a director. Only its admin API has TLS."""

    def __init__(self, fleet: Fleet) -> None:
        super().__init__(fleet)
        director, models, keys = "198.18.1.10", [EVERYWHERE, FIRST_ONLY], fleet.folder / "cluster"
        self.gateways = {"agent-a": "192.0.2.10", "agent-b": "198.51.100.10"}
        self.name_servers = []
        self.trusted = keys / "admin.crt"
        build_network(fleet, {**self.gateways, "ns1": director})
        release = Release()
        (job,) = (job for job in release.all("Job") if job["metadata"]["name"] == "rhumb-keygen")
        (keygen,) = job["spec"]["template"]["spec"]["containers"]
        run(fleet.rhumb, *(a for a in keygen["args"] if not a.startswith(("--out", "--secret"))), f"--out={keys}")
        release.secrets["rhumb-cluster"] = {file.name: file.read_text() for file in keys.iterdir() if file.is_file()}
        self.add_director(release, "ns1", director)
        services = [("rhumb-ns1", director)]
        for name, address in self.gateways.items():
            self.add_agent(release, name, models)
            services += [("rhumb-agent", address), ("rhumb-agent-gossip", address)]
        start_resolver(fleet, "".join(f"{name}.inference.svc.cluster.local. 60 IN A {ip}\n" for name, ip in services))
        eventually(fleet, lambda: run("dig", f"@{SERVICES}", "."))  # the director looks up its own name as it starts
        self.start()

    def url(self, gateway: str) -> str:
        return "http://rhumb-agent.inference.svc.cluster.local:8000"
