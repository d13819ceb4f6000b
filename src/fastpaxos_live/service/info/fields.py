"""The kinds of rows in the table of INFO (sections.py)."""

from collections.abc import Callable, Mapping, Sequence
from itertools import count
from typing import Any, NamedTuple

from .view import View

Fields = dict[str, object]


class Series(NamedTuple):
    """A metric with labels, for a field that is not a single number."""

    name: str
    labels: tuple[str, ...]
    values: Callable[[View], Mapping[tuple[str, ...], float]]  # by the values of the labels


class Field(NamedTuple):
    """A field of INFO, or a family of fields such as `slaveN`."""

    name: str
    value: Callable[[View], object]  # None omits the field; a family returns the `Fields` of its members
    description: str
    is_of_follower: bool = False  # the master omits the field
    metric: str = ""  # the name in /metrics, where times are seconds, and counters end with `_total`
    series: tuple[Series, ...] = ()
    is_constant: bool = False  # every view gives the same value

    def value_in(self, view: View) -> object:
        """Return the value of the field, or None if the replica omits it."""
        return None if self.is_of_follower and view.is_master else self.value(view)


class _Form:
    """Writes the lines of some fields. Libraries ask for them with each new connection, so a template does that."""

    def __init__(self, title: str, fields: Sequence[Field]) -> None:
        self._title = title
        self._fields = fields
        self._readers = [field.value for field in fields if not field.is_constant]
        self._templates: dict[tuple[type, ...], tuple[str, list[int]]] = {}  # by the types of the values

    def text(self, view: View) -> str:
        values: list[Any] = [read(view) for read in self._readers]
        if (known := self._templates.get(types := tuple(map(type, values)))) is None:
            known = self._templates[types] = self._template(view, values)
        template, families = known
        for at in families:
            values[at] = "".join([f"{key}:{one}\r\n" for key, one in values[at].items()])
        return template.format(*values)

    def _template(self, view: View, values: list[Any]) -> tuple[str, list[int]]:
        # Also returns the places of the families among the values.
        lines, families, places = [f"# {self._title}\r\n"], [], count()
        for field in self._fields:
            if field.is_constant:
                shown = str(field.value(view)).replace("{", "{{").replace("}", "}}")
            elif values[at := next(places)] is None:
                continue
            elif isinstance(values[at], dict):
                lines.append(f"{{{at}}}")
                families.append(at)
                continue
            else:
                shown = f"{{{at}}}"
            lines.append(f"{field.name}:{shown}\r\n")
        return "".join(lines), families


class Section:
    """A section of INFO. Calling it returns the values of its fields."""

    def __init__(self, title: str, *fields: Field) -> None:
        self.title = title
        self.fields = fields
        self._at_follower = _Form(title, fields)
        self._at_master = _Form(title, [field for field in fields if not field.is_of_follower])

    def text(self, view: View) -> str:
        """Return the lines of the section."""
        return (self._at_master if view.is_master else self._at_follower).text(view)

    def __call__(self, view: View) -> Fields:
        values: Fields = {}
        for field in self.fields:
            value = field.value_in(view)
            if isinstance(value, dict):
                values |= value
            elif value is not None:
                values[field.name] = value
        return values
