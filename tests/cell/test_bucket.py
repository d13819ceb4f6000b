"""A bucket that fails, is slow, or refuses: what is repeated, and what the user is told."""

import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from threading import Event, Thread
from types import SimpleNamespace

import pytest
from tests.kit.archives import KEY, SECRET
from tests.kit.buckets import CLOSED, CUT, LOST, SLOW_DOWN, UNANSWERED, URL, bucket_in_memory, refusal

from fastpaxos_live.cli.application import run
from fastpaxos_live.ops import feedback
from fastpaxos_live.ops.archive import archiver, service
from fastpaxos_live.ops.archive.generation import fetched
from fastpaxos_live.ops.archive.service import check_store
from fastpaxos_live.ops.archive.store import StoreFailed, open_store
from fastpaxos_live.testing import HOST, WAIT_S, Cell, free_ports, wait_until

buckets = pytest.importorskip("fastpaxos_live.ops.archive.bucket")

LOCKED = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters"
LARGE = bytes(range(256)) * (9 << 12)  # more than a part


@pytest.fixture
def bucket(monkeypatch):
    monkeypatch.setattr(buckets, "PAUSE_MAX_S", 0.001, raising=False)
    with bucket_in_memory(monkeypatch) as made:
        yield made


@pytest.fixture
def warnings(monkeypatch):
    monkeypatch.setattr(feedback, "warn", (lines := []).append)
    return lines


def in_turn(*faults):
    left = iter(faults)
    return lambda request: next(left, None)


@pytest.mark.parametrize("fault", [LOST, UNANSWERED, CLOSED, CUT, SLOW_DOWN, refusal(400, "RequestTimeout")], ids=str)
def test_each_request_survives_a_fault(bucket, monkeypatch, fault):
    monkeypatch.setattr(buckets, "SILENCE_S", 0.05, raising=False)
    store = open_store(URL)
    for request, result in [
        (lambda: store.create("c/g/log/1", b"first"), True),
        (lambda: store.create("c/g/log/1", b"second"), False),
        (lambda: store.upload("c/g/base/1", [b"a ", b"base"], 6), None),
        (lambda: store.read("c/g/log/1"), b"first"),
        (lambda: store.read("c/g/base/1", 2, 100), b"base"),
        (lambda: store.read("c/g/base/1", 6, 100), b""),
        (lambda: store.names("c/g/log"), ["1"]),
        (lambda: store.folders("c/g"), ["base", "log"]),
        (lambda: store.remove("c/g/log/1"), None),
        (lambda: check_store(store), None),
    ]:
        bucket.fault = in_turn(fault)
        assert request() == result
    assert bucket.objects == {"shop/c/g/base/1": b"a base"}


@pytest.mark.parametrize("code", ["ConditionalRequestConflict", "OperationAborted", "BlobAlreadyExists"])
def test_a_conflict_is_repeated_unless_the_object_is_there(bucket, code):
    store, conflict = open_store(URL), refusal(409, code)
    for request, result in [
        (lambda: store.create("c/g/log/1", b"first"), True),
        (lambda: store.create("c/g/log/1", b"second"), False),
        (lambda: store.upload("c/g/base/1", [b"a base"], 6), None),
        (lambda: check_store(store), None),
    ]:
        left = [conflict] * 2
        bucket.fault = lambda request, left=left: left.pop() if left and request.command == "PUT" else None
        assert request() == result
    assert bucket.objects == {"shop/c/g/log/1": b"first", "shop/c/g/base/1": b"a base"}


def test_a_conflict_that_stays_is_a_failure_of_the_store(bucket, monkeypatch):
    monkeypatch.setattr(buckets, "RETRY_S", 0)
    bucket.fault = lambda request: refusal(409, "ConditionalRequestConflict") if request.command == "PUT" else None
    with pytest.raises(StoreFailed, match="ConditionalRequestConflict"):
        open_store(URL, is_patient=False).create("c/g/log/1", b"first")


@pytest.mark.parametrize("status, code, is_full", [
    (507, "XMinioStorageFull", True), (403, "QuotaExceeded", True), (403, "AccessDenied", False),
])  # fmt: skip
def test_a_full_bucket_is_told_from_other_refusals(bucket, monkeypatch, status, code, is_full):
    monkeypatch.setattr(buckets, "RETRY_S", 0)
    bucket.fault = in_turn(*[refusal(status, code)] * 30)
    with pytest.raises(StoreFailed) as failure:
        check_store(open_store(URL, is_patient=False))
    assert failure.value.is_full == is_full


def test_a_check_that_fails_midway_leaves_no_object(bucket):
    bucket.fault = in_turn(None, refusal(403, "QuotaExceeded"))
    with pytest.raises(StoreFailed):
        check_store(open_store(URL, is_patient=False))
    assert not bucket.objects


def test_a_reader_outlasts_many_failures_and_says_so(bucket, warnings, monkeypatch):
    bucket.objects["shop/a"], bucket.fault = b"data", in_turn(*[SLOW_DOWN] * 30)
    monkeypatch.setattr(buckets, "RETRY_S", 0)
    assert open_store(URL).read("a") == b"data"
    assert "trying again" in warnings[0] and "(SlowDown): Please reduce your request rate" in warnings[0]
    bucket.fault = lambda request: SLOW_DOWN
    monkeypatch.setattr(buckets, "PATIENCE_S", 0.05)
    with pytest.raises(StoreFailed, match="SlowDown"):
        open_store(URL).read("a")


def test_a_token_that_expires_during_the_work_is_fetched_again(bucket):
    bucket.objects["shop/a"], expired = b"data", refusal(400, "ExpiredToken")
    assert (store := open_store(URL)).read("a") == b"data"
    client, bucket.fault = store._client(buckets.SILENCE_S), in_turn(expired)
    assert store.read("a") == b"data" and store._client(buckets.SILENCE_S) is not client
    bucket.fault = lambda request: expired
    with pytest.raises(StoreFailed, match="AWS_SESSION_TOKEN"):
        store.read("a")
    assert len(bucket.requests) == 3 + 1 + buckets.RETRIES


def test_the_archiver_and_a_wrong_endpoint_get_a_few_attempts(bucket, warnings, monkeypatch):
    monkeypatch.setattr(buckets, "RETRY_S", 0)
    bucket.fault = lambda request: SLOW_DOWN
    with pytest.raises(StoreFailed, match="SlowDown"):
        open_store(URL, is_patient=False).read("a")
    assert len(bucket.requests) == 1 + buckets.RETRIES
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://{HOST}:{free_ports(1)[0]}")
    with pytest.raises(StoreFailed, match="Connection refused"):
        open_store(URL).folders()
    assert not warnings


def test_a_reader_says_that_its_first_request_has_no_answer(bucket, warnings, monkeypatch):
    monkeypatch.setattr(buckets, "SILENCE_S", 0.05)
    monkeypatch.setattr(buckets, "UNANSWERED", 8)
    bucket.fault = lambda request: LOST
    with pytest.raises(StoreFailed, match="timed out"):
        open_store(URL).folders()
    assert "trying again" in warnings[0] and "timed out" in warnings[0]


def slow_listings(bucket, store, monkeypatch, needed_s):
    """Let each request take that long, by a clock that only they move. Return the waits that they were given."""
    clock, waits, real = SimpleNamespace(now=0.0), [], store._client

    def client(silence_s):
        waits.append(silence_s)
        clock.now += min(silence_s, needed_s)
        bucket.fault = lambda request: LOST if silence_s < needed_s else None
        return real(0.02 if silence_s < needed_s else WAIT_S)

    monkeypatch.setattr(buckets, "time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(store, "_client", client)
    return waits


@pytest.mark.parametrize(("needed_s", "has_answered"), [(35, True), (150, True), (119, False)])
def test_a_reader_waits_for_a_slow_listing_and_remembers_it(bucket, warnings, monkeypatch, needed_s, has_answered):
    bucket.objects["shop/c/g/log/1"], store = b"", open_store(URL)
    if has_answered:
        store.folders()
    waits = slow_listings(bucket, store, monkeypatch, needed_s)
    assert store.names("c/g/log") == ["1"] and waits[:4] == [4, 8, 16, 32]
    waits.clear()
    assert store.names("c/g/log") == ["1"] and min(waits) >= needed_s
    waits.clear()
    store.read("c/g/log/1")
    assert waits[0] == 4


def test_the_archiver_waits_longer_at_its_next_attempt(bucket, monkeypatch):
    waits = slow_listings(bucket, store := open_store(URL, is_patient=False), monkeypatch, 35)
    with pytest.raises(StoreFailed, match="timed out"):
        store.names("c/g/log")
    assert store.names("c/g/log") == [] and waits == [4, 8, 16, 32, 64]


@pytest.mark.parametrize(("fault", "counts"), [
    (refusal(403, "InvalidAccessKeyId"), True), (refusal(400, "ExpiredToken"), True),
    (refusal(403, "AccessDenied"), False), (refusal(403, "QuotaExceeded"), False), (SLOW_DOWN, False),
])  # fmt: skip
def test_only_refused_credentials_count_and_only_until_they_are_taken(bucket, monkeypatch, fault, counts):
    monkeypatch.setattr(buckets, "RETRY_S", 0)
    store, bucket.fault = open_store(URL, is_patient=False), lambda request: fault
    for _ in range(2):
        with pytest.raises(StoreFailed):
            store.create("a", b"")
    assert (store.refused_s() > 0) == counts
    bucket.fault = lambda request: None
    with pytest.raises(FileNotFoundError):
        store.read("a")
    assert store.refused_s() == 0


@pytest.mark.long
@pytest.mark.parametrize("is_supervised", [True, False])
def test_a_supervised_archiver_ends_when_its_keys_are_revoked(bucket, tmp_path, monkeypatch, is_supervised):
    monkeypatch.setattr(service, "REFUSED_S", 1)
    monkeypatch.setattr(archiver, "LAST_ROUND_S", 0)
    with Cell(tmp_path, 1) as cell, ThreadPoolExecutor(1) as pool:
        store, stop = open_store(URL, is_patient=False), Event()
        running = service.Service(cell.addresses(), store, archiver.Options(), is_supervised=is_supervised)
        bucket.fault = lambda request: refusal(403, "InvalidAccessKeyId")
        result = pool.submit(running.run, stop)
        try:
            wait_until(lambda: result.done() or store.refused_s() > 4, "the refusals")
        finally:
            stop.set()
    assert ("has refused the credentials" in str(result.exception())) == is_supervised


@pytest.mark.parametrize("most", [0, 2])
def test_reading_ahead_makes_do_with_the_threads_that_it_gets(monkeypatch, most):
    left, start = iter(range(most)), Thread.start

    def start_if_left(thread):
        if next(left, None) is None:
            raise RuntimeError("can't start new thread")
        start(thread)

    monkeypatch.setattr(Thread, "start", start_if_left)
    results = fetched(lambda number: 12 // number, range(5), 64)
    assert isinstance(next(results).exception(), ZeroDivisionError)
    assert [one.result() for one in results] == [12, 6, 4, 3]


def test_a_listing_goes_on_where_it_has_failed(bucket):
    names = [f"{number:05}" for number in range(4500)]
    bucket.objects |= {f"shop/c/g/log/{name}": b"" for name in names}
    bucket.fault = in_turn(*[None, None, CUT] * 9)
    assert open_store(URL).names("c/g/log", names[9]) == names[10:]
    assert len(bucket.requests) < 12


def test_the_wait_follows_the_size_and_the_link(bucket, monkeypatch):
    store, waits = open_store(URL, is_patient=False), []

    def client(silence_s, real=store._client):
        waits.append(silence_s)
        return real(0.05 if bucket.fault(None) else WAIT_S)

    monkeypatch.setattr(store, "_client", client)
    monkeypatch.setattr(buckets, "RETRY_S", 0)
    monkeypatch.setattr(buckets, "SLOWER", 1e-6)  # the measured link is fast, however busy this machine is
    part = bytes(buckets.PART_BYTES)
    assert store.create("a", b"small") and store.create("b", part) and store.create("c", part)
    bucket.fault = lambda request: LOST
    with pytest.raises(StoreFailed, match="timed out"):
        store.create("d", part)
    bucket.fault = lambda request: None
    store.create("d", part)
    assert waits == [4, 120, 4, 4, 8, 16, 32, 120]


@pytest.mark.parametrize("fault", [LOST, CLOSED, SLOW_DOWN], ids=str)
@pytest.mark.long(but=1)
def test_each_request_of_an_upload_in_parts_is_repeated(bucket, monkeypatch, fault):
    for name in "SILENCE_S", "SILENCE_MAX_S", "REQUEST_S":
        monkeypatch.setattr(buckets, name, 1)
    bucket.fault = lambda request: fault if bucket.requests.count(bucket.requests[-1]) == 1 else None
    open_store(URL).upload("base", [LARGE], len(LARGE))
    assert bucket.objects["shop/base"] == LARGE


@pytest.mark.long
def test_ctrl_c_ends_threads_that_try_again(bucket):
    bucket.fault = lambda request: SLOW_DOWN
    program = f"""if True:
        import signal
        from fastpaxos_live.ops.archive.generation import fetched
        from fastpaxos_live.ops.archive.store import open_store
        signal.signal(signal.SIGINT, signal.default_int_handler)
        [result.result() for result in fetched(open_store({URL!r}).read, "abc")]"""
    with subprocess.Popen([sys.executable, "-c", program], stderr=subprocess.DEVNULL) as reader:
        try:
            wait_until(lambda: len(bucket.requests) > 6, "some attempts")
            reader.send_signal(signal.SIGINT)
            reader.wait(WAIT_S)
        finally:
            reader.kill()


@pytest.mark.parametrize("is_large", [False, True])
def test_object_lock_gets_its_checksums(bucket, is_large):
    def locked(request):
        if request.command == "PUT" and "x-amz-checksum-sha256" not in request.headers:
            return refusal(400, "InvalidRequest", LOCKED)

    store, data, bucket.fault = open_store(URL), LARGE if is_large else b"small", locked
    if is_large:  # its parts are gone, so the archiver begins again
        with pytest.raises(StoreFailed, match="Object Lock"):
            store.upload("base", [data], len(data))
    store.upload("base", [data], len(data))
    assert bucket.objects == {"shop/base": data}


@pytest.mark.parametrize(
    ("fault", "words"),
    [
        (refusal(403, "AccessDenied", "app may not s3:PutObject on &quot;shop&quot;"), ['on "shop"', "the rights"]),
        (refusal(403, "RequestTimeTooSkewed", "The difference is too large."), ["too large; set this machine's clock"]),
        (refusal(400, "ExpiredToken"), ["400", "ExpiredToken", "AWS_SESSION_TOKEN"]),
        (refusal(404, "NoSuchBucket"), ["create the bucket"]),
        (refusal(501, "NotImplemented"), ["conditional writes"]),
        (refusal(301, "PermanentRedirect"), ["AWS_REGION"]),
        ((403, b'{"error": {"message": "Billing is off", "key": "hidden"}}', {}), ["Billing is off"]),
        (refusal(403, "InvalidAccessKeyId", f"no {KEY} with {SECRET}"), ["no *** with ***", "AWS_ACCESS_KEY_ID"]),
        (refusal(400, "Bad", f"ASIAhidden0123456789 Signature=hidden {'Xhidden/' * 9} end"), ["*** end"]),
        (refusal(403, "SignatureDoesNotMatch", "No.</Message><Request>hidden</Request><Message>"), ["No; check"]),
    ],
)
def test_a_refusal_has_its_message_and_its_cure_but_no_secret(bucket, fault, words):
    bucket.fault = lambda request: fault
    with pytest.raises(StoreFailed) as failure:
        open_store(URL).create("a", b"")
    text = str(failure.value)
    assert all(word in text for word in words) and not any(word in text for word in (KEY, SECRET, "hidden", "\n"))
    assert len(bucket.requests) == 1


def test_an_ignored_variable_is_named_once(bucket, warnings, monkeypatch, tmp_path):
    monkeypatch.setenv("AWS_PROFILE", "backups")
    monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "none"))
    assert open_store(URL).folders() == open_store(URL).folders() == []
    assert [line.split(": ")[0] for line in warnings] == ["AWS_PROFILE is ignored", "AWS_CA_BUNDLE is ignored"]


def test_a_private_ca_is_trusted_and_read_again(tmp_path, monkeypatch):
    for name in "old", "new":
        assert run(["cert", str(tmp_path / name), "--new-ca", f"s3={HOST}"]) == 0
    with bucket_in_memory(monkeypatch, tmp_path / "new/replica-s3.crt"):
        monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "old/ca.crt"))
        store = open_store(URL)
        with pytest.raises(StoreFailed, match="UnknownIssuer.*AWS_CA_BUNDLE"):
            store.folders()
        shutil.copy(tmp_path / "new/ca.crt", tmp_path / "old/ca.crt")
        assert store.create("a", b"")
