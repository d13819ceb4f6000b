"""The typer application with all commands, as `fastpaxos_live.cli.app`. The program itself loads only one command."""

from .application import application

app = application([])
