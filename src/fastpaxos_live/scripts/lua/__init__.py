"""Lua 5.1 as Redis has it: EVAL, FCALL, SCRIPT and FUNCTION over a view."""
