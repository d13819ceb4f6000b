// Polls page.json (page.py), and draws it. Texts enter the document only as text nodes.
"use strict";

const POLL_MS = 1000;
const TIMEOUT_MS = 3000;
const WINDOW_MS = 120_000; // of the charts
const GAP_MS = 5000; // readings that are further apart are not joined by a line
const BEHIND_MAX = 2; // entries that a follower may lack although it keeps up
const WAITING = ["idle"]; // stages in which the loop does not work
const TONES = {problem: "bad", warning: "warn", note: "plain", error: "bad", critical: "bad"};
const POLL = {"X-Requested-With": "XMLHttpRequest"}; // so that a refusal opens no dialog
const RUNS_SHOWN = 4; // of a cell's slots
const AWAY = ["missing", "silent", "never_heard", "misspelled", "refused"]; // kinds of causes

let last = null; // the latest reading
let lastAt = null; // its time in this browser
let points = []; // the rates and quantiles between two readings

const $ = (selector) => document.querySelector(selector);

function element(tag, classes, ...children) {
  const made = document.createElement(tag);
  if (classes) made.className = classes;
  made.append(...children);
  return made;
}

function shape(tag, attributes, ...children) {
  const made = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

// Leaves alone what has not changed, so that selections and the focus last, and screen readers say it once.
function fill(selector, ...children) {
  const parent = $(selector);
  const nodes = children.map((child) => (child instanceof Node ? child : new Text(child)));
  nodes.forEach((node, at) => {
    const old = parent.childNodes[at];
    if (!old) parent.append(node);
    else if (!old.isEqualNode(node)) old.replaceWith(node);
  });
  while (parent.childNodes.length > nodes.length) parent.lastChild.remove();
}

// --- numbers and words

const compact = new Intl.NumberFormat("en", {notation: "compact", maximumSignificantDigits: 3}).format;
const whole = new Intl.NumberFormat("en").format;
const rounded = (number) => String(Number(number.toPrecision(3)));
const counted = (number, one, many = `${one}s`) => `${whole(number)} ${number === 1 ? one : many}`;
const percent = (share) => `${(100 * share).toFixed(1)}%`;
const day = (ms) => new Date(ms).toISOString().slice(0, 10);
const clock = (ms) => `${new Date(ms).toISOString().slice(11, 19)} UTC`; // as in the findings and in the log

function scaled(number, units) {
  const [size, unit] = units.findLast(([size]) => number >= size) ?? units[0];
  return `${rounded(number / size)} ${unit}`;
}

const duration = (us) => scaled(us, [[1, "µs"], [1e3, "ms"], [1e6, "s"]]);
const bytes = (size) => scaled(size, [[1, "B"], [2 ** 10, "KiB"], [2 ** 20, "MiB"], [2 ** 30, "GiB"]]);
const age = (seconds) => scaled(seconds, [[1, "s"], [60, "min"], [3600, "h"], [86400, "d"]]).replace(/\.\d+/, "");
const withCode = (text) => text.split("`").map((part, at) => (at % 2 ? element("code", "", part) : part));

function linkTo(member) {
  const link = element("a", "", member.name);
  link.href = `${location.protocol}//${member.admin}/`;
  return link;
}

// --- differences of two readings

// The lowest value in a bucket: the inverse of `profile_bucket` in profile.pxi.
const bound = (bucket) => (bucket < 8 ? bucket : ((bucket % 8) + 8) * 2 ** (Math.floor(bucket / 8) - 1));

function quantile(before, now, measure, share) {
  if (!now.histograms) return null;
  const counts = now.histograms[measure].buckets.map((count, at) => count - before.histograms[measure].buckets[at]);
  let left = share * counts.reduce((sum, count) => sum + count);
  return left ? bound(counts.findIndex((count) => (left -= count) <= 0)) : null;
}

// A replica that catches up applies old writes, which say nothing about those of the cell in that time.
function isCurrent(before, now) {
  const applied = now.status.instance_applied - before.status.instance_applied;
  return [before, now].every(({status}) => status.ready && status.instances_behind <= BEHIND_MAX + applied / 10);
}

function pointBetween(before, now) {
  const seconds = (now.profile.time_ns - before.profile.time_ns) / 1e9;
  const rate = (name) => Math.max(0, now.status[name] - before.status[name]) / seconds;
  const spent = Object.entries(now.profile.stages_ns ?? {});
  return {
    at: performance.now(),
    writes: isCurrent(before, now) ? rate("operations") : null,
    reads: rate("reads"),
    commit50: quantile(before.profile, now.profile, "chosen_us", 0.5),
    commit99: quantile(before.profile, now.profile, "chosen_us", 0.99),
    sync99: quantile(before.profile, now.profile, "durable_us", 0.99),
    stages: spent.map(([name, ns]) => [name, Math.min(1, (ns - before.profile.stages_ns[name]) / 1e9 / seconds)]),
  };
}

// --- the cell

function say(tone, headline, ...detail) {
  $("#verdict").className = tone;
  fill("#headline", headline);
  fill("#detail", ...detail);
  const place = last ? `${last.status.cell} · ${last.status.replica}` : "fastpaxos-live";
  document.title = tone === "good" ? place : `${headline} · ${place}`;
}

// The words are those of `status`. A replica without a master speaks only for itself: the others may serve.
function verdictOf(status) {
  const {failures_tolerated: tolerated, failures_configured: configured, master, replica} = status;
  if (status.causes.some((cause) => cause.kind === "no_majority")) {
    return ["bad", "No majority", `${replica} reaches too few replicas, so it can serve neither reads nor writes.`];
  }
  if (!master) return ["bad", "No master", `${replica} knows of none. Requests wait for an election.`];
  if (status.cluster === null) {
    const advice = "It serves no keys until `cluster add`, or `cluster repair` if it has lost its data.";
    return ["warn", "Waiting for its cluster", ...withCode(advice)];
  }
  if (status.cluster?.suspended) {
    return ["bad", "Suspended", ...withCode("It was restored or recovered, and serves no keys until `cluster repair`.")];
  }
  if (!status.ready) return ["warn", `${replica} is not ready`, `${status.not_ready_reason}. The master is ${master}.`];
  if (tolerated === null) return ["plain", "Serving", `Only the master ${master} knows how many replicas may fail.`];
  const margin = tolerated ? `${counted(tolerated, "replica")} may fail` : "the next failure may stop the cell";
  const detail = `${master} is the master, and ${margin}.`;
  const hasProblem = status.causes.some((cause) => cause.severity === "problem");
  if (tolerated < configured || hasProblem) return ["warn", "Degraded", detail];
  const warnings = status.causes.filter((cause) => cause.severity === "warning").length +
    (status.cluster?.cells.filter((cell) => cell.silent).length ?? 0);
  return warnings ? ["warn", `Healthy, with ${counted(warnings, "warning")}`, detail] : ["good", "Healthy", detail];
}

function drawCauses(status) {
  fill("#causes", ...status.causes.map((cause) => element(
    "li", TONES[cause.severity], element("span", "tag", cause.severity), element("span", "", ...withCode(cause.text)),
    element("small", "", ...withCode(cause.remedy)))));
}

const lagText = (lag) => (lag ? `${counted(lag, "entry", "entries")} behind` : lag === 0 ? "no lag" : "lag unknown");

// A witness can't lead, so a failover waits until the nearest full follower has caught up.
function successorLag({members, master}, lags) {
  const known = members.filter(({name, witness, standing}) => !witness && standing === "voter" && name !== master)
    .map(({name}) => lags.get(name)).filter((lag) => lag !== undefined);
  return known.length ? whole(Math.min(...known)) : "unknown";
}

function drawFigures({status, follower_lag, used_memory, time_ms}) {
  const hasWitness = status.members.some((member) => member.witness);
  const copied = status.copied_at ? `${age(Math.max(0, time_ms / 1000 - status.copied_at))} ago` : "none";
  const figures = {
    "Failures tolerated": `${status.failures_tolerated ?? "?"} of ${status.failures_configured}`,
    "Epoch": whole(status.epoch),
    "Committed": whole(status.instance_committed),
    ...(status.witness ? {"Snapshot copied": copied} : {"Keys": whole(status.keys)}),
    ...(hasWitness ? {"Follower's lag": successorLag(status, new Map(Object.entries(follower_lag)))} : {}),
    "Memory": bytes(used_memory),
    "Clients here": whole(status.clients),
  };
  fill("#figures", ...Object.entries(figures).map(
    ([name, value]) => element("div", "", element("dt", "", name), element("dd", "", value))));
}

function stateOf(status, name) {
  const cause = status.causes.find(
    (each) => each.replicas.includes(name) && (each.severity === "problem" || AWAY.includes(each.kind)));
  if (cause) return [AWAY.includes(cause.kind) ? "bad" : "warn", cause.kind.replaceAll("_", " ")];
  if (name === status.replica) return status.ready ? ["good", "up"] : ["warn", "not ready"];
  return status.linked.includes(name) ? ["good", "up"] : ["bad", "not connected"];
}

function drawReplicas({status, follower_lag}) {
  const lags = new Map(Object.entries(follower_lag));
  fill("#replicas-note", status.master && !status.serving ? "lags as the master last told them" : "");
  fill("#replicas", ...status.members.map((member) => {
    const {name, standing} = member;
    const [tone, state] = stateOf(status, name);
    const isOwn = name === status.replica;
    const ownRole = isOwn && status.role === "candidate" ? "candidate" : "follower";
    const role = standing !== "voter" ? standing : member.witness ? "witness" : tone === "bad" ? "down" : ownRole;
    const isMaster = name === status.master && tone !== "bad";
    const lag = isMaster ? "" : ` · ${lagText(lags.get(name))}`;
    return element(
      "li", tone,
      element(
        "div", "",
        element("b", "", isOwn ? name : linkTo(member), element("small", "", isOwn ? " here" : "")),
        element("span", `tag ${isMaster ? "first" : "plain"}`, isMaster ? "master" : role)),
      element(
        "div", "", element("span", "", element("span", "state", state), element("small", "", lag)),
        element("small", "", member.client)));
  }));
}

// --- the cluster

function activityOf({phase, suspended, move, cells}) {
  if (suspended) return "suspended";
  if (!move) return phase === "sweeping" ? "deletes keys of other cells" : "";
  const source = cells.find((cell) => cell.id === move.source)?.name ?? move.source;
  return `${phase === "loading" ? "copies" : "takes"} ${counted(move.slot_count, "slot")} from ${source}`;
}

function drawCluster({status: {cluster, cell_id, serving}}) {
  $("#cluster").hidden = !cluster;
  if (!cluster) return;
  const unknown = cluster.unknown_slot_count ? `no owner is known for ${counted(cluster.unknown_slot_count, "slot")}` : "";
  const notes = ["as this cell knows it", unknown, serving ? "" : "the master's page shows which cells answer"];
  fill("#cluster-note", notes.filter(Boolean).join(" · "));
  fill("#cells", ...cluster.cells.map((cell) => {
    const isOwn = cell.id === cell_id;
    const master = cell.members.find((member) => member.name === cell.master);
    const runs = cell.slots.map(([first, last]) => (first === last ? first : `${first}–${last}`));
    const state = isOwn ? activityOf(cluster) : cell.silent && `does not answer: ${cell.silent}`;
    return element(
      "li", cell.silent || (isOwn && cluster.suspended) ? "bad" : "plain",
      element(
        "div", "",
        element(
          "b", "", isOwn || !master ? cell.name : linkTo({...master, name: cell.name}),
          element("small", "", isOwn ? " here" : "")),
        element("span", "tag plain", counted(cell.slot_count, "slot"))),
      element(
        "div", "", element("small", "", runs.slice(0, RUNS_SHOWN).join(", "), runs.length > RUNS_SHOWN ? ", …" : ""),
        element("small", "", master ? "master" : "no master", ...(master ? [linkTo(master)] : []))),
      element("div", "", state ? element("span", "state", state) : ""),
      element("small", "", ...(cell.silent ? ["Its replicas:", ...cell.members.map(linkTo)] : [])));
  }));
}

// --- this replica

// The lowest round number that is at least this one, and has a round half.
function ceiling(number) {
  const power = 10 ** Math.floor(Math.log10(number));
  return power * [1, 2, 3, 4, 6, 8, 10].find((factor) => factor * power >= number);
}

// The stretches without a gap of one series.
function runsOf(key) {
  const runs = [];
  points.forEach((point, at) => {
    if (point[key] === null) return;
    const before = points[at - 1];
    if (!before || before[key] === null || point.at - before.at > GAP_MS) runs.push([]);
    runs.at(-1).push(point);
  });
  return runs;
}

function drawChart(id, series, format, least) {
  const {width, height} = $(`${id} svg`).getBoundingClientRect();
  const [left, right, top, bottom] = [48, width - 2, 8, height - 20];
  const most = ceiling(Math.max(least, ...points.flatMap((point) => series.map(([key]) => point[key] ?? 0))));
  // A page that was just opened shows a shorter time, so that its lines are more than dots.
  const now = points.at(-1)?.at ?? 0;
  const span = [WINDOW_MS / 4, WINDOW_MS / 2].find((ms) => now - (points[0]?.at ?? now) <= ms) ?? WINDOW_MS;
  const x = (at) => (right - ((now - at) / span) * (right - left)).toFixed(1);
  const y = (value) => (bottom - (value / most) * (bottom - top)).toFixed(1);
  const end = $("body").classList.contains("stale") ? clock(lastAt) : "now";
  const shapes = [
    ...[0, most / 2, most].flatMap((value) => [
      shape("line", {x1: left, x2: right, y1: y(value), y2: y(value)}),
      shape("text", {x: left - 6, y: y(value), dy: 4, "text-anchor": "end"}, value ? format(value) : "0"),
    ]),
    shape("text", {x: left, y: height - 3}, `−${span / 1000} s`),
    shape("text", {x: (left + right) / 2, y: height - 3, "text-anchor": "middle"}, `−${span / 2000} s`),
    shape("text", {x: right, y: height - 3, "text-anchor": "end"}, end),
  ];
  for (const [key, , tone] of series.toReversed()) {
    for (const run of runsOf(key)) {
      const line = `M${run.map((point) => `${x(point.at)},${y(point[key])}`).join("L")}h0`;
      shapes.push(shape("path", {class: `area ${tone}`, d: `${line}V${y(0)}H${x(run[0].at)}Z`}));
      shapes.push(shape("path", {class: `curve ${tone}`, d: line}));
    }
  }
  fill(`${id} svg`, ...shapes);
  fill(`${id} .legend`, ...series.map(([key, name, tone]) => {
    const value = points.at(-1)?.[key] ?? null;
    return element("li", tone, `${name} `, element("b", "", value === null ? "–" : format(value)));
  }));
}

function drawCharts() {
  const reads = last.status.serving ? "reads, with those that followers pass on" : "reads without the master";
  drawChart("#throughput", [["writes", "writes of the cell", "first"], ["reads", reads, "second"]], compact, 10);
  const series = [["commit50", "commit p50", "first"], ["commit99", "p99", "third"], ["sync99", "sync p99", "second"]];
  drawChart("#latency", series, duration, 100);
  const note = last.status.serving ? "of batches and disk writes" : "only the master measures commits";
  fill("#latency-note", last.profile.histograms ? note : "only the compiled core measures it");
}

function drawStages({profile, stages: does, stage_labels: labels}) {
  const stages = points.at(-1)?.stages ?? [];
  const working = stages.filter(([name]) => !WAITING.includes(name));
  const busy = stages.length ? `busy ${percent(working.reduce((sum, [, share]) => sum + share, 0))} of the time` : "";
  fill("#stages-note", profile.stages_ns ? busy : "only the compiled core measures it");
  fill("#stages", ...[...working, ...stages.filter(([name]) => WAITING.includes(name))].map(([name, share]) => {
    const bar = element("i", "");
    bar.style.width = percent(share);
    return element(
      "li", WAITING.includes(name) ? "plain" : "first", element("span", "", labels?.[name] ?? name),
      element("span", "bar", bar), element("span", "share", percent(share)), element("small", "", does[name] ?? ""));
  }));
}

function drawEvents({events, time_ms: now}) {
  fill("#events", ...events.map(({time_ms, level, event, fields}) => {
    const date = day(time_ms) === day(now) ? "" : `${day(time_ms)} `;
    const more = Object.entries(fields).map(([name, value]) => ` ${name}=${value}`).join("");
    return element(
      "li", "", element("time", "", date + clock(time_ms)),
      element("span", TONES[level], ...withCode(event), element("small", "", more)));
  }));
}

// --- polling

function show(reading) {
  const {status} = reading;
  if (last?.run_id === reading.run_id) points.push(pointBetween(last, reading)); // a restart resets the counters
  points = points.filter((point) => performance.now() - point.at <= WINDOW_MS);
  [last, lastAt] = [reading, Date.now()];
  $("main").hidden = false;
  $("body").classList.remove("stale");
  fill("#cell", status.cell);
  fill("#viewer", `as ${status.replica} sees it`);
  fill("#about", `fastpaxos-live ${status.version} · level ${status.level} · fsync ${status.fsync} · ` +
    `up ${age(status.uptime_in_seconds)}`);
  say(...verdictOf(status));
  for (const draw of [drawFigures, drawReplicas, drawCluster, drawCharts, drawStages, drawEvents]) draw(reading);
  drawCauses(status);
}

function showLoss(headline, advice) {
  $("body").classList.add("stale");
  if (!last) return say("bad", `This replica ${headline}`, advice);
  const {members, replica} = last.status;
  const others = members.filter((member) => member.name !== replica).map(linkTo);
  const since = `${advice} The figures below are those of ${clock(lastAt)}.`;
  say("bad", `${replica} ${headline}`, since, others.length ? " Other replicas:" : "", ...others);
  drawCharts();
}

async function ask() {
  // The page's own address may have a user and a password in it, which `fetch` refuses.
  const url = new URL("page.json", location.origin + location.pathname);
  try {
    const reply = await fetch(url, {cache: "no-store", headers: POLL, signal: AbortSignal.timeout(TIMEOUT_MS)});
    return reply.ok ? {reading: await reply.json()} : {code: reply.status, text: (await reply.text()).trim()};
  } catch {
    return {};
  }
}

async function poll() {
  const {reading, code, text} = await ask();
  // Each further request would count as a guess of the password.
  if (code === 401) return showLoss("needs you to sign in", "Reload the page to do that.");
  setTimeout(poll, POLL_MS);
  if (reading) show(reading);
  else if (code) showLoss(code === 403 ? "refuses this user" : "is unavailable", `It says: ${text.slice(0, 200)}.`);
  else showLoss("does not answer", "It is down or out of reach; the cell may still serve.");
}

addEventListener("resize", () => last && drawCharts());
poll();
