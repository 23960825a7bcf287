// Changes, one line for each event, with who made them.

import { link } from "./address.js";
import { exactly, number, setting, tool, when, who } from "./format.js";
import { Answer, BrokerLink, None, TopicLink } from "./parts.js";
import { html, useRead } from "./request.js";
import { UndoRequest } from "./undo.js";
import { useLayoutEffect, useRef, useState } from "./vendor/hooks.js";

/** So many things that one request did are shown at first. */
const FEW = 3;
/** About so many entries fit into a window. They get their old values first. */
const NEWEST_ENTRIES = 25;
/** What the node says where the log has no reason for a change of the controller. */
const NO_REASON = "periodic task of the controller";

/**
 * @typedef {object} Change
 * @property {string} action
 * @property {string} key
 * @property {string | null} topic
 * @property {string} text
 * @property {Record<string, string | null>} values
 * @property {Record<string, string | null>} [before]
 * @property {Record<string, string | null>} [defaults]
 */
/**
 * @typedef {object} Entry
 * @property {number} offset
 * @property {number} time
 * @property {string | null} principal
 * @property {string | null} client_id
 * @property {string | null} host
 * @property {string | null} api
 * @property {string | null} because
 * @property {string | null} summary
 * @property {number} records
 * @property {number} epoch
 * @property {{ offset: number, time: number }} [began]  the first batch, if the event took several
 * @property {Change[]} changes
 * @property {boolean} [can_be_undone]
 * @property {number} more
 */

/**
 * Why the controller made a change, if the log says so.
 * @param {Entry} entry
 */
export function reason({ because }) {
  // The log does not say whether the old controller has failed, or was stopped on purpose.
  if (because === "controller failover") return "change of the active controller";
  return because === NO_REASON ? null : because;
}

/** @param {Change} change */
const isSetting = (change) => /^(config|quota)\./.test(change.action);
/**
 * Whether it is shown as a list of values. The text for the state of moves and policies says what was done, and names no key.
 * @param {Change} change
 */
const hasValues = (change) =>
  isSetting(change) && Object.keys(change.values).some((name) => change.text.includes(name));
/** @param {Change} change */
const hasOldValues = (change) => isSetting(change) || ["partition.move", "quorum.voters"].includes(change.action);

/**
 * Whether `yakt restore --at` may undo this difference.
 * @param {Change} change
 */
export const canBeUndone = (change) => hasValues(change) || /^(acl|credential)\./.test(change.action);

/**
 * Reads a part of the audit trail, with one entry for each event. Old values take longer, so they are added when they are there.
 * @param {URLSearchParams | null} query  null: nothing is read
 */
export function useAudit(query) {
  // What lies before an offset does not change, unless the start is a time that moves on.
  const isFinal = /^\d+$/.test(query?.get("to") ?? "") && /^\d*$/.test(query?.get("from") ?? "");
  const plain = useRead(query && `/v1/audit?fold=true&${query}`, { isFinal });
  const entries = /** @type {Entry[]} */ (plain.data?.entries ?? []);
  const responses = useOldValues(query, entries);
  if (plain.data === null || responses.length === 0) return plain;
  const id = (/** @type {Entry} */ entry) => `${entry.offset} ${entry.changes.map((it) => it.key)}`;
  /** @type {Map<string, Entry>} */
  const known = new Map(responses.flatMap((it) => it.entries).map((entry) => [id(entry), entry]));
  const warnings = new Set([plain.data, ...responses].flatMap((it) => it.query_warnings ?? []));
  const data = {
    ...plain.data,
    entries: entries.map((entry) => known.get(id(entry)) ?? entry),
    query_warnings: [...warnings],
  };
  return { ...plain, data };
}

/**
 * The responses that have these entries with their old values. These never change, so each is requested once. The node works
 * from the oldest entry of a request on, and has a time limit, so the newest entries get a request of their own.
 * @param {URLSearchParams | null} query
 * @param {Entry[]} entries  the newest first
 */
function useOldValues(query, entries) {
  /** @type {{ filters: string, parts: { from: number, to: number, response: any }[] }} */
  const empty = { filters: String(query), parts: [] };
  const state = useRef(empty);
  if (state.current.filters !== empty.filters) state.current = empty;
  const { parts } = state.current;
  const isAsked = (/** @type {number} */ offset) => parts.some(({ from, to }) => from <= offset && offset < to);
  const offsets = entries.filter((it) => it.changes.some(hasOldValues)).map((it) => it.offset);
  const missing = offsets.filter((it) => !isAsked(it)).slice(0, parts.length === 0 ? NEWEST_ENTRIES : undefined);
  if (missing.length > 0 && parts.every((it) => it.response !== null)) {
    // A screen can stay open for weeks.
    const isShown = (/** @type {{ to: number }} */ part) => part.to > Math.min(...offsets);
    const part = { from: Math.min(...missing), to: Math.max(...missing) + 1, response: null };
    parts.splice(0, parts.length, ...parts.filter(isShown), part);
  }
  const part = parts.at(-1);
  const range = { from: String(part?.from), to: String(part?.to), fold: "true", before: "true" };
  const route = `/v1/audit?${new URLSearchParams({ ...Object.fromEntries(query ?? []), ...range })}`;
  const { data } = useRead(part === undefined ? null : route, { isFinal: true });
  const [, render] = useState({});
  useLayoutEffect(() => {
    if (part === undefined || data === null) return;
    part.response = data;
    render({});
  }, [data]);
  return parts.flatMap((it) => it.response ?? []);
}

/**
 * The page of an entry. If a filter has found one object in a request, the page is about that object.
 * @param {Entry} entry
 * @param {URLSearchParams} filters  of the list
 */
function entryLink({ offset, changes }, filters) {
  const [{ topic = null, key = "" } = {}] = changes;
  const isOfOneObject = changes.every((it) => (topic === null ? it.key === key : it.topic === topic));
  const isNarrowed =
    isOfOneObject && filters.get("action") !== "broker" && ["q", "topic", "key"].some((name) => filters.has(name));
  return link("changes", String(offset), !isNarrowed ? {} : topic === null ? { key } : { topic });
}

/** @param {{ entries: Entry[], filters: URLSearchParams }} props  filters: those with which the node has found them */
export function Changes({ entries, filters }) {
  // Such entries lack the batches in which nothing matches, so the numbers in a summary would be too small.
  const isPartial = filters.get("action") === "broker" || filters.has("q");
  return html`
    <ol class="changes">
      ${entries.map(
        (entry) => html`
        <li key=${entry.offset}>
          <a class="time" href=${entryLink(entry, filters)} title=${`${exactly(entry.time)}: show the state before and after`}>
            <time datetime=${new Date(entry.time).toISOString()}>${when(entry.time)}</time></a>
          <div class="what ${entry.changes.some((it) => it.action === "broker.fence") ? "fenced" : ""}"><${What} entry=${isPartial ? { ...entry, summary: null } : entry} /></div>
          <span class="who">${who(entry)}</span>
          <span class="tool">${tool(entry)}</span>
        </li>`,
      )}
    </ol>`;
}

/**
 * What one request did: the event in one line, or the beginning of a long list.
 * @param {{ entry: Entry, hasUndo?: boolean }} props
 */
export function What({ entry, hasUndo = true }) {
  const [isOpen, open] = useState(false);
  const [showsUndo, showUndo] = useState(false);
  const { summary, changes } = entry;
  const few = summary === null ? FEW : 0;
  const shown = isOpen ? changes : changes.slice(0, few);
  const rest = changes.length - shown.length + entry.more;
  const label = summary === null ? `and ${number(rest)} more` : "(details)";
  return html`
    ${summary !== null && html`<${Summary} text=${summary} changes=${changes} />`}
    ${shown.map((change, at) => html`${(at > 0 || summary !== null) && html`<br />`}<${ChangeText} change=${change} />`)}
    ${reason(entry) !== null && html` <span class="why">(${reason(entry)})</span>`}
    ${shown.length < changes.length && html` <button type="button" class="more" onClick=${() => open(true)}>${label}</button>`}
    ${shown.length === changes.length && rest > 0 && html` <a href=${link("changes", String(entry.offset))}>and ${number(rest)} more</a>`}
    ${hasUndo && entry.can_be_undone && html` <button type="button" class="more" aria-expanded=${showsUndo} onClick=${() => showUndo(!showsUndo)}>(how to undo)</button>`}
    ${showsUndo && html`<${UndoRequest} offset=${entry.offset} />`}`;
}

/**
 * An event in one line, with a link to the broker that it began with.
 * @param {{ text: string, changes: Change[] }} props
 */
function Summary({ text, changes }) {
  const change = changes.find((it) => text.startsWith(it.text));
  if (change === undefined) return text;
  return html`<${ChangeText} change=${change} />${text.slice(change.text.length)}`;
}

/**
 * A change in words, with links to what it is about. Settings have their old and new value as people say them.
 * @param {{ change: Change }} props
 */
export function ChangeText({ change }) {
  const [isOpen, open] = useState(false);
  // The partitions of a topic can all get different replicas.
  const parts = change.action === "partition.move" ? change.text.split("; ") : [];
  if (isOpen || parts.length <= FEW) return html`<${Sentence} change=${change} />`;
  return html`<${Sentence} change=${{ ...change, text: parts.slice(0, FEW).join("; ") }} />${" "}
    <button type="button" class="more" onClick=${() => open(true)}>and ${number(parts.length - FEW)} more</button>`;
}

/** @param {{ change: Change }} props */
function Sentence({ change }) {
  const { action, key, topic } = change;
  // The text of a new topic has its settings.
  const text = Object.entries(action === "topic.create" ? change.values : {}).reduce(
    (all, [name, value]) => all.replace(`, ${name} = ${value}`, () => `, ${name} ${setting(name, value)}`),
    action === "acl.add" ? `created ACL: ${change.text}` : change.text,
  );
  if (hasValues(change)) {
    const names = Object.keys(change.values);
    return html`<${Subject} change=${change} />: ${names.map((name, at) => html`${at > 0 && ", "}<${Value} change=${change} name=${name} />`)}`;
  }
  const id = action.startsWith("broker.") ? key : null;
  const part = topic ?? id;
  if (part === null || part === "*") return text;
  const cut = findName(text, action, part);
  if (cut < 0) return text;
  const behind = cut + part.length;
  const target = topic === null ? html`<${BrokerLink} id=${part} />` : html`<${TopicLink} name=${part} />`;
  return html`${text.slice(0, cut)}${target}${text.slice(behind)}`;
}

/**
 * Where the text of a change names its topic or broker; -1: nowhere. The name can also be a word of the text, or a part of one.
 * @param {string} text
 * @param {string} action
 * @param {string} name
 */
function findName(text, action, name) {
  // An ACL may be for a prefix, which is not a topic.
  const before = action.startsWith("acl.") ? " on topic " : action.startsWith("topic.") ? " " : "(^| )";
  const escaped = name.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  return text.search(new RegExp(`(?<=${before})${escaped}(?!\\w)`));
}

/** @param {{ change: Change }} props */
function Subject({ change }) {
  if (change.topic !== null) return html`<${TopicLink} name=${change.topic} />`;
  if (change.action.startsWith("quota.")) return change.key;
  // The key is `broker:101`, or `broker:` for all. The name of a group can have any character.
  const [kind, ...parts] = change.key.split(":");
  const name = parts.join(":");
  return name === "" ? `all ${kind}s` : `${kind} ${name}`;
}

/** @param {{ change: Change, name: string }} props */
function Value({ change, name }) {
  const { action, values, before = {}, defaults = {} } = change;
  const isSet = action.endsWith(".set");
  // What a topic or a broker inherits may stand in the files of brokers, which the log does not have.
  const fallback = action.startsWith("config.") && !name.startsWith("yakt.") ? "broker default" : "default";
  const is = isSet ? setting(name, values[name]) : fallback;
  const isKnown = name in before || name in defaults;
  const was = name in before ? setting(name, before[name]) : fallback;
  return html`${name} ${isKnown && `${was} `}→ <b class="together">${is}</b>`;
}

/**
 * The same filters in the fields of the list of changes, where `=orders` is the topic of exactly this name.
 * @param {Record<string, string>} query
 */
const exact = (query) => ("topic" in query ? { ...query, topic: `=${query.topic}` } : query);

/**
 * The first lines of a part of the audit trail, with a link to all of it.
 * @param {{ query: Record<string, string>, limit: number, none: string }} props
 */
export function RecentChanges({ query, limit, none }) {
  const read = useAudit(new URLSearchParams({ limit: String(limit), ...query }));
  return html`<${ListedChanges} read=${read} query=${query} none=${none} />`;
}

/**
 * The same for a part that was read already.
 * @param {{ read: import("./request.js").Read, query: Record<string, string>, none: string }} props
 */
export function ListedChanges({ read, query, none }) {
  return html`
    <${Answer} read=${read}>${(/** @type {any} */ { entries, next }) => html`
      ${
        entries.length === 0
          ? html`<${None}>${next === null ? none : "No matching changes in the newest part of the log."}<//>`
          : html`<${Changes} entries=${entries} filters=${new URLSearchParams(query)} />`
      }
      ${next !== null && html`<p><a href=${link("changes", "", exact(query))}>All changes</a></p>`}`}<//>`;
}
