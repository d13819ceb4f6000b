"""The state machines and their words, in the language that `smc` compiles (docs/internals/specification.md)."""
