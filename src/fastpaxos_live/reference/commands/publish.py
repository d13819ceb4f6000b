"""PUBLISH, and the requests that subscribe. Messages change no data, so an operation that publishes is a read."""

from ...codec.reply import integer
from ...spec.errors import ERR_SUBSCRIBE
from ...spec.pushes import SUBSCRIBE_ARGUMENTS_MAX, SUBSCRIBE_BYTES_MAX
from .call import Call
from .request import CALL, Encoded, Refused, Request


def encode_subscribe(request: Request) -> Encoded:
    if len(request.args) > SUBSCRIBE_ARGUMENTS_MAX or sum(map(len, request.args)) > SUBSCRIBE_BYTES_MAX:
        raise Refused(ERR_SUBSCRIBE)
    return Encoded(CALL)


def run_publish(call: Call) -> bytes:
    publish = call.all.publish
    return integer(0 if publish is None else publish(*call.items[0], call.flags))
