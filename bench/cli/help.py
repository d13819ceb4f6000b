"""The form of `bench --help`: few commands at first, and long lists of options in groups."""

from collections.abc import Mapping
from typing import Any

from typer.core import TyperGroup

from fastpaxos_live.cli.output.help import WithExamples, grouped

ALL = "--all"
UNGROUPED_MAX = 14  # options that are still one list
OTHERS = "Other options"
# The titles of groups, each with the names of its parameters.
GROUPS = {
    "The load": "workload command reads load shape clients depth overlap value_bytes keys zipf rate threads program "
    "wait seed",
    "The cell's settings": "fsync batch_requests batch_bytes window io_threads core proxy witness",
    "Offered rates": "rates p99",
    "How long": "quick rounds seconds sample_seconds warm_up twice",
    "Emulated hardware": "sync delay",
    "A running server": "host port config password_file tls_dir prefix fill allow_settings allow_relaxed_fsync "
    "allow_unconfined",
}

Sections = Mapping[str, Mapping[str, str]]  # by title and command: its summary


def with_brief_help(first: Sections, others: Sections) -> type[TyperGroup]:
    """Return the `cls` of a program whose help has the first commands, and after ALL the others too."""
    whole = grouped({**first, **others})

    class Brief(grouped(first)):  # type: ignore[misc]
        def format_commands(self, ctx: Any, formatter: Any) -> None:
            if ctx.meta.get(ALL):
                whole.format_commands(self, ctx, formatter)
                return
            super().format_commands(ctx, formatter)
            formatter.write_paragraph()
            formatter.write_text(f"{ALL} lists {sum(map(len, others.values()))} more commands.")

    return Brief


class WithGroups(WithExamples):
    """A command whose options are in GROUPS, if it has many."""

    def format_options(self, ctx: Any, formatter: Any) -> None:
        """Write the arguments and the options."""
        records = {one: record for one in self.get_params(ctx) if (record := one.get_help_record(ctx))}
        if len(records) <= UNGROUPED_MAX:
            super().format_options(ctx, formatter)
            return
        options = {one.name: record for one, record in records.items() if one.param_type_name == "option"}
        sections = {"Arguments": [record for one, record in records.items() if one.name not in options]}
        for title, names in GROUPS.items():
            sections[title] = [options.pop(name) for name in names.split() if name in options]
        for title, rows in (sections | {OTHERS: [*options.values()]}).items():
            if rows:
                with formatter.section(title):
                    formatter.write_dl(rows)
