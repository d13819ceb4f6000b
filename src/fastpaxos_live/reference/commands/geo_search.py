"""Positions on the earth: the members in a circle, a box or a polygon."""

from math import sqrt
from typing import NamedTuple

from ...codec.collection import Collection
from ...codec.ops import Operation
from ...codec.reply import array, bulk, integer
from ...spec.collections import TYPE_ZSET
from ...spec.errors import ERR_SYNTAX, ERR_VISITED
from ...spec.events import EVENT_GEORADIUSSTORE, EVENT_GEOSEARCHSTORE
from ...spec.levels import LEVEL_POLYGONS
from ...spec.operations import COST_GEO_SEARCH, LOOKUP_VISITS, SCORE_VISITS, VISITED_MAX, VISITS_UNSURE
from ...spec.types.geo import (
    ERR_GEO_ANY,
    ERR_GEO_CENTER,
    ERR_GEO_COUNT,
    ERR_GEO_HEIGHT,
    ERR_GEO_MEMBER,
    ERR_GEO_NEGATIVE_BOX,
    ERR_GEO_NEGATIVE_RADIUS,
    ERR_GEO_POLYGON,
    ERR_GEO_RADIUS,
    ERR_GEO_RADIUS_WITH,
    ERR_GEO_SEARCH_WITH,
    ERR_GEO_SHAPE,
    ERR_GEO_VERTICES,
    ERR_GEO_WIDTH,
    GEO_AT_MEMBER,
    GEO_AT_POSITION,
    GEO_EDGES_EACH,
    OP_GEORADIUSSTORE,
    OP_GEOSEARCH,
    OP_GEOSEARCHSTORE,
)
from ..store.store import Store
from .call import Call
from .collections import collection
from .geo import distance_reply, position_reply, word_position, word_unit_m
from .geo_grid import Position, covering, position_of_score, whole
from .geo_polygon import centroid, encloses, polygon_cells
from .geo_sphere import distance_m, meridian_m
from .options import Options
from .request import Encoded, Refused, Request, option_of
from .sorted_sets import store_result, word_score

_STORES = b"STORE", b"STOREDIST"


class _Found(NamedTuple):
    member: bytes
    score: float
    distance_m: float


class _Search:
    """The arguments of a search."""

    def __init__(self, call: Call) -> None:
        self.call = call
        self.members = collection(call, int(call.opcode == OP_GEOSEARCHSTORE), TYPE_ZSET)
        self.center: Position = 0.0, 0.0
        self.origin = self.shape = b""  # the options that named them
        self.vertices: list[Position] = []  # of a polygon
        self.visits = 0
        self.across = self.along = 0.0  # from the center to the edges, in the unit
        self.unit_m = 1.0
        self.extras: set[bytes] = set()  # WITHDIST and the like
        self.order = self.count = 0  # 1: ascending, -1: descending; 0: none, and no count
        self.any = self.stores_distance = False
        options = Options(call.words, self._read_circle())
        while options.left:
            self._read_option(options)
        self._check()

    def _read_circle(self) -> int:
        """Read the first words of GEORADIUS and its kin, and return their number."""
        if self.call.flags & GEO_AT_POSITION:
            if len(self.call.words) < 4:
                raise Refused(ERR_SYNTAX)
            self.center = word_position(self.call, 0)
            self._read_radius(2)
            return 4
        if self.call.flags & GEO_AT_MEMBER:
            if self.members.count:
                self._read_member(0)
                self._read_radius(1)
            return 3
        return 0

    def _read_member(self, at: int) -> None:
        score = self.members.score_of(self.call.words[at])
        if score is not None:
            self.center = position_of_score(score)
        elif self.members.count:
            raise Refused(ERR_GEO_MEMBER)

    def _read_radius(self, at: int) -> None:
        self.across = self.along = word_score(self.call, at, ERR_GEO_RADIUS)
        if self.across < 0:
            raise Refused(ERR_GEO_NEGATIVE_RADIUS)
        self.unit_m = word_unit_m(self.call, at + 1)

    def _read_box(self, at: int) -> None:
        width, height = word_score(self.call, at, ERR_GEO_WIDTH), word_score(self.call, at + 1, ERR_GEO_HEIGHT)
        if width < 0 or height < 0:
            raise Refused(ERR_GEO_NEGATIVE_BOX)
        self.across, self.along, self.unit_m = width / 2, height / 2, word_unit_m(self.call, at + 2)

    def _read_polygon(self, options: Options) -> None:
        count = options.integer(ERR_GEO_VERTICES)
        if not 3 <= count <= options.left // 2:
            raise Refused(ERR_GEO_POLYGON)
        self.vertices = [word_position(self.call, options.skip(2)) for _ in range(count)]
        self.origin = self.shape = b"BYPOLYGON"
        self.center = centroid(self.vertices)

    def _read_option(self, options: Options) -> None:
        opcode = self.call.opcode
        # Only GEORADIUS names a destination after STORE or STOREDIST. The last one is a key, and no word.
        stored = opcode == OP_GEORADIUSSTORE and options.at != self.call.arg
        if extra := next(filter(options.take, (b"WITHDIST", b"WITHHASH", b"WITHCOORD")), b""):
            self.extras.add(extra)
        elif options.take(b"ASC"):
            self.order = 1
        elif options.take(b"DESC"):
            self.order = -1
        elif options.take(b"ANY"):
            self.any = True
        elif options.take(b"COUNT", 1):
            self.count = options.integer()
            if self.count <= 0:
                raise Refused(ERR_GEO_COUNT)
        elif opcode == OP_GEORADIUSSTORE and options.take(b"STORE", stored):
            self.stores_distance = False
            options.skip(stored)
        elif opcode != OP_GEOSEARCH and options.take(b"STOREDIST", stored):
            self.stores_distance = True
            options.skip(stored)
        else:
            self._read_area(options)

    def _read_area(self, options: Options) -> None:
        if self.call.flags:
            raise Refused(ERR_SYNTAX)
        if self.call.all.level >= LEVEL_POLYGONS and (self.vertices or not (self.origin or self.shape)):
            if options.take(b"BYPOLYGON", 2):
                self._read_polygon(options)
                return
        if self.vertices:
            raise Refused(ERR_SYNTAX)
        if self.origin != b"FROMLONLAT" and options.take(b"FROMMEMBER", 1):
            self.origin = b"FROMMEMBER"
            self._read_member(options.skip())
        elif self.origin != b"FROMMEMBER" and options.take(b"FROMLONLAT", 2):
            self.origin, self.center = b"FROMLONLAT", word_position(self.call, options.skip(2))
        elif self.shape != b"BYBOX" and options.take(b"BYRADIUS", 2):
            self.shape = b"BYRADIUS"
            self._read_radius(options.skip(2))
        elif self.shape != b"BYRADIUS" and options.take(b"BYBOX", 3):
            self.shape = b"BYBOX"
            self._read_box(options.skip(3))
        else:
            raise Refused(ERR_SYNTAX)

    def _check(self) -> None:
        opcode = self.call.opcode
        if self.extras and opcode != OP_GEOSEARCH:
            raise Refused(ERR_GEO_SEARCH_WITH if opcode == OP_GEOSEARCHSTORE else ERR_GEO_RADIUS_WITH)
        if not self.call.flags and not (self.origin and self.shape):
            name = b"GEOSEARCH\r\n" if opcode == OP_GEOSEARCH else b"GEOSEARCHSTORE\r\n"
            raise Refused((ERR_GEO_SHAPE if self.origin else ERR_GEO_CENTER) + name)
        if self.any and not self.count:
            raise Refused(ERR_GEO_ANY)

    def candidates(self) -> list[range]:
        """Return the ranks of the members in the cells around the shape."""
        reach = sqrt(self.across * self.across + self.along * self.along) if self.shape == b"BYBOX" else self.across
        if self.vertices:
            cells = polygon_cells(self.vertices)
        else:
            cells = covering(self.center, self.across * self.unit_m, self.along * self.unit_m, reach * self.unit_m)
        return [range(self.members.rank_of_score(low), self.members.rank_of_score(high)) for low, high in cells]

    def _distance_inside_m(self, position: Position) -> float | None:
        if self.vertices:
            return distance_m(self.center, position) if encloses(self.vertices, position) else None
        across_m = self.across * self.unit_m
        if self.shape != b"BYBOX":
            distance = distance_m(self.center, position)
            return distance if distance <= across_m else None
        if meridian_m(position[1], self.center[1]) > self.along * self.unit_m:
            return None
        if distance_m(position, (self.center[0], position[1])) > across_m:
            return None
        return distance_m(self.center, position)

    def find(self) -> list[_Found]:
        """Return the result, in its order."""
        candidates, each = self.candidates(), LOOKUP_VISITS + len(self.vertices) // GEO_EDGES_EACH
        if not self.any and each * sum(map(len, candidates)) > VISITED_MAX:
            raise Refused(ERR_VISITED)
        found: list[_Found] = []
        for rank in (rank for ranks in candidates for rank in ranks):
            self.visits += each
            if self.visits > VISITED_MAX:
                raise Refused(ERR_VISITED)
            record = self.members.at(rank)
            distance = self._distance_inside_m(position_of_score(record.score))
            if distance is not None:
                found.append(_Found(record.member, record.score, distance))
                if self.any and len(found) == self.count:
                    break
        if self.order or (self.count and not self.any):
            found.sort(key=lambda one: one.distance_m, reverse=self.order < 0)
        return found[: self.count or None]

    def reply(self, one: _Found) -> bytes:
        """Return a member with what the options ask for."""
        parts = [bulk(one.member)]
        if b"WITHDIST" in self.extras:
            parts.append(distance_reply(one.distance_m / self.unit_m))
        if b"WITHHASH" in self.extras:
            parts.append(integer(whole(one.score)))
        if b"WITHCOORD" in self.extras:
            parts.append(position_reply(self.call, position_of_score(one.score)))
        return array(parts) if self.extras else parts[0]


def encode_georadius(request: Request) -> Encoded:
    args, flags = request.args, request.row.flags
    at, destination = 6 if flags & GEO_AT_POSITION else 5, 0
    while at + 1 < len(args):
        if option_of(args[at]) in _STORES:
            at = destination = at + 1
        at += 1
    if not destination:
        return request.keyed(OP_GEOSEARCH, flags, 0, 1, 1)
    return request.keyed(OP_GEORADIUSSTORE, flags, destination - 3, 1, 1, destination)


def cost_geosearch(store: Store, op: Operation, lengths: list[int], usual: int) -> int:
    return COST_GEO_SEARCH


def visits_geosearch(call: Call) -> int:
    try:
        search = _Search(call)
    except Refused:
        return VISITS_UNSURE  # the member at its center may be added by then
    may_move = call.flags & GEO_AT_MEMBER or search.origin == b"FROMMEMBER"  # a write may move that member
    return sum(map(len, search.candidates())) + (VISITS_UNSURE if may_move else 0)


def run_geosearch(call: Call) -> bytes:
    search = _Search(call)
    found = search.find()
    stores = call.opcode != OP_GEOSEARCH
    each = SCORE_VISITS if stores or b"WITHDIST" in search.extras or b"WITHCOORD" in search.extras else 0
    call.afford(search.visits + each * len(found), len(found) if stores else 0, sum(len(one.member) for one in found))
    if not stores:
        return array([search.reply(one) for one in found])
    result = Collection(TYPE_ZSET)
    for one in found:
        result.put_score(one.member, one.distance_m / search.unit_m if search.stores_distance else one.score)
    if call.opcode == OP_GEOSEARCHSTORE:
        return store_result(call, 0, result, EVENT_GEOSEARCHSTORE, len(found))
    return store_result(call, 1, result, EVENT_GEORADIUSSTORE, len(found))
