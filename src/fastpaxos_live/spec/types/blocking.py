"""Waiting for a member."""

from ..properties import *
from ..rows import *

COMMANDS: list[Command] = []
