// Pieces that several screens show: answers, tables and filters.

import { filter, go, link, withoutCursors } from "./address.js";
import { useColumnWidths } from "./column_widths.js";
import { isTemporary } from "./fetch_route.js";
import { number } from "./format.js";
import { hidden } from "./hidden.js";
import { html, useAddress } from "./request.js";
import { useRef } from "./vendor/hooks.js";

/** @typedef {"good" | "attention" | "bad" | "muted"} Level */

/** The warnings of the node that the notice of the page stands for. */
const UNCONFIRMED_WARNING = /may lack (committed )?changes/;

/**
 * A screen's answer with the node's warnings, or why there is none. Data that is not current is dimmed.
 * @param {{ read: import("./request.js").Read, children: (data: any) => any }} props
 */
export function Answer({ read, children }) {
  const { query } = useAddress();
  const { problem } = read;
  const data = read.data ?? read.earlier;
  if (data === null) {
    if (problem === null) return html`<p class="wait">Loading …</p>`;
    if (isTemporary(problem)) return html`<p class="none">${problem.text}</p>`;
    if (problem.permission !== undefined) return html`<${None} />`;
    const isLaterPage = withoutCursors(query).size < query.size;
    return html`<p class="band bad" role="alert">${problem.text}${isLaterPage && html` <button type="button" onClick=${() => filter({})}>First page</button>`}</p>`;
  }
  const warnings = /** @type {string[]} */ (data.query_warnings ?? []).filter(
    (text) => read.data !== null && !(read.isUnconfirmed && UNCONFIRMED_WARNING.test(text)),
  );
  return html`
    <div class=${read.data === null ? "old" : read.isOutdated ? "dimmed" : ""} aria-busy=${read.data === null}>
      ${warnings.map((text) => html`<p class="band" key=${text}>${text}</p>`)}
      <div>${children(data)}</div>
    </div>`;
}

/**
 * Says that a list is empty, unless the screen has hidden parts. Then it may only look so.
 * @param {{ advice?: any, children?: any }} props  advice: follows in both cases
 */
export function None({ advice, children }) {
  const isHidden = hidden.now.parts.length > 0;
  return html`<div class="none ${isHidden ? "hidden-part" : ""}">${isHidden ? "Nothing in this part is visible to you." : children}${advice && html` ${advice}`}</div>`;
}

/**
 * Why a search may have found nothing; false: its text is one word.
 * @param {string | null} text
 */
export const searchAdvice = (text) =>
  /\S\s+\S|\*/.test(text ?? "") &&
  html`The search looks for <code>${text}</code> as one piece of text, not for separate words or a pattern.`;

/** Stands in place of a value that the user may not see. */
export const HiddenValue = () => html`<span class="assumed">hidden</span>`;

/** @param {{ is: Level, children?: any }} props */
export const State = ({ is, children }) => html`<span class="state ${is}">${children}</span>`;

/**
 * A short text in a table, where a narrow column would break it within a word.
 * @param {string} text
 */
export const unbroken = (text) => html`<span class="unbroken">${text}</span>`;

/** @param {{ name: string }} props */
export const TopicLink = ({ name }) => html`<a href=${link("topics", name)}>${name}</a>`;

/** @param {{ id: number | string }} props */
export const BrokerLink = ({ id }) => html`<a href=${link("brokers", String(id))}>${id}</a>`;

/**
 * A text field whose content stands in the address.
 * @param {{ name: string, label: string, hint?: string, isSearch?: boolean, list?: string }} props
 */
export function Field({ name, label, hint = "", isSearch = false }) {
  const value = useAddress().query.get(name) ?? "";
  // The address has no spaces at the ends, but the next word may follow.
  const typed = useRef("");
  const type = (/** @type {any} */ event) => {
    typed.current = event.target.value;
    filter({ [name]: typed.current.trim() }, true);
  };
  return html`
    <label class="field">${label}
      <input type="search" id=${isSearch ? "search" : name} value=${typed.current.trim() === value ? typed.current : value} placeholder=${hint}
        autocomplete="off" spellcheck="false" onInput=${type} /></label>`;
}

/**
 * Filters of which one is chosen; it stands in the address.
 * @param {{ name: string, label: string, choices: readonly (readonly [string, string])[],
 *   counts?: Record<string, number> }} props  choices: value and text; counts: by value
 */
export function Chips({ name, label, choices, counts = {} }) {
  const { query } = useAddress();
  const chosen = query.get(name) ?? "";
  return html`
    <div class="chips" role="group" aria-label=${label}>${choices.map(
      ([value, text]) => html`
      <button type="button" key=${value} aria-pressed=${value === chosen} onClick=${() => filter({ [name]: value })}>${text}${
        counts[value] !== undefined && html` <b>${number(counts[value])}</b>`
      }</button>`,
    )}</div>`;
}

/**
 * The parts of a screen, of which one is shown; it stands in the address. Filters and pages belong to one part.
 * @param {{ name?: string, tabs: readonly (readonly [string, string, any])[] }} props  tabs: value, text and content; the
 *   value of the first one is empty
 */
export function Tabs({ name = "tab", tabs }) {
  const { query } = useAddress();
  const shown = tabs.find(([value]) => value === query.get(name)) ?? tabs[0];
  const open = (/** @type {string} */ value) => go({ query: new URLSearchParams(value ? { [name]: value } : {}) });
  return html`
    <div class="tabs" role="group" aria-label="Parts of this screen">${tabs.map(
      ([value, text]) => html`
      <button type="button" key=${value} aria-pressed=${value === shown?.[0]} onClick=${() => open(value)}>${text}</button>`,
    )}</div>
    <div key=${shown?.[0]}>${shown?.[2]}</div>`;
}

/**
 * The heading of a page below a screen, with the way back.
 * @param {{ screen: string, title: string, children?: any }} props  children: its state
 */
export const Heading = ({ screen, title, children }) => html`
  <div class="heading"><a href=${link(screen.toLowerCase())}>${screen}</a><h1>${title}</h1>${children}</div>`;

/**
 * @typedef {object} Column
 * @property {string} label
 * @property {(row: any) => any} cell
 * @property {string} [sort]  the name of this order in the address
 * @property {(row: any) => number | string} [value]  what the page sorts by, where the node does not
 * @property {boolean} [isNumber]
 * @property {boolean} [isTopic]  has the names of topics, and is the last column to wrap
 * @property {boolean} [isWide]  left out on narrow screens, unless the table is sorted by it
 */

/**
 * A table. Its order stands in the address. On narrow screens each row is a block, so it has explicit roles.
 * @param {{ label: string, columns: Column[], rows: any[], keyOf: (row: any) => string | number }} props
 */
export function Table({ label, columns, rows, keyOf }) {
  const { query } = useAddress();
  const table = useColumnWidths(rows);
  const [by, isFalling] = [query.get("sort") ?? "", query.get("order") === "desc"];
  const head = (/** @type {Column} */ { label, sort }) => {
    if (sort === undefined) return label;
    const turn = by !== sort ? "" : isFalling ? "" : "desc";
    const next = by === sort && isFalling ? { sort: "", order: "" } : { sort, order: turn };
    return html`<button type="button" class="sort" onClick=${() => filter(next)}>${label}</button>`;
  };
  const kind = (/** @type {Column} */ { isNumber, isTopic, isWide, sort }) =>
    `${isNumber ? "number" : ""} ${isTopic ? "topic" : ""} ${isWide && sort !== by ? "wide" : ""}`;
  const order = (/** @type {Column} */ { sort }) =>
    sort === undefined || sort !== by ? null : isFalling ? "descending" : "ascending";
  return html`
    ${rows.length > 1 && html`<${SortMenu} label=${label} columns=${columns} />`}
    <div class="table"><table role="table" aria-label=${label} ref=${table}>
      <thead role="rowgroup"><tr role="row">${columns.map(
        (column) => html`
        <th role="columnheader" key=${column.label} class=${kind(column)} aria-sort=${order(column)}>${head(column)}</th>`,
      )}</tr></thead>
      <tbody role="rowgroup">${rows.map(
        (row) => html`
        <tr role="row" key=${keyOf(row)}>${columns.map(
          (column) => html`
          <td role="cell" key=${column.label} class=${kind(column)} data-label=${column.label}>${column.cell(row)}</td>`,
        )}</tr>`,
      )}</tbody>
    </table></div>`;
}

/**
 * The order of a table on narrow screens, which show no column heads.
 * @param {{ label: string, columns: Column[] }} props
 */
function SortMenu({ label, columns }) {
  const { query } = useAddress();
  const sortable = columns.filter((column) => column.sort !== undefined);
  if (sortable.length === 0) return null;
  const by = sortable.find((column) => column.sort === query.get("sort"))?.sort ?? "";
  const isFalling = by !== "" && query.get("order") === "desc";
  const choose = (/** @type {any} */ { target }) =>
    filter({ sort: target.value, ...(target.value ? {} : { order: "" }) });
  return html`
    <p class="sort-menu">
      <label>Sort by <select aria-label=${`Sort by (${label})`} value=${by} onChange=${choose}>
        <option value="">Default</option>
        ${sortable.map((column) => html`<option key=${column.sort} value=${column.sort}>${column.label}</option>`)}
      </select></label>
      <button type="button" disabled=${by === ""} aria-pressed=${isFalling}
        onClick=${() => filter({ order: isFalling ? "" : "desc" })}>Descending</button>
    </p>`;
}

/**
 * Rows in the order that the address names, for lists that the page has as a whole.
 * @param {any[]} rows
 * @param {Column[]} columns
 * @param {URLSearchParams} query
 */
export function sorted(rows, columns, query) {
  const value = columns.find((column) => column.sort === query.get("sort"))?.value;
  if (value === undefined) return rows;
  const sign = query.get("order") === "desc" ? -1 : 1;
  const compare = (/** @type {any} */ a, /** @type {any} */ b) => (a < b ? -1 : a > b ? 1 : 0);
  return rows.toSorted((a, b) => sign * compare(value(a), value(b)));
}

/**
 * A command to copy: the page itself changes nothing.
 * @param {{ about: string, command: string }} props
 */
export const Command = ({ about, command }) => html`
  <details class="command"><summary>${about}</summary><pre>${command}</pre></details>`;

/**
 * An argument of a shell command.
 * @param {string} text
 */
export const quoted = (text) => (/^[\w.,:=@/-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);
