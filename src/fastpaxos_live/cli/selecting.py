"""The options with which `import` and `compare` choose keys."""

from typing import Annotated

import typer

Match = Annotated[
    list[str] | None,
    typer.Option("--match", metavar="PATTERN", help="Take only keys that match, as in SCAN. Repeatable.")]
Exclude = Annotated[
    list[str] | None, typer.Option("--exclude", metavar="PATTERN", help="Leave out keys that match. Repeatable.")]
Databases = Annotated[
    list[str] | None,
    typer.Option(
        "--db", metavar="N[:M],...",
        help="Take only these databases. N:M means that db N of the source, or of A, is db M on the other side.")]
