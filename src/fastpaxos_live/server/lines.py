"""Text for operators that stays on one line, whatever names and values it quotes."""

from ..text import escape

one_line = escape
