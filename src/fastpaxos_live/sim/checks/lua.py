"""The two scripts of the simulated clients. With them a client sends in Lua what it could send as a MultiOp.

The log has only the writes of a script. So one that may write first deletes a *mark*, a key that never exists and
spells the whole MultiOp: by that `scripts.py` finds it in the log, also if its client never got an answer.
"""

from hashlib import sha1

MARK = b"~script "

MULTIOP = b"""
local at, results, passed, replies = 2, {}, true, {}
if ARGV[1] ~= '' then redis.call('DEL', ARGV[1]) end
while ARGV[at] == 'IF' do
    local subject, key, holds = ARGV[at + 1], ARGV[at + 2]
    if subject == 'EPOCH' then
        holds, at = redis.call('FPL.EPOCH') == tonumber(ARGV[at + 3]), at + 4
    elseif subject == 'VERSION' then
        holds, at = redis.call('FPL.VERSION', key) == tonumber(ARGV[at + 4]), at + 5
    elseif subject == 'VALUE' then
        holds, at = redis.call('GET', key) == ARGV[at + 4], at + 5
    else
        holds, at = (redis.call('EXISTS', key) == 1) == (subject == 'PRESENT'), at + 3
    end
    results[#results + 1] = holds and 1 or 0
    passed = passed and holds
end
while ARGV[at] do
    local last = at + 1 + tonumber(ARGV[at + 1])
    if (ARGV[at] == 'THEN') == passed then replies[#replies + 1] = redis.pcall(unpack(ARGV, at + 2, last)) end
    at = last + 1
end
return {results, replies}
"""
"""Takes a mark or nothing, and the arguments of FPL.MULTIOP; replies as that does."""

MULTIOP_SHA = sha1(MULTIOP, usedforsecurity=False).hexdigest().encode()

COMMAND = b"if ARGV[1] ~= '' then redis.call('DEL', ARGV[1]) end return redis.pcall(unpack(ARGV, 2))"
"""Takes a mark or nothing, and one command of a transaction."""
