"""A client's connection: it answers each request once and in order, or it ends.  PML 4.2."""
from .client_words import *

@machine("open", "delayed", "waiting", "full", "pushing", "calling", "ending", "closing", "gone")
class Connection:
    def quiet(c): return not owed() and not away()
    def hears(c): return c.state != "closing" and c.state != "gone"
    def ends(c): return c.state == "ending" or not c.hears()
    def waits(c): return c.state == "waiting" or c.state == "full" or c.state == "pushing"

    def resume(c: "delayed | waiting | full", m: Turn):
        when(own.hearing.state != "skipped")
        become("open")
        look()

    def yield_turn(c: "open", m: Busy):
        become("delayed")

    def fill(c: "open", m: Untaken):
        become("full")

    def wait(c: "open", m: Stuck):
        become("waiting")

    def pause(c: "open", m: Begun):  # a reply that is not wanted must come before the next request has one
        when(own.hearing.state == "skipped")
        become("waiting")

    def wake(c: "waiting | full", m: Settled):
        when(c.quiet())
        queue()

    # A push follows the replies to all requests that have begun, and no further request begins before it.
    def push(c: "open | delayed | waiting | full | calling", m: Push):
        when(c.quiet())
        answer()

    def push_later(c: "open | delayed | waiting | full | pushing", m: Push):
        when(otherwise)
        become("pushing")
        defer()

    def pushed(c: "pushing", m: Settled):
        when(c.quiet())
        become("waiting")
        flush()
        queue()

    def say(c: "open", m: Reply):
        when(c.quiet())
        answer()

    def line_up(c: "open", m: Reply | Read):
        when(owed(), not away())
        hook()

    def read(c: "open", m: Read):
        when(c.quiet())
        run()

    def propose(c: "open", m: Write):
        when(not away())
        hook()

    def pass_on(c: "open", m: Pass):
        when(not owed())
        run()

    def echo(c: "open", m: Echo):
        when(away())
        run()

    def call(c: "open", m: Call):
        when(c.quiet())
        become("calling")
        run()

    def answered(c: "calling", m: Answered):
        become("open")

    def starve(c: "open", m: Starved):
        when(own.receiving.state == "ended")
        become("ending")

    def protocol_error(c: "open", m: Garbage):
        become("ending")

    def end(c: "ending", m: Settled):  # every earlier request has its reply
        when(c.quiet())
        become("closing")
        last()

    def finish(c: "open", m: Finish):
        when(c.quiet())
        become("closing")
        look()

    def lose(c: "open | delayed | waiting | full | pushing | calling | ending", m: Lost):
        become("closing")
        look()

    def close(c: "open | delayed | waiting | full | pushing | calling | ending | closing", m: Close):
        become("closing")
        look()

    def go(c, m: Gone):
        become("gone")

    terminal("gone")
    ignore(Turn, Busy, Untaken, Stuck, Begun, Settled, Reply, Read, Write, Pass, Echo, Call, Answered)
    ignore(Starved, Garbage, Finish, Push, Lost, Close)
