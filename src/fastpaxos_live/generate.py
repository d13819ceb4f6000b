"""Generate `generated/` from the specifications in `spec/`, for both cores and the model check, during the build."""

import json
from pathlib import Path

from .mutants.scopes import MUTANTS
from .mutants.spec_mutant import SpecMutant
from .smc.compile import compile_files
from .smc.emit import constant
from .smc.emit_cython import emit_cython
from .smc.emit_docs import emit_docs
from .smc.emit_python import emit_python
from .smc.emit_steps import emit_steps
from .smc.ir import SpecError, Unit
from .smc.tables import Table, emit_enums, emit_tables
from .spec import CONNECTION, MOVE, SPECS, TABLES, errors, events, operations, powers, types
from .spec.absent import REFUSED
from .spec.commands import COMMANDS, HINTS, twins_in
from .spec.drops import DROPS
from .spec.limits import UNCOUNTED
from .spec.numbering import NUMBERS
from .spec.refusals import TEMPLATES
from .spec.rights import TWINS, VALUE_TWINS
from .spec.sound import troubles

GENERATED = Path(__file__).parent / "generated"


def _variant(mutant: SpecMutant, unit: Unit) -> Unit:
    # A rule may have changed since a mutant quoted it. The check of mutants reports that.
    try:
        return mutant.unit(SPECS)
    except (ValueError, SpecError):
        return unit


def _messages(unit: Unit, frames: Table) -> str:
    # A frame with the name of a message in the specification is that message.
    names = [constant(name) for name, message in unit.messages.items() if message.kind == "message"]
    lines = ["# Made by the build: messages as frames, and back."]
    lines += ["cdef uint8_t frame_of[MESSAGES]", "cdef uint32_t message_of[256]"]
    for name in names:
        lines += [f"frame_of[M_{name}] = {name}", f"message_of[{name}] = M_{name}"]
    assert {frames.constants()[name] for name in names} == frames.sets()["OF_MACHINES"]
    return "\n".join(lines) + "\n"


def _commands() -> str:
    lines = ["# Made by the build from spec/commands.py and spec/operations.py."]
    lines += _strings({"RESP_ABSENT": " ".join([*HINTS, *REFUSED.values(), ""]).encode()})
    lines += ["", "cdef void resp_table() noexcept nogil:"]
    for name, command in COMMANDS.items():
        arity, (encoder, opcode, flags, arg) = command.dispatched()
        row = f"{arity}, resp_{encoder}, {opcode}, {flags}, {arg}, {NUMBERS.get(name, UNCOUNTED)}"
        lines.append(f'    resp_command(b"{name.upper()}", {row})')
        own = command.in_core().guarded()
        keys = ("KEYS_MOVABLE", 0, 0) if own.has_movable_keys() else own.keys
        needs = (own.category_bits() | command.category_bits(), *keys, *own.key_uses(), bool(command.subcommands))
        lines.append(f'    resp_rights(b"{name.upper()}", {", ".join(map(str, needs))})')
        if name in TWINS:
            lines += _twins(f'resp_twins_of(b"{name.upper()}")', TWINS[name])
    lines += _twins("&resp_value_twins", VALUE_TWINS)
    lines += ["", "", "resp_table()"]
    lines += [f"db_level_of[{opcode}] = {level}" for opcode, level in operations.LEVELS.items()]
    setuser = next(sub for sub in COMMANDS["acl"].subcommands if sub.name == "acl|setuser")
    lines += ["resp_note_kinds()", f"resp_users_categories = {setuser.category_bits()}"]
    for role, names in operations.FUNCTIONS.items():
        lines += [f"db_{role}_of[{opcode}] = db_{role}_{name}" for opcode, name in names.items()]
    lines += [f"db_takes_words({opcode}, {keys}, {words})" for opcode, (keys, words) in operations.LEAST.items()]
    return "\n".join(lines) + "\n"


def _twins(target: str, twins: str) -> list[str]:
    # The compiled core checks no command that needs several twins at once: Python answers those.
    lines = []
    for [twin] in twins_in(twins):
        name, _, word = twin.name.upper().partition("|")
        lines.append(f'    resp_add_twin({target}, b"{name}", b"{word}", {twin.category_bits()})')
    return lines


def _errors() -> str:
    defined = vars(errors) | types.DEFINED
    texts = {f"REPLY_{name}": text for name, text in defined.items() if name.startswith(("ERR_", "ADVICE_"))}
    templates = ["", "REFUSAL_TEMPLATES = [", *(f"    {row!r}," for row in TEMPLATES.items()), "]"]
    return "\n".join(["# Made by the build from spec/errors.py and spec/types/.", *_strings(texts), *templates]) + "\n"


def _types(tables: list[Table]) -> str:
    # Without what the modules have imported.
    known = {name for table in tables for name in table.constants()} | {"ALONE"}
    own = {name: value for name, value in types.DEFINED.items() if type(value) is int and name not in known}
    return "\n".join(["# Made by the build from spec/types/.", *emit_enums(own)]) + "\n"


def _strings(texts: dict[str, bytes | tuple[bytes, ...]]) -> list[str]:
    # Macros, so that the C compiler knows the lengths; a tuple becomes an array.
    definitions, declarations = [], []
    for name, text in texts.items():
        if isinstance(text, bytes):
            definitions.append(f"    #define {name} {json.dumps(text.decode())}")
        else:
            items = ", ".join(json.dumps(one.decode()) for one in text)
            definitions.append(f"    static const char *const {name}[] __attribute__((unused)) = {{{items}}};")
        declarations.append(f"    const char *{'*' * isinstance(text, tuple)}{name}")
    return ["cdef extern from *:", '    r"""', *definitions, '    """', *declarations]


def _event_tables() -> str:
    names = [operations.NAMES.get(opcode, "") for opcode in range(256)]
    arrays: list[tuple[str, str, list[object]]] = [
        ("char *", "EVENT_NAMES", list(map(json.dumps, events.NAMES))),
        ("char ", "EVENT_CLASSES", [ord(letter or "\0") for letter in events.CLASSES]),
        ("uint8_t ", "EVENT_OF_WRITTEN", [events.WRITTEN.get(name, events.EVENT_SET) for name in names]),
        ("uint8_t ", "EVENT_OF_TAKEN", [events.TAKEN.get(name, 0) for name in names]),
    ]
    lines = ["# Made by the build from spec/events.py.", "cdef extern from *:", '    """', "    #include <stdint.h>"]
    for kind, name, items in arrays:
        lines.append(f"    static const {kind}{name}[] __attribute__((unused)) = {{{', '.join(map(str, items))}}};")
    lines += ['    """', *(f"    const {kind}{name}[{len(items)}]" for kind, name, items in arrays)]
    return "\n".join(lines) + "\n"


def _power_tables() -> str:
    bits, exponents = zip(*powers.POWERS, strict=True)
    lines = ["# Made by the build from spec/powers.py.", "cdef extern from *:", '    """']
    lines.append(f"    static const unsigned long long POWER_BITS[] = {{{', '.join(f'{one}ULL' for one in bits)}}};")
    lines.append(f"    static const short POWER_EXPONENTS[] = {{{', '.join(map(str, exponents))}}};")
    lines += ['    """', "    const unsigned long long *POWER_BITS", "    const short *POWER_EXPONENTS", "cdef enum:"]
    lines += [f"    {name} = {getattr(powers, name)}" for name in ("POWER_FIRST", "POWER_STEP", "POWERS_COUNT")]
    return "\n".join(lines) + "\n"


def _drop_names() -> str:
    return f"# Made by the build from spec/drops.py.\nDROP_NAMES = {tuple(DROPS)}\n"


def generate(mutants: bool = True) -> None:
    """Write the generated files, except for those that did not change. The mutated machines take most of the time.

    Raises SpecError if the specifications have mistakes.
    """
    if found := list(troubles()):
        raise SpecError("\n".join(found))
    unit = compile_files(SPECS)
    connection = compile_files(CONNECTION)
    move = compile_files(MOVE)
    mutated = [("mutants.pxi", emit_cython(unit, [_variant(one.mutant, unit) for one in MUTANTS]))] if mutants else []
    tables = [Table(file) for file in TABLES]
    GENERATED.mkdir(exist_ok=True)
    files = (
        ("__init__.py", '"""Made by the build from spec/."""\n'),
        ("machines.py", emit_python(unit)),
        ("machines.pxi", emit_cython(unit)),
        *mutated,
        ("machines.md", emit_docs(unit)),
        ("connection.py", emit_steps(connection)),
        ("connection.pxi", emit_steps(connection, "Client")),
        ("connection.md", emit_docs(connection)),
        ("move.py", emit_steps(move)),
        ("messages.pxi", _messages(unit, tables[0])),
        ("commands.pxi", _commands()),
        ("errors.pxi", _errors()),
        ("types.pxi", _types(tables)),
        ("event_tables.pxi", _event_tables()),
        ("powers.pxi", _power_tables()),
        ("drop_names.pxi", _drop_names()),
        *((f"{table.file.stem}.pxi", emit_tables(table)) for table in tables),
    )
    for stale in {path.name for path in GENERATED.glob("*.pxi")} - {"mutants.pxi", *dict(files)}:
        (GENERATED / stale).unlink()
    for name, text in files:
        path = GENERATED / name
        if not path.exists() or path.read_text() != text:
            path.write_text(text)
