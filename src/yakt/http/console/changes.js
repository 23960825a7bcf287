// Who changed what, found by kind, user, topic and time, as far back as this node's log reaches.

import { filter, go, link } from "./address.js";
import { Changes, reason, useAudit, What } from "./changes_list.js";
import { Differences, useDifferences } from "./difference.js";
import { exactly, tool, who } from "./format.js";
import { areAuthorsHidden } from "./hidden.js";
import { Pages, useCursor } from "./paging.js";
import { Answer, Chips, Field, HiddenValue, None, searchAdvice } from "./parts.js";
import { html, useAddress } from "./request.js";
import { useTypedTime } from "./time_field.js";
import { Undo, UndoRequest } from "./undo.js";

const ENTRIES = 200;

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
 * What people type finds a part of a name; `=orders` the name itself, and `orders*` its beginning. The node has no pattern
 * for the end of a name, so `*ders` finds a part, too.
 * @param {string} text
 */
function pattern(text) {
  if (text.startsWith("=")) return text.slice(1);
  return /^[^*]+\*$/.test(text) ? text : `*${text.replace(/^\*|\*$/g, "")}*`;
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
  if (user) asked.set("author", pattern(user));
  if (topic) asked.set("topic", pattern(topic));
  const [from, to] = [useTypedTime(query.get("from")), useTypedTime(query.get("to"))];
  if (from.value) asked.set("from", from.value);
  if (to.value) asked.set("to", to.value);
  return { asked, wrong: from.wrong || to.wrong, isRead: from.isRead && to.isRead };
}

export function AllChanges() {
  const { query } = useAddress();
  const { asked, wrong, isRead } = useFilters(query);
  const older = useCursor();
  const part = new URLSearchParams(asked);
  part.set("limit", String(ENTRIES));
  if (older) part.set("to", older);
  const parts = ["topic", "user"].map((name) => query.get(name)?.replace(/^\*|\*$/g, "") ?? null);
  const advice = [query.get("q"), ...parts].map(searchAdvice).find(Boolean);
  const read = useAudit(isRead && wrong === "" ? part : null);
  return html`
    <h1>Changes</h1>
    <${Chips} name="action" label="Kind of change" choices=${KINDS} />
    <form class="filters" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}>
      <${Field} name="q" label="Containing" isSearch=${true} />
      <${Field} name="user" label="User" hint="part of the name" />
      <${Field} name="topic" label="Topic" hint="part of the name" />
      <${Field} name="from" label="Since" hint="e.g. yesterday" />
      <${Field} name="to" label="Until" hint="e.g. 10:00 or -2h" />
      ${query.get("key") && html`<${Field} name="key" label="Key" />`}
      <label class="tick"><input type="checkbox" checked=${query.get("routine") === "true"}
        onChange=${(/** @type {any} */ event) => filter({ routine: event.target.checked ? "true" : "" })} /> Include ISR changes</label>
    </form>
    <${Undo} about="How to undo all changes of one author" options="--since TIME --principal User:NAME">
      It takes the filters of <code>yakt tail</code>, and a time with its zone, such as <code>2026-12-21T10:00:00+01:00</code>.
    <//>
    <${Answer} read=${wrong === "" ? read : { ...read, problem: { status: 400, text: wrong } }}>${(
      /** @type {any} */ it,
    ) => html`
      <${Pages} page=${{ count: it.entries.length, next: it.next === null ? null : String(it.next) }} what="change"
        csv=${`/v1/audit?before=true&${asked}`} none=${html`<${None} advice=${advice}>No changes match these filters.<//>`}>
        <${Changes} entries=${it.entries} filters=${asked} />
      <//>
    `}<//>`;
}

/**
 * One change: who, when, by what tool, and the state before and after. The address can name one of its objects.
 * @param {{ offset: string }} props
 */
export function OneChange({ offset }) {
  const { query } = useAddress();
  const first = Number(offset);
  const isNumber = Number.isSafeInteger(first) && first >= 0;
  const part = Object.fromEntries([...query].filter(([name]) => name === "topic" || name === "key"));
  const object = part.topic ?? part.key;
  // A search for an object must not go on to older entries. Without one, an event can begin in them.
  const range = { to: String(first + 1), ...(object !== undefined && { from: String(first) }) };
  const read = useAudit(isNumber ? new URLSearchParams({ ...part, ...range, limit: "1", routine: "true" }) : null);
  const missing = html`<${None} advice=${html`<a href=${link("changes")}>All changes</a>`}>There is no change at this offset.<//>`;
  const details = (/** @type {any} */ { entries }) => {
    // A request can have several records.
    const entry = entries.find((/** @type {any} */ it) => it.offset <= first && first < it.offset + it.records);
    return entry === undefined ? missing : html`<${ChangeDetails} entry=${entry} part=${part} />`;
  };
  return html`
    <h1>Change at offset ${offset}</h1>
    ${object !== undefined && html`<p class="note">This page shows what the request did to ${object}. <a href=${link("changes", offset)}>Show the whole request</a></p>`}
    ${isNumber ? html`<${Answer} read=${read}>${details}<//>` : missing}`;
}

/** @param {{ entry: import("./changes_list.js").Entry, part: Record<string, string> }} props  part: the filter for one object */
function ChangeDetails({ entry, part }) {
  const began = entry.began ?? entry;
  const end = entry.offset + entry.records;
  // The ISR changes of a large event would hide its other effects.
  const filters = { ...part, routine: String(began === entry) };
  const differences = useDifferences(String(began.offset), String(end), filters);
  const absent = areAuthorsHidden() ? html`<${HiddenValue} />` : "–";
  const hasSeveral = began.offset < end - 1;
  return html`
    <p class="sentence"><${What} entry=${entry} hasUndo=${false} /></p>
    <dl class="facts">
      <div><dt>Time</dt><dd>${exactly(entry.time)}</dd></div>
      <div><dt>By</dt><dd>${who(entry)}</dd></div>
      <div><dt>Client</dt><dd>${tool(entry) || absent}</dd></div>
      <div><dt>${entry.because === null ? "API" : "Reason"}</dt><dd>${reason(entry) ?? entry.api ?? absent}</dd></div>
      <div><dt>${hasSeveral ? "Offsets" : "Offset"}</dt><dd>${began.offset}${hasSeveral && `–${end - 1}`}</dd></div>
      <div><dt>Epoch</dt><dd>${entry.epoch}</dd></div>
    </dl>
    <p class="pages"><button type="button" onClick=${() => go({ at: began.time - 1, hash: link("") })}>Show the state before</button>
      <button type="button" onClick=${() => go({ at: entry.time, hash: link("") })}>Show the state after</button></p>
    ${entry.can_be_undone && html`<details class="command"><summary>How to undo it</summary><${UndoRequest} offset=${entry.offset} /></details>`}
    <h2>Before and after</h2>
    <${Differences} ...${differences} />`;
}
