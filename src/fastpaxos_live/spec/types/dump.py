"""RESTORE of collections."""

from ..properties import *
from ..rows import *

COMMANDS: list[Command] = []
