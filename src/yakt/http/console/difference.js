// What is different between two moments: what people did first, leaders of partitions folded.

import { go, iso, link } from "./address.js";
import { ChangeText, canBeUndone } from "./changes_list.js";
import { exactly, many } from "./format.js";
import { Pages, useCursor } from "./paging.js";
import { Answer, Chips, None } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";
import { TimeField } from "./time_field.js";
import { Undo } from "./undo.js";

/** So many differences are on a page. */
const DIFFERENCES = 200;
/** The leader of an offline partition in a difference. */
const NO_LEADER = "no broker";

/** @typedef {import("./changes_list.js").Change} Change */

const KINDS = /** @type {const} */ ([
  ["", "All"],
  ["topic,partition.add,partition.move", "Topics"],
  ["config,feature", "Settings"],
  ["acl,credential,token,quota", "Access"],
  ["broker,controller,quorum", "Brokers and controllers"],
]);
const ALL =
  "topic,partition.add,partition.remove,partition.move,config,quota,acl,credential,token,feature,broker,controller,quorum";

export function Difference() {
  const { at, mark, query } = useAddress();
  // A single moment is the start, unless it was typed as the end.
  const moments = mark !== null ? [mark, at] : query.get("only") === "to" ? [null, at] : [at, null];
  const isReversed = mark !== null && at !== null && at < mark;
  const [from = null, to = null] = isReversed ? moments.toReversed() : moments;
  const choose = (/** @type {number | null} */ start, /** @type {number | null} */ end) => {
    if (start !== null && end !== null && end < start) throw new Error("From must not be later than To.");
    const filters = new URLSearchParams(query);
    if (start === null && end !== null) filters.set("only", "to");
    else filters.delete("only");
    go({ mark: start, at: end, query: filters });
  };
  return html`
    <h1>Difference</h1>
    <form class="filters" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}>
      <label class="field">From <${TimeField} value=${from} set=${(/** @type {number | null} */ ms) => choose(ms, to)} /></label>
      <label class="field">To (empty: now) <${TimeField} value=${to} set=${(/** @type {number | null} */ ms) => choose(from, ms)} /></label>
    </form>
    ${
      from === null
        ? html`<p class="none">${to === null ? "Choose a moment here, or in the bar above: this screen shows the differences from then to now." : "Type the earlier moment into From."}</p>`
        : from === to
          ? html`<p class="none">Both moments are the same. Choose another one here, or in the bar above.</p>`
          : html`<${Between} from=${from} to=${to} />`
    }`;
}

/** @param {{ from: number, to: number | null }} props */
function Between({ from, to }) {
  const { query } = useAddress();
  const kinds = query.get("action") ?? "";
  const [start, end] = [iso(from), to === null ? null : iso(to)];
  const others = useDifferences(start, end, { action: kinds || ALL });
  const outages = useDifferences(
    start,
    end,
    kinds === "" ? { action: "partition.leader", q: NO_LEADER } : null,
    "outages",
  );
  const leaders = useDifferences(start, end, kinds === "" ? { action: "partition.leader" } : null, "leaders");
  const [outageCount, leaderCount] = [outages, leaders].map(
    (it) => it.pageOf(it.read.data ?? it.read.earlier)?.total ?? 0,
  );
  const { data } = others.read;
  const mayBeUndone = data !== null && (data.more > 0 || others.isLaterPage || data.changes.some(canBeUndone));
  return html`
    <${Chips} name="action" label="Kind of change" choices=${KINDS} />
    <p class="note">From ${exactly(from)} to ${to === null ? "now" : exactly(to)}. What was undone in between is under${" "}
      <a href=${link("changes", "", { from: start, ...(end && { to: end }) })}>changes</a>.</p>
    ${outageCount !== 0 && html`<${Differences} ...${outages} what="outage" />`}
    <${Differences} ...${others} none=${leaderCount === 0 ? "No differences." : "No other differences."} />
    ${mayBeUndone && html`<${Undo} about="How to undo these changes of settings and access" options=${`--at ${data.from.offset}`}>The plan also undoes all later changes, whoever made them.<//>`}
    ${
      leaderCount !== outageCount &&
      html`<details class="command"><summary>${many(leaderCount ?? 0, "topic")} with another partition leader, or with none</summary>
        <${Differences} ...${leaders} /></details>`
    }`;
}

/**
 * Reads the page of a difference that the address names. The node pages by row numbers between two offsets, so a cursor has
 * all three.
 * @param {string} from
 * @param {string | null} to  null: now
 * @param {Record<string, string> | null} filters  null: nothing is read
 * @param {string} [list]  as for `useCursor`
 */
export function useDifferences(from, to, filters, list = "") {
  const cursor = /^(?<from>\d+)-(?<to>\d+)-(?<skip>\d+)$/.exec(useCursor(list))?.groups;
  const query = new URLSearchParams({ ...filters, limit: String(DIFFERENCES), from, ...(to && { to }), ...cursor });
  const isFinal = /^\d+$/.test(query.get("to") ?? "");
  const read = useRead(filters && `/v1/diff?${query}`, { isFinal, endsNow: to === null });
  /** @returns {import("./paging.js").Page | null} */
  const pageOf = (/** @type {any} */ it) => {
    if (it === null) return null;
    const end = Number(cursor?.skip ?? 0) + it.changes.length;
    const next = it.more > 0 ? `${it.from.offset}-${it.to.offset}-${end}` : null;
    return { count: it.changes.length, next, total: end + it.more };
  };
  return { read, pageOf, list, isLaterPage: cursor !== undefined, endsNow: to === null };
}

/**
 * Whether partitions lost their leader.
 * @param {Change} change
 */
const isOutage = ({ action, values }) => action === "partition.leader" && Object.values(values).includes(NO_LEADER);

/** @param {Change} change */
const isPartlyOffline = (change) => isOutage(change) && Object.values(change.values).some((it) => it !== NO_LEADER);

/** @param {ReturnType<typeof useDifferences> & { none?: string, what?: string }} props */
export function Differences({
  read,
  pageOf,
  list,
  isLaterPage,
  endsNow,
  none = "No differences.",
  what = "difference",
}) {
  const outagesFirst = (/** @type {Change[]} */ changes) =>
    changes.toSorted((a, b) => Number(isOutage(b)) - Number(isOutage(a)));
  return html`
    <${Answer} read=${read}>${(/** @type {any} */ it) => html`
      ${isLaterPage && endsNow && html`<p class="band">This page compares with the state at ${exactly(it.to.time)}. Only the first page follows later changes.</p>`}
      <${Pages} page=${pageOf(it)} what=${what} list=${list} none=${html`<${None}>${none}<//>`}>
        <ul class="differences">${outagesFirst(it.changes).map(
          (change) => html`
          <li key=${`${change.action} ${change.key} ${change.text}`} class=${isOutage(change) ? "outage" : sign(change.action)}><${ChangeText} change=${change} />${isPartlyOffline(change) && "; some are offline"}</li>`,
        )}</ul>
      <//>`}<//>`;
}

/** @param {string} action */
function sign(action) {
  if (action === "broker.fence") return "fenced";
  const verb = action.split(".")[1] ?? "";
  if (["create", "add", "register"].includes(verb)) return "added";
  if (["delete", "remove"].includes(verb)) return "gone";
  return "changed";
}
