// Long lists: their pages, and their export.
//
// A page begins at a cursor, which stands in the address, and never at a row number. So no row is skipped or repeated when
// other rows come and go. The node makes the cursors of its lists, and `PagedTable` those of a list that the page has as a whole.

import { asOf, cursorKey, pageTrail, turnPage } from "./address.js";
import { fetchBody, UNCONFIRMED_OPTION } from "./fetch_route.js";
import { many, number } from "./format.js";
import { Table } from "./parts.js";
import { html, useAddress, useLive } from "./request.js";
import { useLayoutEffect, useRef, useState } from "./vendor/hooks.js";

/** So many rows of a long list are on a page. */
export const PAGE_ROWS = 100;
/** The same for a list above other sections. */
export const SECTION_ROWS = 25;
/** The browser has so long to begin saving a file. */
const SAVE_WITHIN_MS = 60_000;

/**
 * The cursor of the page that the address names; empty: the first page.
 * @param {string} [list]  tells several lists of a screen apart
 */
export const useCursor = (list = "") => useAddress().query.get(cursorKey(list)) ?? "";

/**
 * The route of that page, for a list of the node.
 * @param {string} route  with a question mark
 * @param {number} size
 * @param {string} [list]
 */
export function usePageRoute(route, size, list) {
  const from = useCursor(list);
  return `${route}&${new URLSearchParams({ limit: String(size), ...(from && { from }) })}`;
}

/**
 * @typedef {object} Page
 * @property {number} count  the rows on it
 * @property {string | null} next  the cursor of the next page
 * @property {SortValue[]} [keys]  of the rows, for a list from which rows can be deleted
 * @property {number} [total]  the rows on all pages
 * @property {number} [more]  the rows on later pages, where the total is unknown
 */

/**
 * `100 of 230 topics`.
 * @param {Page} page
 * @param {string} what
 */
export function countText({ count, total, more }, what) {
  if (total !== undefined && total !== count) return `${number(count)} of ${many(total, what)}`;
  return `${many(count, what)}${more ? `, and ${number(more)} on later pages` : ""}`;
}

/**
 * One page of a list, with the way to the others above and below it.
 * @param {{ page: Page, what: string | null, none?: any, list?: string, csv?: string, note?: any, children?: any }} props
 *   what: a row; none: stands in place of an empty list; list: as for `useCursor`; csv: the route of the whole list
 */
export function Pages({ page, what, none, list = "", csv, note, children }) {
  const cursor = useCursor(list);
  const top = useRef(/** @type {HTMLElement | null} */ (null));
  // While a page is loading, `page` is still another one.
  const isLoading = () => Boolean(top.current?.closest(".old"));
  const next = useUnreadCursor(page, isLoading);
  const isPaged = cursor !== "" || next !== null;
  if (!isPaged && page.count === 0) return none;
  const trail = pageTrail(list);
  const place = trail[0] === "" ? `Page ${number(trail.length)}` : "A later page";
  const text = [isPaged && place, what !== null && countText(page, what)].filter(Boolean).join(": ");
  /** @type {[string, string[] | null][]} */
  const turns = [
    ["First", cursor === "" ? null : [""]],
    ["Previous", trail.length < 2 ? null : trail.slice(0, -1)],
    ["Next", next === null ? null : [...trail, next]],
  ];
  // `disabled` would take the focus from the button that has led to the last page.
  const buttons = () =>
    isPaged &&
    html`<span class="turns">${turns.map(([label, newTrail], nth) => {
      const turn = () => {
        if (newTrail === null || (label === "Next" && isLoading())) return;
        turnPage(list, newTrail);
        top.current?.querySelectorAll("button")[nth]?.focus();
      };
      return html`<button type="button" key=${label} aria-disabled=${newTrail === null} onClick=${turn}>${label}</button>`;
    })}</span>`;
  const empty = next === null ? "This page has no rows." : "Nothing matches in this part. The next page searches on.";
  // The buttons come before the text, whose length changes with the page.
  return html`
    <p class="pages" ref=${top}>${buttons()}<span>${text}</span>${csv !== undefined && html`<${Csv} key=${csv} route=${csv} />`}</p>
    ${page.count === 0 ? html`<p class="none">${empty}</p>` : children}
    ${(isPaged || note) && html`<p class="pages">${buttons()}${isPaged && html`<span>${text}</span>`}${note}</p>`}`;
}

/**
 * The cursor of the first row that the user has not had on this page. When rows are deleted, later ones move up to the end of
 * the page unnoticed, so the next page still begins with them.
 * @param {Page} page
 * @param {() => boolean} isLoading
 */
function useUnreadCursor({ keys = [], next }, isLoading) {
  const first = useRef(/** @type {{ href: string, keys: Set<SortValue>, next: string } | null} */ (null));
  const known = first.current?.href === location.href ? first.current : null;
  const isKnown = (/** @type {SortValue} */ key) => known?.keys.has(key);
  const haveRowsMovedUp = keys.some(isKnown) && !isKnown(keys.at(-1) ?? "");
  useLayoutEffect(() => {
    if (haveRowsMovedUp) return;
    first.current = next === null || isLoading() ? null : { href: location.href, keys: new Set(keys), next };
  }, [keys]);
  return haveRowsMovedUp && known !== null ? known.next : next;
}

/**
 * All pages of a list as a file, for the moment that the page shows. A link would lack the credentials.
 * @param {{ route: string }} props
 */
function Csv({ route }) {
  const { lacksLeader } = useLive();
  const [{ isLoading, failure }, setState] = useState({ isLoading: false, failure: "" });
  const [path = "", query = ""] = asOf(route, useAddress().at).split("?");
  const options = [query, "format=csv", lacksLeader && UNCONFIRMED_OPTION].filter(Boolean).join("&");
  const name = `${path.split("/")[2]}${lacksLeader ? "-unconfirmed" : ""}.csv`;
  const download = async () => {
    if (isLoading) return;
    setState({ isLoading: true, failure: "" });
    try {
      const href = URL.createObjectURL(await fetchBody(`${path}?${options}`, "text/csv", (it) => it.blob()));
      Object.assign(document.createElement("a"), { href, download: name }).click();
      setTimeout(() => URL.revokeObjectURL(href), SAVE_WITHIN_MS);
      setState({ isLoading: false, failure: "" });
    } catch (error) {
      setState({ isLoading: false, failure: `No file was saved. ${/** @type {Error} */ (error).message}` });
    }
  };
  return html`
    <button type="button" class="csv more" aria-disabled=${isLoading} onClick=${download}>Download as CSV${lacksLeader && " (not confirmed)"}</button>
    ${failure && html`<span class="band bad" role="alert">${failure}</span>`}`;
}

/** @typedef {number | string} SortValue */

/**
 * @param {SortValue} a
 * @param {SortValue} b
 */
const compare = (a, b) => (a < b ? -1 : a > b ? 1 : 0);

/**
 * @param {string} cursor
 * @returns {SortValue[] | null}  the value and the key of a row
 */
function parseCursor(cursor) {
  try {
    const position = JSON.parse(cursor);
    return Array.isArray(position) ? position : null;
  } catch {
    return null;
  }
}

/**
 * A list that the page has as a whole, in the order that the address names, and in pages.
 * @param {{ label: string, columns: import("./parts.js").Column[], rows: any[], keyOf: (row: any) => SortValue,
 *   order?: (row: any) => SortValue, what: string, none?: any, csv?: string, size?: number, list?: string, note?: any }} props
 *   order: applies unless a column is chosen. Without either, the rows stay as they are, and must leave from the top.
 */
export function PagedTable({ label, columns, rows, keyOf, order, size = PAGE_ROWS, ...pages }) {
  const { query } = useAddress();
  const start = parseCursor(useCursor(pages.list));
  const chosen = columns.find((column) => column.sort === query.get("sort"))?.value;
  const value = chosen ?? order;
  const sign = chosen !== undefined && query.get("order") === "desc" ? -1 : 1;
  const byPosition = (/** @type {SortValue[]} */ [a = 0, keyA = 0], /** @type {SortValue[]} */ [b = 0, keyB = 0]) =>
    sign * compare(a, b) || compare(keyA, keyB);
  const all = rows.map((row) => ({ row, position: [value?.(row) ?? 0, keyOf(row)] }));
  let first = 0;
  if (value !== undefined) {
    all.sort((a, b) => byPosition(a.position, b.position));
    first = start === null ? 0 : all.findLastIndex((it) => byPosition(it.position, start) < 0) + 1;
  } else if (start !== null) {
    first = Math.max(
      0,
      all.findIndex((it) => byPosition(it.position, start) === 0),
    );
  }
  const shown = all.slice(first, first + size).map((it) => it.row);
  const next = all[first + size]?.position;
  const page = {
    count: shown.length,
    keys: shown.map(keyOf),
    next: next === undefined ? null : JSON.stringify(next),
    total: rows.length,
  };
  return html`
    <${Pages} page=${page} ...${pages}><${Table} label=${label} columns=${columns} rows=${shown} keyOf=${keyOf} /><//>`;
}
