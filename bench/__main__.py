"""The command line of `fastpaxos-live bench` and `python -m bench`."""

import signal
import sys
from collections.abc import Callable, Sequence
from typing import Annotated, Any

import typer

from .cli import capacity, capturing, pages, profiling, regressions, settings, systems, targets
from .cli.help import ALL, WithGroups, with_brief_help
from .cli.options import with_data_dir
from .places import CALLED_AS, PROGRAM

AGAIN_S = 0.05
Command = Callable[..., None]
# The sections of --help, with a summary of each command.
FIRST: dict[str, dict[Command, str]] = {
    "Start here (each takes --quick)": {
        settings.sweep_: "Which batch size and fsync policy should I choose?",
        settings.table1_: "How do the two cores compare with the paper?",
        profiling.profile: "Where does the time of master and follower go?",
    },
    "Workloads and results": {
        capturing.capture: "Make a workload from a server's real traffic.",
        targets.workloads: "List the presets of --workload, or print one.",
        capacity.load: "Put a load on a running server or cluster.",
        pages.report: "Put all saved runs on one page, with plots.",
    },
    "Compare with other systems": {
        systems.beside: "A workload, or one of four presets, beside Redis.",
        systems.peers: "Throughput beside Redis, Valkey, etcd and others.",
        systems.outage: "Writes through a kill and a partition, and what is lost.",
    },
}
FURTHER: dict[str, dict[Command, str]] = {
    "Pauses, latency and processor time": {
        systems.failover: "The pause of writes when the master fails.",
        settings.latency: "A lone SET, GETs beside writers, and tails.",
        systems.commands: "The processor time of each command.",
    },
    "Plan capacity": {
        capacity.scale: "More keys, connections, replicas or cells.",
        capacity.reads: "Reads at followers.",
        capacity.recovery_: "Start-up time and memory.",
        capacity.snapshot: "Latency during snapshots.",
        capacity.catchup: "A replica that catches up under load.",
        capacity.move: "The pause when slots move to another cell.",
    },
    "For developers of fastpaxos_live": {
        regressions.against: "This checkout against another commit.",
        profiling.cost: "Instructions, system calls and bytes of an operation.",
        profiling.stages: "The stages of the master's loop.",
        profiling.hotpath: "Single parts of the hot path, on both cores.",
        regressions.stalls: "The longest batch while the store grows and shrinks.",
        regressions.large: "The longest step on a huge collection.",
        pages.tables: "Write the manual's tables from saved results.",
        pages.docs: "Measure and write all of the manual's tables.",
    },
}
SECTIONS = FIRST | FURTHER
PRESETS_OF_BESIDE: tuple[Command, ...] = settings.quick, systems.scripts, systems.collections, systems.tls
WITHOUT_DATA: tuple[Command, ...] = capturing.capture, targets.workloads, pages.report, pages.tables
EXAMPLES = (
    "sweep --quick", "sweep --quick --sync 1ms --delay 1ms --load 50x16 --value-bytes 4KiB", "table1 --quick",
    "sweep --quick --workload sessions --config cell.toml", "profile --quick always,4KiB,50x16",
    "load db1:7001 --workload ycsb-b --rate 20000", "capture redis1:6379 --out shop.toml", "beside queue",
)  # fmt: skip


def _name(command: Command) -> str:
    return command.__name__.removesuffix("_")


def _summaries(sections: dict[str, dict[Command, str]]) -> dict[str, dict[str, str]]:
    return {title: {_name(one): text for one, text in commands.items()} for title, commands in sections.items()}


def _list_all(context: typer.Context, is_asked: bool) -> None:
    if is_asked:
        context.meta[ALL] = True
        print(context.get_help())
        raise typer.Exit


def _options(
    everything: Annotated[
        bool, typer.Option(ALL, callback=_list_all, is_eager=True, help="List all commands.")
    ] = False,
) -> None:
    """Benchmarks of fastpaxos_live, on this machine."""


def _application() -> typer.Typer:
    made = typer.Typer(
        cls=with_brief_help(_summaries(FIRST), _summaries(FURTHER)), callback=_options,
        epilog="\n".join(EXAMPLES), rich_markup_mode=None, add_completion=False, pretty_exceptions_enable=False,
        context_settings={"help_option_names": ["-h", "--help"]},
    )  # fmt: skip
    for command in (*(one for commands in SECTIONS.values() for one in commands), *PRESETS_OF_BESIDE):
        examples = "\n".join(line for line in EXAMPLES if line.split()[0] == _name(command))
        made.command(_name(command), cls=WithGroups, epilog=examples)(
            command if command in WITHOUT_DATA else with_data_dir(command)
        )
    return made


app = _application()


def _interrupted_again(unraisable: Any) -> None:
    """Repeat an interrupt that Python dropped because it hit a finalizer (redis-py has some)."""
    if issubclass(unraisable.exc_type, KeyboardInterrupt | SystemExit):
        # Not a timer thread: starting one waits for it, and an interrupt that arrives within this hook is lost, too.
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        signal.setitimer(signal.ITIMER_REAL, AGAIN_S)
    else:
        sys.__unraisablehook__(unraisable)


def main(arguments: Sequence[str] | None = None, program: str = PROGRAM) -> None:
    """Run the command line. SIGTERM ends it as Ctrl-C does, with all children."""
    handler = signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    hook, sys.unraisablehook = sys.unraisablehook, _interrupted_again
    called_as = CALLED_AS.set(program)
    try:
        app(arguments, prog_name=program)
    finally:
        signal.signal(signal.SIGTERM, handler)
        sys.unraisablehook = hook
        CALLED_AS.reset(called_as)


if __name__ == "__main__":
    main()
