"""The address that a command uses, of those that the operator has named."""

from contextlib import closing

from ..text import Address, parse_addresses
from .asking import Asker
from .failure import CommandFailed

ADDRESS_HELP = "A replica's client address. Of several with commas, the first that answers is used."


def answering(text: str) -> Address:
    """Return the first address in the text at which a replica answers; a single one is returned unasked.

    Raises InputError, CommandFailed.
    """
    addresses = parse_addresses(text)
    if len(addresses) == 1:
        return addresses[0]
    with closing(Asker()) as asker:
        for address in addresses:
            if asker.ask(address) is not None:
                return address
    raise CommandFailed(asker.no_answer(*addresses))
