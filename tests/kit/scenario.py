"""Scenarios as text: each line with `$` does something to a cell, the lines below it are what could be seen.

Both cores must show the same. FPL_REWRITE=1 writes the visible lines anew; a reviewer reads the difference.

| command | effect |
|---|---|
| `cell 3 window=1 r2.lease_us=300000` | start that many replicas with these settings, and make r1 the master |
| `cell 3 disks=1` | the same with disks that have ids, as the next three commands need |
| `hand-over r1 r2` | the master r1 begins to hand over to r2; how that ends is printed |
| `members r1 r4=learner r2=removed` | the master r1 begins to give these standings; how that ends is printed |
| `join r4` | start a replica with a new, empty disk |
| `a@r1 SET k v; GET k` | client `a` of r1 sends these requests and waits for the replies |
| `a@r1 SET k v &` | ... and does not wait |
| `eof a`, `close a` | the client sends no more, or disconnects |
| `run 300ms`, `wait r2` | time passes; ... until r2 is the only master |
| `wait settled` | ... until all replicas have applied everything |
| `wait r1 boost.due` | ... until that machine takes that row |
| `break r1 r2` | the connections of two replicas break, and there are new ones at once |
| `cut r1`, `cut r1 > r2`, `heal` | frames to and from a replica, or one way, are lost |
| `lose ACK`, `copy PROMISE 20`, `deliver` | frames of a type never arrive, or arrive that often; all arrive again |
| `slow r1 > r2 100` | a link carries that many bytes a millisecond |
| `hold r2`, `release r2` | the disk finishes nothing; it works again |
| `full r2`, `free r2` | the log can't grow; it can again |
| `stop r1`, `start r1 lease_us=300000` | as `kill -9`; start with what the disk had finished |
| `clock r2 +1d` | set a wall clock wrong |
| `offset r1 +1d` | a master proposes this offset between log time and its clients' time |
| `inject r3 > r2 PROPOSE number=9.3` | r2 receives a frame that r3 did not send |
| `show PROPOSE coordinator`, `show nothing` | print frames of these types, and rows that these machines take |
| `disk r2` | print the records written since the last `disk r2` |
| `standings r2` | print the members, as far as that replica knows them |
| `keys`, `status r1 serving epoch` | print what each replica has stored; fields of a status |

In a request `{1..3}` becomes several arguments, `{x*1000}` a long one.
"""

import re
from collections.abc import Callable, Iterator

from tests.kit.bare import Clock, bare_service
from tests.kit.hand import BEAT_US, CELL_ID, LEASE_US, Cell, Sent
from tests.redis_server.served import cell_of

from fastpaxos_live.codec.frames import Frame, Member, frame_encode, members_decode, members_encode
from fastpaxos_live.codec.reply import encode_request
from fastpaxos_live.service.service import Service
from fastpaxos_live.sim.cell.link import Error, decode
from fastpaxos_live.spec import formats, handover_codes
from fastpaxos_live.spec.formats import FRAMES, STREAM_BACKED

TYPES = {name: type for type, name in FRAMES.items()}
UNITS = {"ms": 1000, "s": 1_000_000, "m": 60_000_000, "h": 3_600_000_000, "d": 86_400_000_000, "y": 31_536_000_000_000}
ROUND = 24  # bits below the round of a number
QUICK_US = 1  # random part of r1's elections, so that it is the first master
PATIENCE_US = 20_000_000
BYTES_SHOWN = 50
ACCEPTS = ("ACCEPT", "LEARN")  # records that have an instance
WITH_PROMISE = ("REJECT", "PREVOTE_REPLY")  # frames that report the highest number promised
STANDINGS = {name.lower(): getattr(formats, name) for name in ("VOTER", "LEARNER", "RETURNING", "REMOVED")}
HAND_CODES = {code: name for name, code in vars(handover_codes).items() if name.startswith("HAND_")}
CHANGE_CODES = {code: name for name, code in vars(formats).items() if name.startswith("CHANGE_")}


def number_text(number: int) -> str:
    """Return a sequence number as round.replica."""
    return f"{number >> ROUND}.{number >> 16 & 0xFF}"


def reply_text(value: object) -> str:
    """Return a reply as redis-cli prints it."""
    match value:
        case Error():
            return f"(error) {value.decode()}"
        case None:
            return "(nil)"
        case bytes() if len(value) > BYTES_SHOWN:
            return f'"{value[:10].decode()}..." ({len(value)} bytes)'
        case bytes():
            return f'"{value.decode()}"'
        case list():
            return f"[{', '.join(map(reply_text, value))}]" if len(value) < 5 else f"[{len(value)} values]"
    return str(value)


def arguments(text: str) -> list[bytes]:
    """Return the words of a request, `{1..3}` and `{x*1000}` expanded."""
    words: list[str] = []
    for word in text.split():
        if found := re.fullmatch(r"(.*)\{(\d+)\.\.(\d+)\}", word):
            words += [f"{found[1]}{number}" for number in range(int(found[2]), int(found[3]) + 1)]
        else:
            words.append(re.sub(r"\{(.)\*(\d+)\}", lambda found: found[1] * int(found[2]), word))
    return [word.encode() for word in words]


def time_us(text: str) -> int:
    """Return the microseconds of `300ms` or `+1d`."""
    found = re.fullmatch(r"([-+]?\d+)(\w+)", text)
    assert found, text
    return int(found[1]) * UNITS[found[2]]


class Stage(Cell):
    """A cell whose clients, frames and rows are written down as they can be seen."""

    def __init__(self, core: str, replicas: int, more: dict[str, int], own: dict[int, dict[str, int]]) -> None:
        has_ids = more.pop("disks", 0)
        super().__init__(core, replicas, **more)
        make = self.make
        self.make = lambda settings: make(settings | {"replicas": replicas})  # the founders, also after others join
        if has_ids:
            self.disks = {me: (1000 + me, 1) for me in self.ids}
        self.handing: set[int] = set()  # replicas whose hand-over has not ended
        self.changing: dict[int, int] = {}  # by replica that changes the members: the instance of those before
        self.own = own
        self.own.setdefault(1, {}).setdefault("election_us", QUICK_US)
        self.lines: list[str] = []
        self.shown: set[str] = set()
        self.clients: dict[str, tuple[int, int]] = {}  # name -> replica, connection
        self.output: dict[tuple[int, int], bytearray] = {}
        self.owed: dict[str, int] = {}  # replies that each client waits for
        self.masters: list[int] = []
        self.frames_seen = 0
        self.groups_seen = dict.fromkeys(self.ids, 0)
        self.services: dict[int, Service] = {}

    # --- observations
    def boot(self, me: int) -> None:
        super().boot(me)
        self.replicas[me].trace_rows(True)
        clock = Clock(lambda: self.now_us)
        self.services[me] = bare_service(self.replicas[me], cell_of(len(self.ids)), f"r{me}", clock)

    def step(self, us: int = 1000) -> None:
        super().step(us)
        for me, replica in self.replicas.items():
            while calls := replica.drain_calls():
                for conn, args in calls:
                    if (answer := self.services[me].handle(conn, args)) is not None:
                        replica.answer(conn, *answer)
            for _, row, _, _ in replica.drain_rows():
                if self.shown & {row, row.partition(".")[0]}:
                    self.lines.append(f"r{me} {row}")
        for sent in self.wire[self.frames_seen :]:
            if FRAMES[sent.frame.type] in self.shown:
                self.lines.append(self.frame_text(sent))
        self.frames_seen = len(self.wire)
        self.note_outcomes()
        serving = self.serving()
        self.lines += [f"r{me} is master" for me in serving if me not in self.masters]
        self.lines += [f"r{me} is no longer master" for me in self.masters if me not in serving and me in self.replicas]
        self.masters = serving
        for name, (me, conn) in list(self.clients.items()):
            if me in self.replicas and self.replicas[me].is_closing(conn):
                self.hear(me, conn, self.replicas[me].drain_client(conn))
                self.lines.append(f"{name}: disconnected")
                self.drop(name)

    def note_outcomes(self) -> None:
        """Write down the hand-overs and the changes of members that have ended."""
        for me, replica in self.replicas.items():
            if me in self.handing and (outcome := replica.hand_over_state().outcome) != handover_codes.HAND_BEGUN:
                self.handing.remove(me)
                self.lines.append(f"r{me} ends its hand-over: {HAND_CODES[outcome]}")
            if me in self.changing and not replica.is_changing():
                is_done = replica.members_instance() != self.changing.pop(me)
                self.lines.append(f"r{me} has changed the members" if is_done else f"r{me} gives up its change")

    def settle(self) -> None:
        super().settle()
        self.frames_seen = 0

    @staticmethod
    def frame_text(sent: Sent) -> str:
        """Return a frame with the fields that are not 0."""
        frame, name = sent.frame, FRAMES[sent.frame.type]
        if name.startswith("STREAM_"):
            what = {"STREAM_DATA": "requests", "STREAM_REPLIES": "answers"}.get(name)
            fields = [f"{what}={frame.instance & ~STREAM_BACKED}"] if what else []
        else:
            fields = [number_text(frame.number)] if frame.number else []
            fields += [f"{field}={value}" for field in ("instance", "commit") if (value := getattr(frame, field))]
        if name in WITH_PROMISE:
            fields.append(f"promised={number_text(frame.extra)}")
        if name == "ENTRY":
            fields.append(f"accepted={number_text(frame.extra)}")
        if name == "PREVOTE_REPLY":
            fields.append("yes" if frame.flags else "no")
        return " ".join([f"r{sent.sender} > r{sent.receiver}", name, *fields])

    def hear(self, me: int, client: int, data: bytes) -> None:
        name = next((name for name, place in self.clients.items() if place == (me, client)), None)
        if name is None:
            return
        output = self.output.setdefault((me, client), bytearray())
        output += data
        at = 0
        while (reply := decode(output, at)) is not None:
            value, at = reply
            self.lines.append(f"{name}: {reply_text(value)}")
            self.owed[name] -= 1
        del output[:at]

    def drop(self, name: str) -> None:
        me, conn = self.clients.pop(name)
        self.owed.pop(name)
        if me in self.replicas:
            self.replicas[me].close_client(conn)

    # --- commands
    def request(self, name: str, me: int, text: str) -> None:
        """Send the requests of a client, and wait for its replies."""
        waits = not text.endswith("&")
        if name not in self.clients:
            conn = 10 + len(self.output) + len(self.clients)
            self.replicas[me].open_client(conn)
            self.services[me].on_open(conn, f"127.0.0.1:{50000 + conn}")
            self.clients[name], self.owed[name] = (me, conn), 0
        place, conn = self.clients[name]
        assert place == me, f"{name} is connected to r{place}"
        requests = [encode_request(*arguments(part)) for part in text.rstrip("& ").split(";")]
        self.owed[name] += len(requests)
        self.replicas[me].clock(self.now_us, self.wall_ms(me))
        data = b"".join(requests)
        while data:
            if self.replicas[me].wants_client(conn):
                self.replicas[me].feed_client(conn, data[: 1 << 20])
                data = data[1 << 20 :]
            self.step()
        if waits:
            self.until(lambda: not self.owed.get(name), PATIENCE_US)

    def replica(self, name: str) -> int:
        """Return the id of `r1`."""
        assert re.fullmatch(r"r\d", name), name
        return int(name[1:])

    def do_eof(self, name: str) -> None:
        me, conn = self.clients[name]
        self.replicas[me].end_client(conn)
        self.step()

    def do_close(self, name: str) -> None:
        self.drop(name)

    def do_run(self, time: str) -> None:
        self.run(time_us(time))

    def do_wait(self, what: str, row: str = "") -> None:
        if what == "settled":
            self.settle()
        elif row:
            me = self.replica(what)
            before = self.rows(me, row)
            self.until(lambda: self.rows(me, row) > before)
        else:
            self.master(self.replica(what))

    def do_cut(self, one: str, _: str = "", other: str = "") -> None:
        if other:
            self.cut.add((self.replica(one), self.replica(other)))
        else:
            self.isolate(self.replica(one))

    def do_break(self, one: str, other: str) -> None:
        ends = self.replica(one), self.replica(other)
        for change in ("close_peer", "open_peer"):
            for me, peer in (ends, ends[::-1]):
                for channel in (0, 1):
                    getattr(self.replicas[me], change)(peer, channel)

    def do_heal(self) -> None:
        self.cut.clear()

    def do_lose(self, *names: str) -> None:
        self.lose = {TYPES[name] for name in names}

    def do_copy(self, name: str, count: str) -> None:
        self.copies[TYPES[name]] = int(count)

    def do_deliver(self) -> None:
        self.lose.clear()
        self.copies.clear()

    def do_slow(self, one: str, _: str, other: str, size: str) -> None:
        self.slow[self.replica(one), self.replica(other)] = int(size)

    def do_hold(self, *names: str) -> None:
        self.held |= {self.replica(name) for name in names}

    def do_release(self, *names: str) -> None:
        self.held -= {self.replica(name) for name in names}

    def do_full(self, *names: str) -> None:
        for name in names:
            me = self.replica(name)
            position, data = self.groups[me][-1]
            self.replicas[me].limit_log(position + len(data))

    def do_free(self, *names: str) -> None:
        for name in names:
            self.replicas[self.replica(name)].limit_log(0)

    def do_stop(self, *names: str) -> None:
        for name in names:
            me = self.replica(name)
            for client in [client for client, place in self.clients.items() if place[0] == me]:
                self.lines.append(f"{client}: disconnected")
                del self.clients[client], self.owed[client]
            self.stop(me)
            self.handing.discard(me)
            self.changing.pop(me, None)
        self.masters = [me for me in self.masters if me in self.replicas]

    def do_start(self, name: str, *settings: str) -> None:
        me = self.replica(name)
        self.own.setdefault(me, {}).update((key, int(value)) for key, value in (one.split("=") for one in settings))
        self.boot(me)

    def do_hand_over(self, name: str, successor: str) -> None:
        me = self.replica(name)
        if (code := self.replicas[me].hand_over(self.replica(successor))) == handover_codes.HAND_BEGUN:
            self.handing.add(me)
        else:
            self.lines.append(f"{name} refuses: {HAND_CODES[code]}")

    def do_members(self, name: str, *changes: str) -> None:
        me = self.replica(name)
        wanted = {self.replica(who): STANDINGS[what] for who, what in (change.split("=") for change in changes)}
        members = members_decode(self.replicas[me].members())
        members += [Member(id, formats.REMOVED, 1, 0, b"") for id in range(len(members) + 1, max(wanted) + 1)]
        members = [one._replace(out=wanted.get(one.replica, one.standing)) for one in members]
        before = self.replicas[me].members_instance()
        if code := self.replicas[me].change_members(members_encode(CELL_ID, 0, members)):
            self.lines.append(f"{name} refuses: {CHANGE_CODES[code]}")
        else:
            self.changing[me] = before

    def do_join(self, *names: str) -> None:
        for me in map(self.replica, names):
            assert me == len(self.ids) + 1, "replicas join in the order of their ids"
            self.ids = range(1, me + 1)
            self.groups[me], self.disks[me] = [], (1000 + me, 0)
            self.spans[me] = self.ahead_ms[me] = self.groups_seen[me] = 0
            self.boot(me)

    def do_standings(self, *names: str) -> None:
        words = {standing: word for word, standing in STANDINGS.items()}
        for name in names:
            members = members_decode(self.replicas[self.replica(name)].members())
            self.lines.append(f"{name}: " + " ".join(f"r{one.replica}={words[one.standing]}" for one in members))

    def do_clock(self, name: str, time: str) -> None:
        self.ahead_ms[self.replica(name)] += time_us(time) // 1000

    def do_offset(self, name: str, time: str) -> None:
        self.replicas[self.replica(name)].propose_offset(time_us(time) // 1000)

    def do_inject(self, one: str, _: str, other: str, type: str, *fields: str) -> None:
        sender, receiver = self.replica(one), self.replica(other)
        values = {}
        for name, text in (field.split("=") for field in fields):
            round, dot, owner = text.partition(".")
            values[name] = int(round) << ROUND | int(owner) << 16 | 1 if dot else int(text)
        frame = frame_encode(CELL_ID, TYPES[type], sender, 1, **values)  # type: ignore[arg-type]
        channel = 0 if TYPES[type] < TYPES["FETCH"] else 1
        assert self.replicas[receiver].feed_peer(sender, channel, frame), "no replica sends such a frame"
        self.step()

    def do_show(self, *names: str) -> None:
        self.shown = set(names) - {"nothing"}
        self.frames_seen = len(self.wire)

    def do_disk(self, name: str) -> None:
        me = self.replica(name)
        for group in self.records(me, self.groups_seen[me]):
            self.lines.append(", ".join(map(self.record_text, group)) or "(no record)")
        self.groups_seen[me] = len(self.groups[me])

    @staticmethod
    def record_text(frame: Frame) -> str:
        name = FRAMES[frame.type]
        return f"{name} {number_text(frame.number)}" + (f" instance={frame.instance}" if name in ACCEPTS else "")

    def do_keys(self) -> None:
        found = {}
        for me, replica in self.replicas.items():
            status = replica.status()
            found[me] = f"{status['keys']} keys after {status['instance_applied']} instances", status["state_sum"]
        if len(set(found.values())) == 1:
            self.lines.append(f"every replica: {found[min(found)][0]}")
        else:
            self.lines += [f"r{me}: {text}" for me, (text, _) in sorted(found.items())]

    def do_status(self, name: str, *fields: str) -> None:
        status = self.replicas[self.replica(name)].status()
        self.lines.append(" ".join(f"{field}={status[field]}" for field in fields))


def start(core: str, replicas: str, *settings: str) -> Stage:
    """Start a cell whose first master is r1."""
    more: dict[str, int] = {}
    own: dict[int, dict[str, int]] = {}
    for setting in settings:
        name, value = setting.split("=")
        place, dot, field = name.rpartition(".")
        (own.setdefault(int(place[1:]), {}) if dot else more)[field] = int(value)
    quick = {me: settings.pop("election_us") for me, settings in own.items() if "election_us" in settings}
    stage = Stage(core, int(replicas), more, own)
    stage.start()
    stage.master(1)
    if stage.disks:
        stage.run(2 * BEAT_US)
    for me, election_us in quick.items():  # only now, or it would be the first master
        stage.stop(me)
        stage.own[me]["election_us"] = election_us
        stage.boot(me)
        stage.run(2 * LEASE_US)
    stage.settle()
    for me in stage.ids:
        stage.groups_seen[me] = len(stage.groups[me])
    stage.lines.clear()
    return stage


def play(text: str, core: str) -> str:
    """Return the text of a scenario with the lines that this core shows."""
    stage: Stage | None = None
    result: list[str] = []
    shown = False  # the lines up to the next empty one are what a command showed
    for line in text.split("\n"):
        if not line.startswith("$ "):
            shown = shown and bool(line)
            if not shown:
                result.append(line)
            continue
        shown = True
        result.append(line)
        command, *words = line[2:].split()
        if command == "cell":
            stage = start(core, *words)
            continue
        assert stage is not None, "a scenario begins with `cell`"
        if "@" in command:
            name, place = command.split("@")
            stage.request(name, stage.replica(place), line[2:].partition(" ")[2])
        else:
            do: Callable[..., None] = getattr(stage, "do_" + command.replace("-", "_"))
            do(*words)
        result += stage.lines
        stage.lines.clear()
    return "\n".join(result)


def scenarios(text: str) -> Iterator[tuple[str, str]]:
    """Yield the title and the text of each scenario of a file; each begins with a line `== title`."""
    for part in re.split(r"(?m)^(?=== )", text)[1:]:
        yield part.partition("\n")[0].removeprefix("== "), part
