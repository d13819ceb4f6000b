"""Methods of redis-py that clients and pipelines replace, since their checks take longer than the rest of a request."""

from typing import TYPE_CHECKING, Any


class QuickCommands:
    """Before redis-py's class among the bases. Type checkers see only redis-py's signatures."""

    if not TYPE_CHECKING:

        def set(self, name: Any, value: Any, *args: Any, **options: Any) -> Any:
            """Do the same as `redis.Redis.set`."""
            if args or options:
                return super().set(name, value, *args, **options)
            return self.execute_command("SET", name, value)
