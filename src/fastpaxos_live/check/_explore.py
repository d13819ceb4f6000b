"""Stands for the library of `_explore.pyx` until that is compiled."""

from .building import replace_with_library

replace_with_library(__name__, __file__)
