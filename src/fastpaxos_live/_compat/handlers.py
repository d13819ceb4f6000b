"""The handlers of commands as the functions `(context, client, args)` that earlier releases had."""

from .service import HANDLERS

globals().update(HANDLERS)
