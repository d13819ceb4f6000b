"""The patterns of keys, without anything that could identify somebody.

No rule can tell the name in `tenant:acme:7` from the word in `shop:cart:7`. So a pattern keeps only common words, and
those that the user allows. Other constant parts become name1, name2 and so on, and varying ones an id.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable

import numpy as np

PREFIX = "capture:"
ID = "\0"  # in a pattern, for the part that tells its keys apart
NAMES_MAX = 8  # different words in one place; more are ids
NAME_USES_MIN = 3  # for each of those words, on average
PARTS_MAX = 24  # of a key; the rest counts as one
UNSEEN_MAX = 20  # keys that are assumed for each one that was seen
KEYS_MAX = 1_000_000

WORDS = frozenset(
    """access account accounts active activity analytics api app article articles asgi attempt attempts auth basket
    batch beat binding blacklist body bucket bull cache cached cart carts catalog category celery celeryev channel chat
    chord code comment comments completed config content contrib count counter counters counts cron csrf customer daily
    data db dead decorators default delayed detail details dev device django doc document email entry error errors
    event events failed feature feed feeds file finished flag flags flask followers following fragment friends game geo
    global group groups hash header health heartbeat history hits home hourly html id ids idx image inbox index info
    inventory invoice ip item items job jobs json key keys kombu laravel last latest leaderboard like likes limit
    limiter limits link list lock locks log login logs mail marker member members menu message messages meta metric
    metrics minute model mutex new news node notification notifications notify object offset online order orders page
    pages paused payment pending permission permissions pidbox player post posts presence price priority process
    processes processing prod product products profile query queue queues quota rails rank ranking rate ratelimit
    recent refresh registry reply report request requests reserved response resque result results retry review role
    room rooms route rq running schedule scheduled score scores search seen sess session sessions set settings shop
    sidekiq site spring staging stalled stat state stats status stock store stream tag tags task tasks taskset team
    temp template tenant test thread throttle ticket time timeline tmp token tokens top topic total unacked url user
    users version view views visit visits vote votes wait waiting web worker workers""".split()
)

_UUID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.I)
_MAIL = re.compile(r"(?<![^:/|{}#])[^:/|{}#@]*@[^:/|{}#]*")  # a name or a domain may be a common word
_SEPARATOR = re.compile(r"([:./|_{}@#-]+)")
_WORD, _OTHER = "\1", "\2"  # in a skeleton, for an unknown part of letters, and for any other

Skeleton = tuple[str, ...]


class Patterns:
    """Learns from all keys of a sample which parts of them vary."""

    def __init__(self, keys: Iterable[str], allowed: Collection[str] = ()) -> None:
        self._known = WORDS | {word.lower() for word in allowed}
        self._aliases: dict[str, str] = {}
        uses = Counter(keys)
        parts = {key: self._split(key) for key in uses}
        seen: dict[Skeleton, dict[int, Counter[str]]] = defaultdict(lambda: defaultdict(Counter))
        for key, (skeleton, unknown) in parts.items():
            for place, text in enumerate(unknown):
                seen[skeleton][place][text] += uses[key]
        names = {skeleton: _named_places(skeleton, places) for skeleton, places in seen.items()}
        self.of = {key: self._pattern(*parts[key], names.get(parts[key][0], ())) for key in uses}

    def _split(self, key: str) -> tuple[Skeleton, list[str]]:
        # Returns the known parts and separators, with a mark for each unknown part; and those parts.
        skeleton: list[str] = []
        unknown: list[str] = []
        for whole in _UUID, _MAIL:
            key = whole.sub(lambda found: _SEPARATOR.sub("0", found[0]), key)
        for at, part in enumerate(_SEPARATOR.split(key, PARTS_MAX)):
            if at % 2 or not part or part.lower() in self._known:
                skeleton.append(part[:2] if at % 2 else part.lower())
            elif len(skeleton) > 1 and skeleton[-2] in (_WORD, _OTHER) and ":" not in skeleton[-1]:
                unknown[-1] += skeleton.pop() + part  # one id, such as an address
                skeleton[-1] = _OTHER if _OTHER == skeleton[-1] or not part.isalpha() else _WORD
            else:
                skeleton.append(_WORD if part.isalpha() else _OTHER)
                unknown.append(part)
        return tuple(skeleton), unknown

    def _pattern(self, skeleton: Skeleton, unknown: list[str], named: Collection[int]) -> str:
        texts, places, has_id = [], iter(enumerate(unknown)), False
        for part in skeleton:
            if part in (_WORD, _OTHER):
                place, text = next(places)
                if place in named:
                    part = self._aliases.setdefault(text, f"name{len(self._aliases) + 1}")
                else:
                    part, has_id = "id" if has_id else ID, True
            texts.append(part)
        return re.sub("_+", "_", "".join(texts))


def _named_places(skeleton: Skeleton, places: dict[int, Counter[str]]) -> set[int]:
    # Returns the places of unknown parts that are constant, or have one of a few words.
    marks = [part for part in skeleton if part in (_WORD, _OTHER)]
    return {
        place
        for place, texts in places.items()
        if len(texts) <= (NAMES_MAX if marks[place] == _WORD else 1) and texts.total() >= NAME_USES_MIN * len(texts)
    }


def fitted(uses: Collection[int]) -> tuple[int, float]:
    """Return the number of keys and the exponent of Zipf's law that best explain how often each key was seen.

    They are chosen by the keys that were seen at all, those seen once, and the chance that two uses have the same key.
    """
    counts = np.array([*uses], float)
    total, seen = counts.sum(), len(counts)
    if seen < 2:
        return 1, 0.0
    observed = np.array([seen, (counts == 1).sum(), (counts * (counts - 1)).sum() / 2])
    zipfs, best = np.arange(0, 2.01, 0.05)[:, np.newaxis], (np.inf, seen, 0.0)
    for keys in np.unique(np.geomspace(seen, max(seen, min(KEYS_MAX, UNSEEN_MAX * seen)), 40).round()):
        edges = np.unique(np.geomspace(1, keys + 1, 150).round())  # ranks that are close count as one
        widths, shares = np.diff(edges), np.sqrt(edges[:-1] * (edges[1:] - 1)) ** -zipfs
        shares /= (shares * widths).sum(axis=1, keepdims=True)
        missed = (1 - shares) ** (total - 1)
        expected = 1 - missed * (1 - shares), total * shares * missed, total * (total - 1) / 2 * shares**2
        errors = sum(
            np.log(((one * widths).sum(axis=1) + 5) / (count + 5)) ** 2 * weight
            for one, count, weight in zip(expected, observed, (10, 1, 1), strict=True)
        )
        best = min(best, (errors.min(), int(keys), float(zipfs[errors.argmin(), 0])))
    return best[1], round(best[2], 2)
