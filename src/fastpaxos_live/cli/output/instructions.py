"""What `init` tells the operator to do next."""

import shlex
from pathlib import Path
from typing import Any

from ...config.layout import Place
from ...config.settings import SENTINEL_NAME
from ...ops.local.cell import CONFIG
from ...ops.setup.cell import TLS_DIR
from ...text import parse_address
from ...text.hosts import is_loopback


def instructions(said: dict[str, Any], places: list[Place], out: Path) -> list[str]:
    """Return the lines that say what to do next."""
    *names, last = filter(None, (said["config"], said["secret"], said["password_file"]))
    if said["ca_file"]:
        names, last = [*names, last], f"the certificates in {out / TLS_DIR}"
    lines = [f"Wrote {', '.join(names)} and {last}.", ""]
    commands = [shlex.join(replica["command"]) for replica in said["replicas"]]
    if said["replicas"][0].get("directory"):
        lines.append("Copy to each machine only its own directory:")
        for replica, place in zip(said["replicas"], places, strict=True):
            host = f"[{place.host}]" if ":" in place.host else place.host
            lines.append(f"  {shlex.join(['scp', '-rp', replica['directory'], f'{host}:'])}")
        lines.append("Run there, at every start:")
        commands = [f"fastpaxos-live serve --config {each.name}/{CONFIG} --name {each.name} --new" for each in places]
    elif all(is_loopback(place.host) for place in places):
        lines.append("Run each replica, with the same line at every start:")
    else:
        lines.append(f"Copy the directory {out} to each machine (scp -rp), and run there, at every start:")
    width = max(map(len, commands))
    lines += [f"  {line:<{width}}   # on {place.host}" for line, place in zip(commands, places, strict=True)]
    status = shlex.join(["fastpaxos-live", "status", "--config", said["config"]])
    if said["ca_file"]:
        lines += ["", f"A client needs only {said['ca_file']}. Keep {out / TLS_DIR / 'ca.key'} off the replicas' "
                  "machines: it issues certificates."]
    clients = ",".join(replica["client"] for replica in said["replicas"])
    proxy = shlex.join(["fastpaxos-live", "proxy", clients])
    login = {"--password-file": said["password_file"], "--tls-dir": said["ca_file"] and out / TLS_DIR}
    proxy += "".join(f" {option} {shlex.quote(str(path))}" for option, path in login.items() if path)
    lines += ["", "Run this beside each application, which then connects to localhost:6379 and sees no failover:"]
    lines += [f"  {proxy}", f"Other clients take these addresses as Sentinels, for the master {SENTINEL_NAME}."]
    if len(full := [replica["client"] for replica in said["replicas"] if not replica["witness"]]) < len(places):
        lines.append(f"A witness serves no keys, so give other clients only {','.join(full)}.")
    return [*lines, "", f"The cell begins once all its replicas run. `{status}` shows it."]


def cluster_instructions(said: dict[str, Any], out: Path) -> list[str]:
    cells = said["cells"]
    configs = " to ".join(dict.fromkeys((cells[0]["config"], cells[-1]["config"])))
    certificates = said["ca_file"] and f"the certificates in {out / TLS_DIR}"
    *names, last = filter(None, (configs, said["secret"], said["password_file"], certificates))
    lines = [f"Wrote {', '.join(names)} and {last}.", ""]
    runs, copies = [], []
    for cell in cells:
        for replica in cell["replicas"]:
            host, command = parse_address(replica["client"]).host, replica["command"]
            if replica["directory"]:
                target = f"[{host}]:" if ":" in host else f"{host}:"
                copies.append(shlex.join(["scp", "-rp", replica["directory"], target]))
                there = f"{replica['name']}/{Path(cell['config']).name}"
                command = [there if word == cell["config"] else word for word in command]
            runs.append((host, shlex.join(command)))
    if copies:
        lines += ["Copy to each machine only its own directory:", *(f"  {copy}" for copy in dict.fromkeys(copies))]
        lines.append("Run there, at every start:")
    elif all(is_loopback(host) for host, _ in runs):
        lines.append("Run each replica, with the same line at every start:")
    else:
        lines.append(f"Copy the directory {out} to each machine (scp -rp), and run there, at every start:")
    width = max(len(line) for _, line in runs)
    lines += [f"  {line:<{width}}   # on {host}" for host, line in sorted(runs, key=lambda run: run[0])]
    if said["ca_file"]:
        lines += ["", f"A client needs only {said['ca_file']}. Keep {out / TLS_DIR / 'ca.key'} off the replicas' "
                  "machines: it issues certificates."]
    config = shlex.join(["--config", cells[0]["config"]])
    return [
        *lines, "", "The cells serve no keys until you join them, once all replicas run:",
        f"  {shlex.join(said['command'])} {config}", "",
        f"`fastpaxos-live status {config}` shows the cluster. Clients must be in cluster mode."]
