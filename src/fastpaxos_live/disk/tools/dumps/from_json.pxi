# Reads lines of JSON with one key each. msgspec decodes a line, and gives a number with a fraction as its text.

from binascii import a2b_base64

from cpython.unicode cimport PyUnicode_AsUTF8AndSize


cdef int json_word(RdbReader *r, written, bint is_coded, str line) except -1:
    # A number stands for its text, but 0 and -0 give the same integer.
    cdef Py_ssize_t size
    cdef const char *text
    if type(written) is int and (written or "-0" not in line):
        written = str(written)
    if type(written) is not str:
        raise ValueError
    if is_coded:
        data = a2b_base64(written, strict_mode=True)
        rdb_word(r, view_of(data))
    else:
        text = PyUnicode_AsUTF8AndSize(written, &size)
        rdb_word(r, text_of(text, size))
    rdb_item_ends(r)


cdef int json_score(RdbReader *r, written, str line) except -1:
    # Add it as a text first, and then replace that word.
    cdef size_t start = r.texts.end
    json_word(r, written, False, line)
    cdef Text text = text_of(r.texts.data + start, r.texts.end - start)
    r.texts.end, r.ends.end = start, r.ends.end - 4
    rdb_score_word(r, text)


cdef uint32_t json_value(RdbReader *r, record, str line) except 0:
    # Return its type.
    cdef uint32_t kind = TYPE_NAMES.index(record.type, TYPE_STRING)
    cdef bint is_coded = record.value is None
    value = record.value_base64 if is_coded else record.value
    if not is_coded and record.value_base64 is not None:
        raise ValueError
    if kind == TYPE_STRING:
        json_word(r, value, is_coded, line)
    elif type(value) is not (dict if words_of_member(kind) == 2 else list):
        raise ValueError
    else:
        for member in value:
            json_word(r, member, is_coded, line)
            if kind == TYPE_HASH:
                json_word(r, value[member], is_coded, line)
            elif kind == TYPE_ZSET:
                json_score(r, value[member], line)
    return kind


cdef bint read_line(Builder builder, record, str line, deadlines) except -1:
    cdef RdbReader *r = builder.begin(text_of(b"", 0))
    cdef bint is_coded = record.key is None
    deadline = record.expires_ms or -1
    if not is_coded and record.key_base64 is not None or deadline != -1 and deadline not in deadlines:
        return False
    json_word(r, record.key_base64 if is_coded else record.key, is_coded, line)
    return builder.add(json_value(r, record, line), max(deadline, 0))


def from_lines(str text not None, Py_ssize_t at, decode, deadlines, uint32_t room):
    cdef Builder builder = Builder(room)
    cdef Py_ssize_t end
    database = 0
    while builder.count < TAKEN_KEYS and (end := text.find("\n", at)) >= 0:
        line = text[at:end]
        try:
            record = decode(line)
            if builder.count and record.database != database or not read_line(builder, record, line, deadlines):
                break
        except (ValueError, RecursionError):
            break
        database, at = record.database, end + 1
    return builder.batch(database), at
