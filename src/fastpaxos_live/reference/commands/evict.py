"""The removal of the keys that a master has chosen for eviction. No request encodes it."""

from ...codec.reply import OK
from ...codec.users import table_revision
from ...spec.events import EVENT_EVICTED
from ...spec.eviction import VICTIM_BYTES
from ...spec.limits import DATABASES_MAX, USERS_AT
from .call import Call
from .steps import export_eviction
from .users import KEY


def run_evict(call: Call) -> bytes:
    """Remove each key that has not changed since it was chosen, unless the settings have."""
    if table_revision(call.all.of(USERS_AT).get(KEY) or b"") != call.arg:
        return OK
    for key, victim in call.items:
        if len(victim) == VICTIM_BYTES and victim[-1] < DATABASES_MAX and not call.all.shared.cluster.is_foreign(key):
            store = call.all.of(victim[-1])
            if (entry := store.find(key)) and entry.version == int.from_bytes(victim[:-1], "little"):
                if call.all.shared.feed.is_on:
                    call.all.shared.feed.add(EVENT_EVICTED, store.number, key)
                store.drop(key, entry)
                call.all.shared.evicted += 1
                export_eviction(call.all, store.number, key)
    return OK
