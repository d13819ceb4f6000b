"""Which replies leave a connection, and when; whether requests still arrive; the course of a transaction.  PML 4.2."""
from .client_words import *

@machine("free", "held", "cut")            # held: waits for the lease check; cut: the last reply is incomplete
class Sending:
    def heard(o): return own.connection.state != "closing" and own.connection.state != "gone"

    def keep(o: "free", m: Shown):
        become("held")
        hold()

    def release(o: "held", m: Covered):
        become("free")
        look()

    def begin(o: "free", m: Part):
        become("cut")

    def complete(o: "cut", m: Whole):
        become("free")

    def explain(o: "free", m: Lost):
        when(o.heard(), not passed())
        tell()

    def withdraw(o: "held", m: Lost):  # errors take the place of the replies that no lease covers
        when(o.heard(), not passed())
        become("free")
        drop()
        tell()

    def spoil(o: "held", m: Lost | Close):
        when(otherwise)
        become("free")
        drop()

    ignore(Shown, Covered, Part, Whole, Lost, Close)

@machine("coming", "ended")
class Receiving:
    def end(r: "coming", m: End):
        become("ended")

    terminal("ended")
    ignore(End)

# failed: nothing of the transaction may be executed
# awaited, executed: its outcome decides whether its late notes run, or which database the next request uses
@machine("outside", "queueing", "failed", "awaited", "executed")
class Transaction:
    def quiet(t): return not owed() and not away()
    def queues(t): return t.state == "queueing" or t.state == "failed"

    def begin(t: "outside", m: Multi):
        become("queueing")

    def fail(t: "queueing", m: Wrong):
        become("failed")

    def end(t: "queueing | failed", m: Done):
        become("outside")

    def depart(t: "outside", m: Depart):     # the next reply is that of the transaction
        when(t.quiet())
        become("awaited")
        run()

    def succeed(t: "awaited", m: Executed):
        become("executed")

    def stay(t: "awaited", m: Follow):
        when(t.quiet())
        become("outside")
        go_on()

    def move(t: "executed", m: Follow):
        when(t.quiet())
        become("outside")
        go_on()
        select()

    ignore(Multi, Wrong, Done, Depart, Executed, Follow)

# CLIENT REPLY. skipping: the reply to the next request is discarded
# skipped: the reply to the last request is discarded, and is still outstanding
@machine("all", "skipping", "skipped", "none")
class Hearing:
    def done(h): return not owed() and not away() and own.connection.state != "calling"

    def unmute(h: "skipped | none", m: Unmute):
        become("all")

    def skip(h: "all | skipped", m: Skip):
        become("skipping")

    def mute(h: "all | skipped", m: Mute):
        become("none")

    def pass_over(h: "skipping", m: Begun):
        when(h.done())
        become("all")
        omit()

    def skip_later(h: "skipping", m: Begun):
        when(otherwise)
        become("skipped")

    def hear_again(h: "skipped", m: Settled):
        when(h.done())
        become("all")
        omit()

    def hear_next(h: "skipped", m: Answered):
        become("all")
        omit()

    def stay_mute(h: "none", m: Begun | Settled | Answered):
        omit()

    ignore(Unmute, Skip, Mute, Begun, Settled, Answered)
