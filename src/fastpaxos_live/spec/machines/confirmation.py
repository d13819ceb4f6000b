"""Confirmations: a master asks a majority whether it is still master, without a clock.

Its questions are numbered in rounds. Once a round is confirmed, no replica had committed more than this one when the
round began.
"""

from .words import *


@machine("counting")
class Confirmation:
    asked: Instance  # the last round that has begun
    confirmed: Instance  # the last one that a majority has answered
    answered: Map[Replica, Instance]  # the last one that each replica has answered
    opened: Number  # at which this mastership began
    since: Time  # a frame that is sent from this time on asks the question of `asked`, too

    def is_own(c, n: Number):  # a number of this mastership, before or after its boosts
        return own.reign.state == "serving" and owner(n) == me and c.opened <= n and n <= own.reign.number

    def is_open(c):
        return c.confirmed < c.asked and own.reign.state == "serving"

    # A follower confirms the requests that it forwards, if it and their master are a majority.
    def vouches(c, n: Number, now: Time):
        return own.acceptor.backs(n) and own.crash.named(now) == NOBODY

    def is_vouched(c, peer: Replica, n: Number):
        return c.is_own(n) and own.majority.holds({me} | {peer})

    def confirm(c, m, reached: Instance):
        if reached > c.confirmed:
            c.confirmed = reached
            note_quickest()

    def begin(c, m: Elected):
        c.opened, c.answered = m.number, {}

    def forget(c, m: Reconfigured):  # an id may stand for another disk now
        c.answered = {}

    def ask(c, m: Ask):
        when(own.reign.state == "serving")
        c.asked, c.since = c.asked + 1, m.now + 1
        if own.majority.holds({me}):
            c.confirmed = c.asked
        else:
            send(OTHERS, Confirm(own.reign.number, c.asked))

    def ask_again(c, m: Overdue):
        when(c.is_open())
        send(OTHERS, Confirm(own.reign.number, c.asked))

    def answer(c, m: Confirm):  # from memory: no entry, disk or boost delays it
        when(own.acceptor.backs(m.number))
        reply(Confirmed(m.number, m.instance, own.crash.named(m.now)))

    def count(c, m: Confirmed):
        when(c.confirmed < m.instance, m.instance <= c.asked, c.is_own(m.number))
        c.answered[m.sender] = max(c.answered[m.sender], m.instance)
        c.confirm(m, kth(c.answered, c.asked, by=own.majority.holds))

    def hear(c, m: Unblocked):  # those who answer a later frame have promised nobody else
        when(c.is_open(), c.since <= own.reign.base(m.now))
        c.confirmed = c.asked

    ignore(Ask, Overdue, Confirm, Confirmed, Unblocked)
