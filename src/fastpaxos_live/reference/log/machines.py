"""The protocol's state machines, which the build generates from the specifications in spec/."""

from ...generated.machines import *  # noqa: F403
