// Who changed what, found by kind, user, topic and time, as far back as this node's log reaches.

import { filter, go, link } from "./address.js";
import { Changes, ChangeText, reason, Summary, useAudit } from "./changes_list.js";
import { exactly, number, tool, who } from "./format.js";
import { Answer, Chips, Csv, Field } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";
import { useTypedTime } from "./time_field.js";

const ENTRIES = 200;
/** So many differences of one change are shown. */
const DIFFERENCES = 200;
/** The leader of an offline partition in a difference. */
const NO_LEADER = "no broker";

/** Kinds of changes, by the actions that belong to them. */
const KINDS = /** @type {const} */ ([
  ["", "All"],
  ["people", "By people"],
  ["topic,partition.add,partition.move", "Topics"],
  ["config,feature", "Settings"],
  ["acl,credential,token,quota", "Access"],
  ["broker", "Brokers"],
  ["quorum,controller", "Controllers"],
  ["partition.leader", "Partition leaders"],
]);

/**
 * What people type finds a part of a name; `=orders` the name itself, and `orders*` its beginning.
 * @param {string} text
 */
function pattern(text) {
  if (text.startsWith("=")) return text.slice(1);
  return text.includes("*") ? text : `*${text}*`;
}

/**
 * The filters of the address as the node takes them, or the field that is wrong.
 * @param {URLSearchParams} query
 */
function useFilters(query) {
  const asked = new URLSearchParams();
  for (const name of ["action", "key", "q", "routine"]) {
    const value = query.get(name);
    if (value) asked.set(name === "action" && value === "people" ? "by" : name, value);
  }
  const [user, topic] = [query.get("user"), query.get("topic")];
  if (user) asked.set("principal", pattern(user));
  if (topic) asked.set("topic", pattern(topic));
  const [from, to] = [useTypedTime(query.get("from")), useTypedTime(query.get("to"))];
  if (from.value) asked.set("from", from.value);
  if (to.value) asked.set("to", to.value);
  return { asked, wrong: from.wrong || to.wrong, isRead: from.isRead && to.isRead };
}

export function AllChanges() {
  const { query } = useAddress();
  const { asked, wrong, isRead } = useFilters(query);
  const older = query.get("before");
  const list = `/v1/audit?${asked}`;
  const part = new URLSearchParams(asked);
  part.set("limit", String(ENTRIES));
  if (older) part.set("to", older);
  const read = useAudit(isRead ? part : null);
  return html`
    <h1>Changes</h1>
    <${Chips} name="action" label="Kind of change" choices=${KINDS} />
    <form class="filters" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}>
      <${Field} name="q" label="Any word" isSearch=${true} />
      <${Field} name="user" label="User" hint="part of the name" />
      <${Field} name="topic" label="Topic" hint="part of the name" />
      <${Field} name="from" label="Since" hint="e.g. yesterday" />
      <${Field} name="to" label="Until" hint="e.g. 10:00 or -2h" />
      ${query.get("key") && html`<${Field} name="key" label="Key" />`}
      <label class="tick"><input type="checkbox" checked=${query.get("routine") === "true"}
        onChange=${(/** @type {any} */ event) => filter({ routine: event.target.checked ? "true" : "" })} /> Include ISR changes</label>
    </form>
    ${wrong !== "" && html`<p class="band" role="alert">${wrong}</p>`}
    <${Answer} read=${read}>${(/** @type {any} */ it) => html`
      <${Changes} entries=${it.entries} isOfBrokers=${asked.get("action") === "broker"} none=${it.next === null ? "No changes match these filters." : "No matching changes in this part of the log."} />
      <p class="pages">
        ${older && html`<button type="button" onClick=${() => filter({ before: "" })}>Newest changes</button>`}
        ${it.next !== null && html`<button type="button" onClick=${() => showOlder(it.next)}>Older changes</button>`}
        <${Csv} path=${list} />
      </p>
    `}<//>`;
}

/** @param {number} next */
function showOlder(next) {
  filter({ before: String(next) });
  scrollTo(0, 0);
}

/**
 * One change: who, when, by what tool, and the state before and after.
 * @param {{ offset: string }} props
 */
export function OneChange({ offset }) {
  const first = Number(offset);
  const isNumber = Number.isSafeInteger(first) && first >= 0;
  const found = useRead(isNumber ? `/v1/audit?to=${first + 1}&fold=true&limit=1&routine=true` : null, true);
  const entry = found.data?.entries.find((/** @type {any} */ it) => it.offset === first);
  const began = entry?.began ?? entry;
  const range = entry && `from=${began.offset}&to=${first + entry.records}`;
  // The ISR changes of a large event would hide its other effects.
  const difference = useRead(entry ? `/v1/diff?${range}&routine=${began === entry}&limit=${DIFFERENCES}` : null, true);
  if (!isNumber || (found.data !== null && entry === undefined)) {
    return html`<h1>Change at offset ${offset}</h1><p class="band" role="alert">There is no change at this offset. <a href=${link("changes")}>All changes</a></p>`;
  }
  const last = first + entry?.records - 1;
  const [change] = entry?.changes ?? [];
  const withOldValues = difference.data?.changes.find(
    (/** @type {any} */ it) =>
      it.action === change?.action &&
      it.key === change?.key &&
      Object.keys(change.values).every((name) => name in it.values),
  );
  return html`
    <h1>Change at offset ${offset}</h1>
    <${Answer} read=${found}>${() => html`
      <p class="sentence">${entry.summary === null ? html`<${ChangeText} change=${withOldValues ?? change} />` : html`<${Summary} text=${entry.summary} changes=${entry.changes} />`}</p>
      <dl class="facts">
        <div><dt>Time</dt><dd>${exactly(entry.time)}</dd></div>
        <div><dt>By</dt><dd>${who(entry)}</dd></div>
        <div><dt>Client</dt><dd>${tool(entry) || "–"}</dd></div>
        <div><dt>${entry.because === null ? "API" : "Reason"}</dt><dd>${reason(entry) ?? entry.api ?? "–"}</dd></div>
        <div><dt>${began.offset < last ? "Offsets" : "Offset"}</dt><dd>${began.offset}${began.offset < last && `–${last}`}</dd></div>
        <div><dt>Epoch</dt><dd>${entry.epoch}</dd></div>
      </dl>
      <p class="pages"><button type="button" onClick=${() => go({ at: began.time - 1, hash: link("") })}>Show the state before</button>
        <button type="button" onClick=${() => go({ at: entry.time, hash: link("") })}>Show the state after</button></p>
      <h2>Before and after</h2>
      <${Answer} read=${difference}>${(/** @type {any} */ it) => html`<${Differences} changes=${it.changes} more=${it.more} />`}<//>
    `}<//>`;
}

/**
 * Whether partitions lost their leader.
 * @param {import("./changes_list.js").Change} change  of a difference
 */
export const isOutage = ({ action, values }) =>
  action === "partition.leader" && Object.values(values).includes(NO_LEADER);

/** @param {import("./changes_list.js").Change} change  of a difference */
const isPartlyOffline = (change) => isOutage(change) && Object.values(change.values).some((it) => it !== NO_LEADER);

/** @param {{ changes: any[], more: number }} props */
export function Differences({ changes, more }) {
  if (changes.length === 0) return html`<p class="none">No differences.</p>`;
  const outagesFirst = changes.toSorted((a, b) => Number(isOutage(b)) - Number(isOutage(a)));
  return html`
    <ul class="differences">${outagesFirst.map(
      (change) => html`
      <li key=${`${change.action} ${change.key} ${change.text}`} class=${isOutage(change) ? "outage" : sign(change.action)}><${ChangeText} change=${change} />${isPartlyOffline(change) && "; some are offline"}</li>`,
    )}</ul>
    ${more > 0 && html`<p>And ${number(more)} more.</p>`}`;
}

/** @param {string} action */
function sign(action) {
  if (action === "broker.fence") return "fenced";
  const verb = action.split(".")[1] ?? "";
  if (["create", "add", "register"].includes(verb)) return "added";
  if (["delete", "remove"].includes(verb)) return "gone";
  return "changed";
}
