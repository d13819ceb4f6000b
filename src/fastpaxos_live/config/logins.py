"""The hashes of passwords, and the logins that follow from them."""

from hashlib import sha256

from ..spec import rights as spec


def hash_of(password: bytes) -> bytes:
    """Return the hash of a password as Redis has it, so that users can be copied from there."""
    return sha256(password).hexdigest().encode()


def login_of(user: int, hash: bytes) -> int:
    """Return the login of a user with the password of that hash, or with `nopass` for an empty one."""
    if user == spec.DEFAULT_USER and not hash:
        return spec.LOGIN_ANONYMOUS
    number = int.from_bytes(sha256(b"%d %b" % (user, hash)).digest()[:8], "little")
    return max(number % (1 << spec.LOGIN_BITS), spec.LOGIN_PAIR + 1)


def configured_login(password: bytes | None) -> int:
    """Return the login of the default user with a replica's `requirepass`."""
    return login_of(spec.DEFAULT_USER, b"" if password is None else hash_of(password))
