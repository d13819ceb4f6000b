# cython: language_level=3, cdivision=True, auto_pickle=False
"""A Lua 5.1 state with the environment of Redis's scripts, and limits that no script can evade."""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.pycapsule cimport PyCapsule_GetPointer, PyCapsule_New
from libc.math cimport floor, isfinite, signbit
from libc.setjmp cimport jmp_buf, longjmp, setjmp
from libc.stdint cimport INT32_MAX, INT64_MIN, int32_t, int64_t, uint8_t, uint32_t, uint64_t
from libc.stdio cimport snprintf
from libc.stdlib cimport free, realloc, strtod
from libc.string cimport (
    memchr, memcmp, memcpy, strcasecmp, strchr, strcmp, strcspn, strlen, strncasecmp, strncmp, strpbrk,
)
from libc.time cimport CLOCKS_PER_SEC, clock as cpu_clock
from posix.dlfcn cimport RTLD_NOW, dlerror, dlopen, dlsym
from posix.mman cimport MAP_ANONYMOUS, MAP_FAILED, MAP_PRIVATE, PROT_READ, PROT_WRITE, mmap, munmap
from posix.time cimport CLOCK_MONOTONIC_COARSE, clock_gettime, timespec

from hashlib import sha1
from os import fsencode

import lupa.lua51

cdef extern from "string.h" nogil:
    void *memmem(const void *, size_t, const void *, size_t)

include "../../core/base/text.pyx"
include "../../core/base/xxh64.pyx"
include "../../core/replica/direct.pyx"
include "../../core/codec/crc64.pyx"
include "../../core/codec/shortest.pyx"
include "api.pxi"
include "budget.pxi"
include "readonly.pxi"
include "patterns.pxi"
include "standard.pxi"
include "replies.pxi"
include "redis.pxi"
include "bit.pxi"
include "struct.pxi"
include "cmsgpack.pxi"
include "cjson.pxi"
include "globals.pxi"

bind_all(fsencode(lupa.lua51.__file__))

cdef enum:
    GARBAGE_BYTES_MAX = 16 << 20  # that a run leaves to the next one
    TIDY_STEPS = 1 << 30  # more than that takes
    DIRECT_WORDS_MAX = 128  # of a command whose words the core gets on the stack
    SOURCE_BYTES_MAX = 256  # of the name of a chunk in an error

cdef struct Job:
    int mode  # of the globals
    int function  # its key in the registry
    const char *name  # of a script, function or chunk, for errors
    const Text *words  # a request, or a source
    Py_ssize_t keys_end  # the request's keys are from its fourth word up to here
    Py_ssize_t end  # its arguments are from `keys_end` up to here
    bint failed  # the output is the text of an error

ctypedef void (*Work)(Sandbox *, Job *) noexcept nogil


class LuaError(Exception):
    """A source did not compile, or a library failed; the argument is the text, as bytes."""


class Exceeded(Exception):
    """A run exceeded the Limit that is the argument. The interpreter can't be used again."""


cdef int describe_error(State *lua) noexcept nogil:
    # The handler of errors: returns {text, place}, while the frame that raised the error still exists.
    cdef Frame frame
    cdef int level
    lua_createtable(lua, 2, 0)
    if lua_type(lua, 1) == TABLE:
        if raw_field(lua, 1, "err") != STRING and not lua_isnumber(lua, -1):
            lua_pushstring(lua, "ERR unknown error")
    elif lua_isstring(lua, 1):
        lua_pushfstring(lua, "ERR %s", text_at(lua, 1))
    elif lua_type(lua, 1) == BOOLEAN:
        lua_pushfstring(lua, "ERR %s", <const char *>"true" if lua_toboolean(lua, 1) else <const char *>"false")
    elif lua_type(lua, 1) == NIL:
        lua_pushstring(lua, "ERR nil")
    else:
        lua_pushfstring(lua, "ERR %s: %p", type_name(lua, 1), lua_topointer(lua, 1))
    lua_rawseti(lua, 2, 1)
    for level in range(1, 4):
        if not lua_getstack(lua, level, &frame):
            break
        lua_getinfo(lua, "Sl", &frame)
        if frame.kind[0] != c'C':
            lua_pushlstring(lua, frame.source, min(strlen(frame.source), <size_t>SOURCE_BYTES_MAX))
            lua_pushfstring(lua, ":%d", frame.line)
            lua_concat(lua, 2)
            lua_rawseti(lua, 2, 2)
            break
    lua_settop(lua, 2)
    return 1


cdef void put_error(State *lua, Sandbox *box, const char *name) noexcept nogil:
    # Writes the error on top; with the name of a script, also its place.
    cdef int error = lua_gettop(lua)
    if lua_type(lua, error) != TABLE:  # the handler has failed too
        put_text(box, "ERR ")
        put_top(lua, box)
        return
    lua_rawgeti(lua, error, 1)
    put_on_one_line(box, text_at(lua, -1), strlen(text_at(lua, -1)))
    lua_rawgeti(lua, error, 2)
    if name != NULL and lua_type(lua, -1) == STRING:
        lua_pushfstring(lua, " script: %s, on %s.", name, text_at(lua, -1))
        put_on_one_line(box, text_at(lua, -1), lua_objlen(lua, -1))


cdef void do_open(Sandbox *box, Job *job) noexcept nogil:
    box.lua = lua_newstate(allocate, box)
    lua_atpanic(box.lua, panic)
    open_globals(box.lua, box)
    lua_pushcclosure(box.lua, describe_error, 0)
    lua_rawseti(box.lua, REGISTRY, ERROR_HANDLER)


cdef void do_compile(Sandbox *box, Job *job) noexcept nogil:
    job.failed = load_source(box.lua, job.words[0].at, job.words[0].size, job.name)
    if job.failed:
        put_top(box.lua, box)
    else:
        job.function = luaL_ref(box.lua, REGISTRY)


cdef void do_release(Sandbox *box, Job *job) noexcept nogil:
    luaL_unref(box.lua, REGISTRY, job.function)


cdef void push_words(State *lua, const Text *words, Py_ssize_t first, Py_ssize_t end) noexcept nogil:
    cdef Py_ssize_t i
    lua_createtable(lua, <int>(end - first), 0)
    for i in range(first, end):
        lua_pushlstring(lua, words[i].at, words[i].size)
        lua_rawseti(lua, -2, <int>(i - first + 1))


cdef void do_run(Sandbox *box, Job *job) noexcept nogil:
    cdef State *lua = box.lua
    box.resp = 2
    reset_json(&box.json)
    enter_mode(lua, box, job.mode)
    begin_stride(box)
    lua_rawgeti(lua, REGISTRY, ERROR_HANDLER)
    lua_rawgeti(lua, REGISTRY, job.function)
    if job.mode == SCRIPT:
        lua_rawgeti(lua, REGISTRY, SCRIPT)
        push_words(lua, job.words, 3, job.keys_end)
        lua_setfield(lua, -2, "KEYS")
        push_words(lua, job.words, job.keys_end, job.end)
        lua_setfield(lua, -2, "ARGV")
        pop(lua, 1)
    elif job.mode == CALLBACK:
        push_words(lua, job.words, 3, job.keys_end)
        push_words(lua, job.words, job.keys_end, job.end)
    job.failed = lua_pcall(lua, lua_gettop(lua) - 2, 1, 1)
    box.size = 0
    if job.failed:
        put_error(lua, box, job.name)
    elif job.mode < LIBRARY:
        put_reply(lua, box)


cdef void do_tidy(Sandbox *box, Job *job) noexcept nogil:
    # Keeps one run's garbage and settings from the next one.
    if box.room > OUTPUT_KEPT_BYTES:
        box.output = <char *>allocate(box, box.output, box.room, 0)
        box.room = 0
    if box.is_gc_tuned:
        box.is_gc_tuned = False
        lua_gc(box.lua, GC_PAUSE, GC_DEFAULT)
        lua_gc(box.lua, GC_SPEED, GC_DEFAULT)
        lua_gc(box.lua, GC_RESTART, 0)
    if box.memory > box.memory_kept + GARBAGE_BYTES_MAX:
        lua_gc(box.lua, GC_COLLECT, 0)
        box.memory_kept = box.memory


cdef bint is_done(Sandbox *box, Work work, Job *job) noexcept nogil:
    if setjmp(box.escape):
        return False
    box.size = 0
    work(box, job)
    lua_settop(box.lua, 0)
    return True


cdef bint is_late(Sandbox *box) noexcept with gil:
    return (<Interpreter>box.owner).is_late()


cdef Limit answer(State *lua, Sandbox *box, Question question) noexcept:
    # Nothing in here may allocate in Lua or raise a Lua error: that would jump over Python's frames.
    cdef Interpreter interpreter = <Interpreter>box.owner
    cdef const DirectRun *run = interpreter.running
    try:
        if question == CALL and run != NULL and run.call != NULL and lua_gettop(lua) <= DIRECT_WORDS_MAX:
            return WITHIN if call_directly(lua, box, run, interpreter.view) else CALLS
        interpreter.answer = interpreter.answer_to(question, words_on_stack(lua, box))
    except MemoryError:
        return MEMORY
    except BaseException as error:
        interpreter.error = error
        return BROKEN
    if interpreter.answer is None:
        return CALLS
    box.answer, box.answer_size = PyBytes_AS_STRING(interpreter.answer), PyBytes_GET_SIZE(interpreter.answer)
    return WITHIN


cdef inline Text word_on_stack(State *lua, Sandbox *box, int index, char *digits, size_t *total) noexcept nogil:
    # Its place is NULL for values other than strings and numbers.
    cdef Text word = text_of(NULL, 0)
    cdef int kind = lua_type(lua, index)
    if kind == STRING:
        word.at = lua_tolstring(lua, index, &word.size)
    elif kind == NUMBER:
        word = text_of(digits, print_shortest(box, digits, lua_tonumber(lua, index) + 0.0))  # no -0
    else:
        return word
    total[0] += word.size
    box.steps -= FIELD_STEPS + word.size // STEP_BYTES
    return word


cdef list words_on_stack(State *lua, Sandbox *box):
    # None stands for values other than strings and numbers. Raises MemoryError if the copies would be too large.
    cdef list words = [None] * lua_gettop(lua)
    cdef char digits[NUMBER_BYTES]
    cdef size_t total = 0
    cdef Text word
    cdef int index
    for index in range(1, lua_gettop(lua) + 1):
        word = word_on_stack(lua, box, index, digits, &total)
        if total > box.memory_max:
            raise MemoryError
        if word.at != NULL:
            words[index - 1] = PyBytes_FromStringAndSize(word.at, word.size)
    return words


cdef bint call_directly(State *lua, Sandbox *box, const DirectRun *run, view) except -1:
    cdef Text words[DIRECT_WORDS_MAX]
    cdef char digits[DIRECT_WORDS_MAX][NUMBER_BYTES]
    cdef int count = lua_gettop(lua), i
    cdef size_t total = 0
    cdef Text reply
    for i in range(count):
        words[i] = word_on_stack(lua, box, i + 1, digits[i], &total)
        if total > box.memory_max:
            raise MemoryError
    if not run.call(view, words, count, box.resp, &reply):
        return False
    box.answer, box.answer_size = reply.at, reply.size
    return True


cdef bytes run_directly(object owner, DirectRun *run, object view, object is_overdue):
    cdef Interpreter interpreter = <Interpreter>owner
    interpreter.steps, interpreter.steps_max, interpreter.deadline, interpreter.is_overdue = 0, run.steps, 0, is_overdue
    reply = interpreter.reply_to(run, view)
    run.steps = interpreter.steps
    return reply


cdef class Interpreter:
    cdef Sandbox box
    cdef public int64_t steps_max  # of one run
    cdef public object is_overdue  # asked in place of the clock, unless it is None
    cdef double seconds_max  # of all runs until the owner resets `deadline`
    cdef public double deadline  # 0 until a run has looked at the clock
    cdef object clock, log, view, register
    cdef const DirectRun *running  # NULL while a library loads
    cdef bytes answer  # keeps box.answer alive
    cdef object error  # that Python raised during this run
    cdef public int64_t steps

    def __cinit__(self, int64_t steps_max, size_t memory_max, double seconds_max, uint64_t seed, clock, log):
        cdef Job job
        open_blocks(&self.box)
        self.box.owner, self.box.memory_max, self.box.stride = <void *>self, memory_max, HOOK_STEPS
        self.steps_max, self.seconds_max, self.log = steps_max, seconds_max, log
        seed_random(&self.box, <uint32_t>seed)
        self.perform(do_open, &job)
        self.clock = clock

    def __dealloc__(self):
        if self.box.blocks.after != NULL:
            free_blocks(&self.box)

    def compile(self, bytes source not None, bytes name not None):
        cdef Text text = text_of(source, len(source))
        cdef Job job = Job(0, 0, name, &text, 0, 0, False)
        output = self.perform(do_compile, &job)
        if job.failed:
            raise LuaError(output)
        return job.function

    def release(self, int function):
        cdef Job job = Job(0, function, NULL, NULL, 0, 0, False)
        self.perform(do_release, &job)

    def load(self, int function, register):
        cdef Job job = Job(LIBRARY, function, NULL, NULL, 0, 0, False)
        self.register = register
        try:
            output = self.perform(do_run, &job)
        finally:
            self.register = None
        if job.failed:
            raise LuaError(output)

    def run(self, int function, bytes name not None, bint is_callback, list args not None, Py_ssize_t keys, view):
        cdef bytes words = bytes(len(args) * sizeof(Text))
        cdef DirectRun run
        cdef Py_ssize_t i
        if not 0 <= keys <= len(args) - 3:
            raise ValueError("the request does not have that many keys")
        for i, word in enumerate(args):
            if type(word) is not bytes:
                raise TypeError("the words of a request are bytes")
            (<Text *><char *>words)[i] = text_of(PyBytes_AS_STRING(word), PyBytes_GET_SIZE(word))
        run.function, run.is_callback, run.name, run.resp = function, is_callback, name, view.resp
        run.words, run.count, run.keys, run.call = <const Text *><char *>words, len(args), keys, NULL
        if (direct := getattr(view, "direct", None)) is not None:
            run.call, view = <DirectCall>PyCapsule_GetPointer(direct[0], NULL), direct[1]
        return self.reply_to(&run, view)

    @property
    def direct(self):
        cdef DirectRunner runner = run_directly
        return PyCapsule_New(<void *>runner, NULL, NULL)

    cdef bytes reply_to(self, const DirectRun *run, view):
        cdef int mode = CALLBACK if run.is_callback else SCRIPT
        cdef Job job = Job(mode, run.function, run.name, run.words, 3 + run.keys, run.count, False)
        self.view, self.box.client_resp, self.running = view, run.resp, run
        try:
            output = self.perform(do_run, &job)
        finally:
            self.view = self.answer = None
            self.running = NULL
        return b"-" + output + b"\r\n" if job.failed else output

    cdef bytes perform(self, Work work, Job *job):
        cdef Sandbox *box = &self.box
        cdef bytes output
        if box.exceeded == WITHIN:
            grant(box, self.steps_max)
            is_done(box, work, job)
            self.steps += self.steps_max - max(box.steps, 0)
        if box.exceeded == WITHIN:
            output = PyBytes_FromStringAndSize(box.output, box.size)
            grant(box, TIDY_STEPS)
            if is_done(box, do_tidy, job):
                return output
        free_blocks(box)
        raise self.error or Exceeded(Limit(box.exceeded))

    cdef bint is_late(self) except -1:
        if self.is_overdue is not None:
            return self.is_overdue()
        if self.clock is None:
            return False
        cdef double now = self.clock()
        self.deadline = self.deadline or now + self.seconds_max
        return now > self.deadline

    cdef bytes answer_to(self, Question question, list words):
        if question == CALL:
            return self.view.call(words, self.box.resp)
        if question == MAY_CALL:
            return permission(self.view.denial(words))
        if question == SHA1:
            return sha1(words[0] or b"", usedforsecurity=False).hexdigest().encode()
        if question == REGISTER:
            return self.register(words[0], int(words[1]), words[2], words[3] or b"")
        if self.log is not None:
            self.log(int(words[0]), b" ".join([word for word in words[1:] if word is not None]))
        return b""


cdef bytes permission(bytes denial):
    # The answer of redis.acl_check_cmd as a reply. As in Redis, it does not mind the number of arguments.
    if denial.startswith(b"-ERR Unknown Redis command"):
        return denial
    return b"#f\r\n" if denial.startswith((b"-ERR ACL failure", b"-NOPERM")) else b"#t\r\n"


def checksum(bytes data not None):
    return crc64(data, len(data))
