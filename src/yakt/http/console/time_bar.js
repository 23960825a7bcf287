// The time that the page shows, over all screens: how much was changed when, and the way to any moment of it.

import { address, go, iso } from "./address.js";
import { ask, askOwnHistory } from "./fetch_route.js";
import { day, exactly, hourAndMinute, many, when, zone } from "./format.js";
import { live } from "./live.js";
import { html, useAddress, useLive } from "./request.js";
import { TimeField } from "./time_field.js";
import { useEffect, useState } from "./vendor/hooks.js";

const SLOTS = 120;
const HEIGHT = 24;
const DAY_MS = 86_400_000;
const CHANGES_SHOWN_WITHIN_MS = 10_000;
/** Name, length, and how often the bar is read again while nothing is committed. */
const SPANS = /** @type {const} */ ([
  ["hour", DAY_MS / 24, 10_000],
  ["day", DAY_MS, 60_000],
  ["week", 7 * DAY_MS, 300_000],
  ["all", 0, 300_000],
]);
/** Distances between the marks of the axis, of which there are at most this many. */
const STEPS = [1, 2, 5, 15, 30, 60, 180, 360, 720, 1440, 2880, 10_080, 43_200].map((minutes) => minutes * 60_000);
const MARKS_MAX = 6;
/** Marks stand in this part of the axis: before it is the label of the start, and behind it theirs would be cut off. */
const [FIRST_MARK_PART, LAST_MARK_PART] = [0.22, 0.9];
const [DAY, ALL] = [1, 3];
/** The colours of the bar. A slot has the first of them that it has a change of. */
const KINDS = [
  ["broker", "brokers"],
  ["quorum", "controllers"],
  ["other", "other changes"],
];

/**
 * @typedef {object} Timeline
 * @property {number} from
 * @property {number} to
 * @property {number} slot_ms
 * @property {number} counted_from
 * @property {object[]} [hidden]
 * @property {{ time: number, changes: Record<string, number> }[]} slots
 */

/** The time of the first change in this node's log. null: it is not known yet; 0: it cannot be read, or may be hidden. */
export function useFirstChange() {
  const { at } = useAddress();
  const [first, setFirst] = useState(/** @type {number | null} */ (null));
  const commits = useLive().commits;
  // The beginning of the log moves on, and the log of a new cluster is empty.
  useEffect(() => {
    ask("/v1/audit?order=asc&limit=1&routine=true").then(
      ({ entries: [entry], hidden, oldest }) => setFirst(hidden && entry?.offset !== oldest ? 0 : (entry?.time ?? -1)),
      () => setFirst((known) => known ?? 0),
    );
  }, [at === null, first === -1 ? commits : 0]);
  return first === -1 ? 0 : first;
}

/**
 * The span that ends now and does not begin before the first change, or one around the moment that the page shows, where
 * that is outside.
 * @param {number} span
 * @param {number | null} at
 * @param {number} first
 */
function range(span, at, first) {
  if (span === 0) return "from=0";
  const from = Math.max(Date.now() - span, first);
  return at === null || at >= from ? `from=${iso(from)}` : `from=${iso(at - span / 2)}&to=${iso(at + span / 2)}`;
}

/** @param {{ first: number | null }} props  first: as `useFirstChange` returns it */
export function TimeBar({ first }) {
  const { at, mark } = useAddress();
  // Until the user chooses, it is the last day, or all if nothing was changed in it.
  const [picked, choose] = useState(/** @type {number | null} */ (null));
  const [isDayEmpty, setDayEmpty] = useState(false);
  const chosen = picked ?? (isDayEmpty && at === null ? ALL : DAY);
  const [line, setLine] = useState(/** @type {Timeline | null} */ (null));
  const [drawn, draw] = useState(/** @type {number | null} */ (null));
  const [pointed, point] = useState(/** @type {number | null} */ (null));
  const [, span, pause] = SPANS[chosen] ?? SPANS[1];
  const isYoung = Date.now() - (first ?? 0) < SPANS[0][1];
  const every = isYoung ? SPANS[0][2] : pause;
  const isInside = line !== null && (at === null ? line.to > Date.now() - every * 2 : at >= line.from && at <= line.to);
  useEffect(() => {
    if (first === null) return;
    let isWanted = true;
    let last = { commits: -1, time: 0 };
    const look = () => {
      const now = { commits: live.now.commits, time: Date.now() };
      if (document.hidden || (now.commits === last.commits && now.time - last.time < every)) return;
      last = now;
      askOwnHistory(`/v1/timeline?slots=${SLOTS}&${range(span, address.now.at, first)}`).then(
        (/** @type {Timeline} */ line) => {
          if (!isWanted) return;
          setLine(line);
          if (chosen === DAY && address.now.at === null) setDayEmpty(line.slots.length === 0);
        },
        () => {
          last = { commits: -1, time: 0 };
        },
      );
    };
    look();
    const timer = setInterval(look, CHANGES_SHOWN_WITHIN_MS);
    return () => {
      isWanted = false;
      clearInterval(timer);
    };
  }, [chosen, isInside, first]);
  useEffect(() => {
    document.documentElement.classList.toggle("past", at !== null);
  }, [at]);
  const shown = drawn ?? at;
  // The bar begins with the first change, so a longer span shows the same as "all".
  const exceedsLog = (/** @type {number} */ length) => length > Date.now() - (first ?? 0);
  return html`
    <section class="time" aria-label="Time">
      <span class="turns">
        <button type="button" title="Previous change: [" aria-label="Previous change" onClick=${() => step(-1)}>‹</button>
        <button type="button" title="Next change: ]" aria-label="Next change" disabled=${at === null} onClick=${() => step(1)}>›</button></span>
      <span class="moment" aria-live="polite">${shown === null ? html`<b>Now</b>` : html`<b title=${exactly(shown)}>State at ${when(shown)}</b>`}</span>
      ${at !== null && html`<button type="button" title="n" onClick=${() => go({ at: null })}>Now</button>`}
      <div class="timeline wide">${line !== null && html`<${Strip} line=${line} shown=${shown} mark=${mark} pointed=${pointed} point=${point} draw=${draw} />`}</div>
      <ul class="legend wide" aria-label="Colours of the changes">${KINDS.map(
        ([kind, text]) => html`<li key=${kind}><i class=${kind}></i>${text}</li>`,
      )}</ul>
      <select class="wide" aria-label="Time range" value=${exceedsLog(span) ? ALL : chosen} onChange=${(/** @type {any} */ event) => choose(Number(event.target.value))}>${SPANS.map(
        ([name, length], nth) => html`<option key=${name} value=${nth} disabled=${exceedsLog(length)}>${name}</option>`,
      )}</select>
      <label class="jump">
        <${TimeField} label="Go to date and time" value=${shown} set=${(/** @type {number | null} */ ms) => go({ at: ms })} />
        <span class="note">${zone(shown ?? Date.now())}</span></label>
      <button type="button" class="wide" title="m" onClick=${toggleMark}>${mark === null ? "Compare with …" : "Stop comparing"}</button>
    </section>`;
}

/**
 * @param {{ line: Timeline, shown: number | null, mark: number | null, pointed: number | null,
 *   point: (ms: number | null) => void, draw: (ms: number | null) => void }} props
 */
function Strip({ line, shown, mark, pointed, point, draw }) {
  const part = (/** @type {number} */ ms) => (ms - line.from) / (line.to - line.from);
  const place = (/** @type {number} */ ms) => part(ms) * SLOTS;
  const count = (/** @type {Timeline["slots"][0]} */ slot) =>
    Object.values(slot.changes).reduce((sum, count) => sum + count, 0);
  const most = Math.max(1, ...line.slots.map(count));
  const unknown = place(line.counted_from);
  const value = Math.min(Math.max(shown ?? line.to, line.from), line.to);
  const move = (/** @type {any} */ event) => {
    const ms = Number(event.target.value);
    draw(null);
    go({ at: ms >= line.to && line.to > Date.now() - 2 * line.slot_ms ? null : ms });
  };
  const hover = (/** @type {any} */ event) => {
    const box = event.currentTarget.getBoundingClientRect();
    point(line.from + ((event.clientX - box.left) / box.width) * (line.to - line.from));
  };
  return html`
    <div class="strip" onPointerMove=${hover} onPointerLeave=${() => point(null)}>
      <svg viewBox=${`0 0 ${SLOTS} ${HEIGHT}`} preserveAspectRatio="none" aria-hidden="true">
        ${unknown > 0 && html`<rect class="unknown" x="0" y="0" width=${unknown} height=${HEIGHT} />`}
        ${line.slots.map((slot) => {
          // A single change is to be seen beside a thousand.
          const height = 3 + (HEIGHT - 3) * (Math.log1p(count(slot)) / Math.log1p(most));
          const kind = slot.changes.broker ? "broker" : slot.changes.quorum ? "quorum" : "other";
          return html`<rect key=${slot.time} class=${kind} x=${place(slot.time)} y=${HEIGHT - height} width="0.8" height=${height} />`;
        })}
        ${mark !== null && mark >= line.from && html`<rect class="mark" x=${place(mark)} y="0" width="0.4" height=${HEIGHT} />`}
      </svg>
      <input type="range" min=${line.from} max=${line.to} step=${Math.max(1, Math.floor(line.slot_ms / 4))} value=${value}
        aria-label="The moment that the page shows" aria-valuetext=${shown === null ? "now" : when(shown)}
        onInput=${(/** @type {any} */ event) => draw(Number(event.target.value))} onChange=${move} />
      ${pointed !== null && html`<${Tip} line=${line} at=${pointed} left=${part(pointed)} />`}
    </div>
    <div class="axis" aria-hidden="true">${marks(line).map(
      ([ms, text]) => html`<span key=${ms} style=${{ left: `${part(ms) * 100}%` }}>${text}</span>`,
    )}</div>`;
}

/**
 * What was changed at the place of the pointer.
 * @param {{ line: Timeline, at: number, left: number }} props
 */
function Tip({ line, at, left }) {
  const slot = line.slots.find((slot) => at >= slot.time && at < slot.time + line.slot_ms);
  const kinds = Object.entries(slot?.changes ?? {}).map(
    ([kind, count]) => html` <i class=${kind}></i>${kind} ${count}`,
  );
  const total = Object.values(slot?.changes ?? {}).reduce((sum, count) => sum + count, 0);
  const text =
    at < line.counted_from
      ? "not in this node's log"
      : total === 0
        ? `no ${line.hidden ? "visible " : ""}changes`
        : html`${many(total, "change")}:${kinds}`;
  const side = left > 0.6 ? { right: `${(1 - left) * 100}%` } : { left: `${left * 100}%` };
  return html`<span class="tip" role="tooltip" style=${side}>${when(slot?.time ?? at)} – ${text}</span>`;
}

/**
 * The marks of the axis: its start, then full minutes, hours or days of local time.
 * @param {Timeline} line
 * @returns {[number, string][]}
 */
function marks(line) {
  const step = STEPS.find((step) => (line.to - line.from) / step <= MARKS_MAX) ?? 4 * (STEPS.at(-1) ?? DAY_MS);
  const midnight = new Date(line.from);
  midnight.setHours(0, 0, 0, 0);
  const start = line.from + (line.to - line.from) * FIRST_MARK_PART;
  const first = midnight.getTime() + Math.ceil((start - midnight.getTime()) / step) * step;
  /** @type {[number, string][]} */
  const found = [[line.from, when(line.from).replace(/:\d\d$/, "")]];
  const end = line.from + (line.to - line.from) * LAST_MARK_PART;
  for (let ms = first; ms < end && found.length <= MARKS_MAX; ms += step) {
    const at = new Date(ms);
    const isDay = at.getHours() === 0 && at.getMinutes() === 0;
    found.push([ms, isDay ? day(at) : hourAndMinute(at)]);
  }
  return found;
}

/** Takes this moment to compare others with, at first the present, or ends that. */
export function toggleMark() {
  const { at, mark } = address.now;
  if (mark === null) go({ mark: at ?? Date.now(), at: null, hash: "#/difference" });
  else go({ mark: null });
}

/** One step after another, however fast the keys come. */
let stepping = Promise.resolve();

/**
 * To the change before this moment, or to the one behind it.
 * @param {-1 | 1} way
 */
export function step(way) {
  stepping = stepping.then(() => walk(way)).catch(() => {});
}

/** @param {-1 | 1} way */
async function walk(way) {
  const at = address.now.at;
  if (at === null && way > 0) return;
  const before = at === null ? "" : `&to=${iso(at)}`;
  const edge = way < 0 ? before : `&order=asc&from=${iso((at ?? 0) + 1)}`;
  const found = await ask(`/v1/audit?limit=1${edge}`);
  go({ at: found.entries[0]?.time ?? (way > 0 ? null : at) });
}
