"""Positions on the earth: adding and reading them. geo_search.py finds them."""

from ...codec.reply import array, bulk, null_array
from ...spec.collections import TYPE_ZSET
from ...spec.errors import ERR_SYNTAX
from ...spec.types.geo import ERR_GEO_UNIT, GEO_BITS
from ...spec.types.sorted_sets import ZADD_CH, ZADD_NX, ZADD_XX
from .call import Call
from .collections import collection
from .geo_grid import LATITUDE_MAX, LONGITUDE_MAX, Position, geohash, position_of_score
from .geo_sphere import distance_m
from .request import Refused, option_of
from .sorted_sets import add_members, add_options, word_score

_UNITS_M = {b"M": 1.0, b"KM": 1000.0, b"FT": 0.3048, b"MI": 1609.34}
_BASE32 = b"0123456789bcdefghjkmnpqrstuvwxyz"
_SHOWN_BYTES_MAX = 32  # of a coordinate in an error, which must be short


def word_position(call: Call, at: int) -> Position:
    """Return two words as longitude and latitude. Raises Refused."""
    position = word_score(call, at), word_score(call, at + 1)
    if abs(position[0]) > LONGITUDE_MAX or abs(position[1]) > LATITUDE_MAX:
        shown = b",".join((b"%f" % degrees)[:_SHOWN_BYTES_MAX] for degrees in position)
        raise Refused(b"invalid longitude,latitude pair " + shown)
    return position


def word_unit_m(call: Call, at: int) -> float:
    """Return the length of the unit that a word names. Raises Refused."""
    unit_m = _UNITS_M.get(option_of(call.words[at]))
    if unit_m is None:
        raise Refused(ERR_GEO_UNIT)
    return unit_m


def distance_reply(distance: float) -> bytes:
    """Return a distance with four decimals."""
    return bulk(b"%d.%04d" % divmod(round(distance * 10000), 10000))


def position_reply(call: Call, position: Position) -> bytes:
    """Return longitude and latitude with up to 17 decimals."""
    texts = [(b"%.17f" % degrees).rstrip(b"0").rstrip(b".") for degrees in position]
    return array([b",%b\r\n" % text if call.resp == 3 else bulk(text) for text in texts])


def _positions(call: Call, names: list[bytes]) -> list[Position | None]:
    members = collection(call, 0, TYPE_ZSET)
    return [None if score is None else position_of_score(score) for score in map(members.score_of, names)]


def run_geoadd(call: Call) -> bytes:
    options, first = add_options(call, ZADD_NX | ZADD_XX | ZADD_CH)
    left = len(call.words) - first
    if left % 3 or not left or (options & ZADD_NX and options & ZADD_XX):
        return ERR_SYNTAX
    given = [(float(geohash(word_position(call, at))), call.words[at + 2]) for at in range(first, len(call.words), 3)]
    return add_members(call, options, given)


def run_geodist(call: Call) -> bytes:
    if len(call.words) > 3:
        return ERR_SYNTAX
    unit_m = word_unit_m(call, 2) if len(call.words) == 3 else 1.0
    one, other = _positions(call, call.words[:2])
    return distance_reply(distance_m(one, other) / unit_m) if one and other else call.null


def _standard_geohash(position: Position) -> bytes:
    number = geohash(position, 90.0)  # the standard covers the poles; an eleventh digit would lack bits
    return bytes(_BASE32[number >> (2 * GEO_BITS - 5 * digit) & 31] for digit in range(1, 11)) + b"0"


def run_geohash(call: Call) -> bytes:
    return array([bulk(_standard_geohash(one)) if one else call.null for one in _positions(call, call.words)])


def run_geopos(call: Call) -> bytes:
    return array([position_reply(call, one) if one else null_array(call.resp) for one in _positions(call, call.words)])
