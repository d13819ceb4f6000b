"""The page at `/`: one document made of page.html, page.css and page.js, and the readings that it polls."""

import json
import time
from base64 import b64encode
from hashlib import sha256
from pathlib import Path
from typing import Any

from ...service.info.view import View, follower_lag
from ...service.readiness import Readiness
from ..edge.stages import DOES, LABELS
from ..events import recent_events


def _read(suffix: str) -> str:
    return Path(__file__).with_suffix(suffix).read_text(encoding="utf-8")


def _source(text: str) -> str:
    return f"'sha256-{b64encode(sha256(text.encode()).digest()).decode()}'"


# Read at the start: later the disk may hang, or hold the files of another version.
_STYLE, _SCRIPT = _read(".css"), _read(".js")
HTML = _read(".html").replace("<style>", f"<style>{_STYLE}").replace("<script>", f"<script>{_SCRIPT}")
HEADERS = (
    f"Content-Security-Policy: default-src 'none'; script-src {_source(_SCRIPT)}; style-src {_source(_STYLE)}; "
    "connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'",
    "Cache-Control: no-store",  # `/` is also a health check
)


def _told_lags(view: View, readiness: Readiness) -> dict[str, int]:
    # Only the master knows how far the log has got, so a follower without fresh word from it knows no lag, not even its
    # own. That of its disk is the master's figure; a heartbeat may be newer.
    master = readiness.peer_facts().get(view.status["master"]) if readiness.peer_facts else None
    lags = dict(master.lags or {}) if master else {}
    if view.me.id in lags:
        lags[view.me.id] = max(lags[view.me.id], view.status["instances_behind"])
    return {each.name: lags[each.id] for each in view.cell.replicas if each.id in lags}


def readings(view: View, status: dict[str, Any], profile: dict[str, Any], readiness: Readiness) -> str:
    """Return the JSON that page.js draws. `status` and `profile` are the answers of those paths."""
    return json.dumps({
        "status": status,
        "profile": profile,
        "run_id": view.counters.run_id,
        "time_ms": time.time_ns() // 1_000_000,
        "follower_lag": follower_lag(view) if view.is_master else _told_lags(view, readiness),
        "used_memory": view.memory["used"],
        "stages": DOES,
        "stage_labels": LABELS,
        "events": recent_events(),
    })  # fmt: skip
