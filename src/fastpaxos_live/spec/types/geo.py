"""Positions on the earth: sorted sets whose scores are geohashes."""

from ..properties import COPIES, NEEDS_MEMORY, READS, WORDS, WRITES, row
from ..rows import Command, Core

OP_GEOADD = row(188, WRITES, WORDS, NEEDS_MEMORY, level=2, words=3)
OP_GEODIST = row(189, READS, WORDS, level=2, words=2)
OP_GEOHASH = row(190, READS, WORDS, level=2, visits="words")
OP_GEOPOS = row(191, READS, WORDS, level=2, visits="words")
OP_GEOSEARCH = row(192, READS, WORDS, level=2, words=3, visits="geosearch", cost="geosearch")
OP_GEOSEARCHSTORE = row(193, WRITES, WORDS, NEEDS_MEMORY, COPIES, level=2, keys=2, words=3, run="geosearch",
                        visits="geosearch", cost="geosearch")  # fmt: skip
# Here the source comes first, and `arg` is the index of the word that the destination followed.
OP_GEORADIUSSTORE = row(194, WRITES, WORDS, NEEDS_MEMORY, COPIES, level=2, keys=2, words=3, run="geosearch",
                        visits="geosearch", cost="geosearch")  # fmt: skip

# The flags of a search: its first words are the center and a radius. With neither, options name them.
GEO_AT_POSITION = 1
GEO_AT_MEMBER = 2

GEO_BITS = 26  # of each coordinate in a score
GEO_EDGES_EACH = 16  # so many edges of a polygon count as one more visit of each member

ERR_GEO_UNIT = b"-ERR unsupported unit provided. please use M, KM, FT, MI\r\n"
ERR_GEO_RADIUS = b"-ERR need numeric radius\r\n"
ERR_GEO_WIDTH = b"-ERR need numeric width\r\n"
ERR_GEO_HEIGHT = b"-ERR need numeric height\r\n"
ERR_GEO_NEGATIVE_RADIUS = b"-ERR radius cannot be negative\r\n"
ERR_GEO_NEGATIVE_BOX = b"-ERR height or width cannot be negative\r\n"
ERR_GEO_MEMBER = b"-ERR could not decode requested zset member\r\n"
ERR_GEO_VERTICES = b"-ERR invalid number of vertices\r\n"
ERR_GEO_POLYGON = b"-ERR GEOSEARCH BYPOLYGON must have at least 3 vertices\r\n"
ERR_GEO_COUNT = b"-ERR COUNT must be > 0\r\n"
ERR_GEO_ANY = b"-ERR the ANY argument requires COUNT argument\r\n"
ERR_GEO_SEARCH_WITH = b"-ERR GEOSEARCHSTORE is not compatible with WITHDIST, WITHHASH and WITHCOORD options\r\n"
ERR_GEO_RADIUS_WITH = (
    b"-ERR STORE option in GEORADIUS is not compatible with WITHDIST, WITHHASH and WITHCOORD options\r\n"
)
# These two end with the name of the command.
ERR_GEO_CENTER = b"-ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for "
ERR_GEO_SHAPE = b"-ERR exactly one of BYRADIUS and BYBOX can be specified for "

_POSITION = "longitude:double latitude:double"
_UNIT = "<unit=M|KM|FT|MI>"
_WITH = "[WITHCOORD] [WITHDIST] [WITHHASH]"
_COUNT = "[count=COUNT count:integer [ANY]]"
_AROUND = f"radius:double {_UNIT} {_WITH} {_COUNT} [order=ASC|DESC]"
_STORE = "[store=STORE key|STOREDIST key]"
_SEARCH = (
    f"<area=<from=FROMMEMBER member|FROMLONLAT {_POSITION}> "
    f"<by=<circle=BYRADIUS radius:double {_UNIT}>|<box=BYBOX width:double height:double {_UNIT}>>|"
    f"<polygon=BYPOLYGON num-vertices:integer {_POSITION} {_POSITION} <{_POSITION}>...>> "
    f"[order=ASC|DESC] {_COUNT}"
)
_AREA = "O(log N + R log R)"

COMMANDS: list[Command] = [
    Command(
        "geoadd", f"key [condition=NX|XX] [change=CH] <{_POSITION} member>...", "write denyoom", "3.2.0",
        "Adds members with their positions, or moves them.", Core("words", OP_GEOADD), "O(A log N)",
        key_flags="RW update"),
    Command(
        "geodist", "key member1 member2 [unit=M|KM|FT|MI]", "readonly", "3.2.0",
        "Returns the distance between two members.", Core("words", OP_GEODIST), "O(log N)", key_flags="RO access"),
    Command(
        "geohash", "key [member...]", "readonly", "3.2.0", "Returns the positions of members as geohashes.",
        Core("words", OP_GEOHASH), "O(A log N)", key_flags="RO access"),
    Command(
        "geopos", "key [member...]", "readonly", "3.2.0", "Returns the longitudes and latitudes of members.",
        Core("words", OP_GEOPOS), "O(A log N)", key_flags="RO access"),
    Command(
        "georadius", f"key {_POSITION} {_AROUND} {_STORE}", "write denyoom movablekeys", "3.2.0",
        "Returns or stores the members near a position.", Core("georadius", OP_GEORADIUSSTORE, GEO_AT_POSITION), _AREA,
        key_flags="RO access|OW update"),
    Command(
        "georadius_ro", f"key {_POSITION} {_AROUND}", "readonly", "3.2.10", "Returns the members near a position.",
        Core("words", OP_GEOSEARCH, GEO_AT_POSITION), _AREA, key_flags="RO access"),
    Command(
        "georadiusbymember", f"key member {_AROUND} {_STORE}", "write denyoom movablekeys", "3.2.0",
        "Returns or stores the members near a member.", Core("georadius", OP_GEORADIUSSTORE, GEO_AT_MEMBER), _AREA,
        key_flags="RO access|OW update"),
    Command(
        "georadiusbymember_ro", f"key member {_AROUND}", "readonly", "3.2.10", "Returns the members near a member.",
        Core("words", OP_GEOSEARCH, GEO_AT_MEMBER), _AREA, key_flags="RO access"),
    Command(
        "geosearch", f"key {_SEARCH} {_WITH}", "readonly", "6.2.0",
        "Returns the members in a circle, box or polygon.", Core("words", OP_GEOSEARCH), _AREA, key_flags="RO access"),
    Command(
        "geosearchstore", f"destination:key source:key {_SEARCH} [STOREDIST]", "write denyoom", "6.2.0",
        "Stores the result of GEOSEARCH.", Core("words", OP_GEOSEARCHSTORE), _AREA, key_flags="OW update|RO access"),
]  # fmt: skip
