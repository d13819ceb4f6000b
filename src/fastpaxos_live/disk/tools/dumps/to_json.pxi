# Writes keys as lines of JSON, in which no character controls a terminal.

from binascii import b2a_base64

cdef extern from "Python.h":
    bint Py_UNICODE_ISPRINTABLE(uint32_t character) noexcept nogil


cdef size_t utf8_next(Text text, uint32_t *character) noexcept nogil:
    # Read the first character, and return its bytes; 0 if they are not valid UTF-8.
    cdef uint8_t first = <uint8_t>text.at[0]
    cdef size_t size = 2 if first < 0xE0 else 3 if first < 0xF0 else 4, at
    cdef uint32_t code = first & 0x7F >> size
    if first < 0x80:
        character[0] = first
        return 1
    if not 0xC2 <= first <= 0xF4 or size > text.size:
        return 0
    for at in range(1, size):
        if <uint8_t>text.at[at] >> 6 != 2:
            return 0
        code = code << 6 | text.at[at] & 63
    if size == 3 and (code < 0x800 or 0xD800 <= code < 0xE000) or size == 4 and not 0x10000 <= code <= 0x10FFFF:
        return 0
    character[0] = code
    return size


cdef char *json_escape(char *to, uint32_t code) noexcept nogil:
    cdef const char *named = b'"\\\b\f\n\r\t'
    cdef const char *letters = b'"\\bfnrt'
    cdef const char *digits = b"0123456789abcdef"
    cdef int at
    if code > 0xFFFF:
        return json_escape(json_escape(to, 0xD800 | code - 0x10000 >> 10), 0xDC00 | code & 0x3FF)
    to[0] = c'\\'
    for at in range(7):
        if code == <uint32_t>named[at]:
            to[1] = letters[at]
            return to + 2
    to[1] = c'u'
    for at in range(4):
        to[5 - at] = digits[code >> 4 * at & 15]
    return to + 6


cdef bint put_escaped(Buf *out, Text text) noexcept nogil:
    # Return False if the text is not UTF-8.
    cdef uint32_t code
    cdef size_t size
    cdef char *to
    buf_reserve(out, 6 * text.size)
    to = out.data + out.end
    while text.size:
        code, size = <uint8_t>text.at[0], 1
        if c' ' <= code <= c'~' and code != c'"' and code != c'\\':
            to[0] = <char>code
            to += 1
        elif not (size := utf8_next(text, &code)):
            return False
        elif size > 1 and Py_UNICODE_ISPRINTABLE(code):
            memcpy(to, text.at, size)
            to += size
        else:
            to = json_escape(to, code)
        text_take(&text, size)
    out.end = to - out.data
    return True


cdef bint put_json_text(Buf *to, Text text, bint as_base64) except -1:
    cdef bytes coded
    put_byte(to, c'"')
    if as_base64:
        coded = b2a_base64(bytes_of(text))
        buf_add(to, <const char *>coded, len(coded) - 1)   # without its line end
    elif not put_escaped(to, text):
        return False
    put_byte(to, c'"')
    return True


cdef bint put_json_value(Buf *to, const Key *key, bint as_base64) except -1:
    cdef bint has_pairs = words_of_member(key.head.type) == 2
    cdef char room[SCORE_BYTES_MAX]
    cdef Text score
    cdef size_t at
    if key.head.type == TYPE_STRING:
        return put_json_text(to, key_word(key, 1), as_base64)
    put_byte(to, c'{' if has_pairs else c'[')
    for at in range(1, key.head.words):
        if at > 1:
            put_byte(to, c':' if has_pairs and at % 2 == 0 else c',')
            put_byte(to, c' ')
        if key_has_score_at(key, at):
            score = score_repr(key_score(key, at), room)
            if isinf(key_score(key, at)):   # JSON has no such number
                put_json_text(to, score, False)
            else:
                buf_add(to, score.at, score.size)
        elif not put_json_text(to, key_word(key, at), as_base64):
            return False
    put_byte(to, c'}' if has_pairs else c']')
    return True


cdef void put_json_number(Buf *to, const char *name, int64_t number) noexcept nogil:
    cdef char digits[20]
    if number:
        reply_text(to, name)
        buf_add(to, digits, integer_format(number, digits))


def to_json(Batch batch not None):
    cdef Text rest = view_of(batch.data)
    cdef Output out = Output()
    cdef Buf *to = &out.buf
    cdef list types = [f', "type": "{name}"'.encode() for name in TYPE_NAMES]
    cdef size_t mark
    cdef Key key
    while key_next(&rest, &key):
        mark = to.end
        reply_text(to, b'{"key": ')
        if not put_json_text(to, key_word(&key, 0), False):
            to.end = mark
            reply_text(to, b'{"key_base64": ')
            put_json_text(to, key_word(&key, 0), True)
        if key.head.type != TYPE_STRING:
            reply_text(to, types[key.head.type])
        mark = to.end
        reply_text(to, b', "value": ')
        if not put_json_value(to, &key, False):
            to.end = mark
            reply_text(to, b', "value_base64": ')
            put_json_value(to, &key, True)
        put_json_number(to, b', "expires_ms": ', key.head.deadline)
        put_json_number(to, b', "database": ', batch.database)
        reply_text(to, b"}\n")
    return out.taken()
