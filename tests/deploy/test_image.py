"""The steps of the Dockerfile, and the install of deploy.md, with this machine's Debian and Python as the base."""

import os
import shlex
import shutil
from pathlib import Path

import pytest
from tests.deploy.files import is_ignored, stages, steps
from tests.deploy.image import Container, add_python
from tests.deploy.machines import Machine, Network, stop
from tests.deploy.site import HOME, add_operator, type_line
from tests.kit import ROOT

from fastpaxos_live import __version__
from fastpaxos_live.testing import WAIT_S, wait_until

pytestmark = pytest.mark.long

BUILD_S = 1800.0
# What pip may need to reach its index.
FOR_PIP = {
    name: value for name, value in os.environ.items()
    if name.startswith("PIP_") or name.upper().endswith("_PROXY") or name in ("SSL_CERT_FILE", "HOME")
}  # fmt: skip


def copy_context(context: Path, target: Path) -> None:
    """Copy the files of a context that its .dockerignore lets in; one may be in a directory that it leaves out."""
    for parent, directories, names in os.walk(context):
        names += [name for name in directories if Path(parent, name).is_symlink()]
        for path in (Path(parent, name).relative_to(context) for name in names):
            if not is_ignored(str(path), context):
                (target / path.parent).mkdir(parents=True, exist_ok=True)
                shutil.copy(context / path, target / path, follow_symlinks=False)


def build(
    machine: Machine, instructions: list[tuple[str, str]], earlier: Machine | None = None, context: Path = ROOT
) -> str:
    """Run the instructions of a stage that change files; return its working directory."""
    add_python(machine)
    directory = "/"
    for word, rest in instructions:
        match [word, *shlex.split(rest)]:
            case ["WORKDIR", directory]:
                machine.run(["mkdir", "-p", directory])
            case ["COPY", ".", "."]:
                copy_context(context, machine.path(directory))
            case ["COPY", "--from=build", source, target] if earlier:
                machine.run(["mkdir", "-p", target])
                earlier.copy(".", machine, target, cwd=source)
            case ["RUN", *_]:
                # The optimised wheel is built in tests/packaging.
                machine.run(rest, cwd=directory, env=FOR_PIP | {"FPL_QUICK": "1"}, timeout=BUILD_S)
            case _:
                assert word in ("FROM", "ENV", "USER", "EXPOSE", "ENTRYPOINT", "CMD")
    return directory


def check_tools(image: Machine) -> None:
    """Check that the image has the benchmarks, the chart and the archiver, beside a cell with one key."""
    bucket = {
        "AWS_ENDPOINT_URL": "http://127.0.0.1:9", "AWS_ALLOW_HTTP": "true", "AWS_REGION": "us-east-1",
        "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret",
    }  # fmt: skip
    image.run("chmod 777 /run")
    image.know({"image": image.address})
    tools = Container(image, bucket, ["/tmp"])

    def run(line: str) -> str:
        done = tools.execute(["fastpaxos-live", *line.split()])
        return (done.stdout + done.stderr).decode()

    assert "sweep" in run("bench --help")
    run("init --deploy --out /run/files")
    for path in filter(Path.is_file, ROOT.glob("deploy/chart/**/*")):
        assert image.path(f"/run/files/{path.relative_to(ROOT)}").read_text() == path.read_text()
    archiver = tools.start("archive localhost:7001 /run/archive --config /etc/fastpaxos".split())
    wait_until(lambda: " 1 keys" in run("restore /run/archive --data /run/restored --discard-newer"), "the archive")
    assert stop(archiver) == 0
    # Nothing listens at the endpoint. Without the extra `archive`, the command would not even try it.
    assert "s3://bucket/folder/" in run("archive localhost:7001 s3://bucket/folder --config /etc/fastpaxos")


def test_the_image_serves_and_its_wheel_installs(network: Network) -> None:
    first, last = stages()
    builder, image = network.add("builder", is_outside=True), network.add("image")
    source = build(builder, first.instructions)
    build(image, last.instructions, builder)
    setup = Container(image, writable=["/etc/fastpaxos"])
    assert setup.start("init --out /etc/fastpaxos --data /var/lib/fastpaxos one=image".split()).wait(WAIT_S) == 0
    replica = Container(image, {"FASTPAXOS_NAME": "one"}, ["/var/lib/fastpaxos"]).start()
    wait_until(lambda: image.get(image, "/readyz") == 200, "a cell of one")
    assert image.ask(image, "SET", "key", "value")
    check_tools(image)
    assert stop(replica) == 0

    add_operator(builder)
    builder.run(f"cp {source}/dist/*.whl {HOME}")
    for step in steps("operate/deploy.md", "On several machines")[0]:
        type_line(builder, step.line, env=FOR_PIP, timeout=BUILD_S)
    assert __version__ in type_line(builder, "fastpaxos-live --version")

    write_files, add_wheel, docker = steps("operate/containers.md", "The image")[0]
    for step in (write_files, add_wheel):
        type_line(builder, step.line)
    builder.run(f"rm -r {source} /opt/fastpaxos")
    build(builder, first.instructions, context=builder.path(f"{HOME}/{docker.line.split()[-1]}"))
    assert __version__ in builder.run("/opt/fastpaxos/bin/fastpaxos-live --version")
