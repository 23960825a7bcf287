// What the page shows: the screen with its filters, and the moment. All of it stands in the address, so that a link, a
// reload and the Back button show the same.

import { observable } from "./observable.js";
import { enterHistoryEntry, keepReadingPosition } from "./reading_position.js";

/**
 * @typedef {object} Address
 * @property {string} screen
 * @property {string} name  of a topic or a broker; empty: the whole list
 * @property {URLSearchParams} query  filters, order and page of the screen
 * @property {number | null} at  the moment, milliseconds since 1970; null: now, and it follows along
 * @property {number | null} mark  the moment that others are compared with
 */

export const address = observable(read());

/** The parameters with the cursors of lists begin with this. */
const CURSOR_PREFIX = "start";
/** The cursors of these screens name offsets, so they do not fit another moment. */
const HISTORY_SCREENS = ["changes", "difference"];

/** @param {string} text */
function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** @returns {Address} */
function read() {
  const [path = "", ...rest] = location.hash.replace(/^#\/?/, "").split("?");
  const [screen = "", name = ""] = path.split("/");
  const moments = new URLSearchParams(location.search);
  const time = (/** @type {string} */ key) => {
    const ms = Date.parse(moments.get(key) ?? "");
    return Number.isNaN(ms) ? null : ms;
  };
  return {
    screen: screen === "quorum" ? "controllers" : screen,
    name: decoded(name),
    query: new URLSearchParams(rest.join("?")),
    at: time("at"),
    mark: time("mark"),
  };
}

/** @param {number} ms */
export const iso = (ms) => new Date(ms).toISOString();

/**
 * The address of a screen, for a link. The moment stays.
 * @param {string} screen
 * @param {string} [name]
 * @param {Record<string, string | number>} [query]
 */
export function link(screen, name = "", query = {}) {
  const asked = new URLSearchParams(Object.entries(query).map(([key, value]) => [key, String(value)]));
  return `#/${screen}${name && `/${encodeURIComponent(name)}`}${asked.size > 0 ? `?${asked}` : ""}`;
}

/**
 * Shows another moment, or the same screen with other filters.
 * @param {{ at?: number | null, mark?: number | null, query?: URLSearchParams, hash?: string,
 *   trails?: Record<string, string[]> }} changes  trails: as `pageTrail` returns them, by list
 * @param {boolean} [isTyping]  it takes no step in the browser's history
 */
export function go(changes, isTyping = false) {
  const { at, mark, query, screen, name } = { ...address.now, ...changes };
  const moments = new URLSearchParams();
  if (at !== null) moments.set("at", iso(at));
  if (mark !== null) moments.set("mark", iso(mark));
  const isOtherMoment = at !== address.now.at || mark !== address.now.mark;
  const kept = isOtherMoment && HISTORY_SCREENS.includes(screen) ? withoutCursors(query) : query;
  const hash = changes.hash ?? link(screen, name, Object.fromEntries(kept));
  const url = `${location.pathname}${moments.size > 0 ? `?${moments}` : ""}${hash}`;
  if (isTyping) history.replaceState(history.state, "", url);
  else history.pushState({ trails: { ...history.state?.trails, ...changes.trails } }, "", url);
  showAddress();
}

/**
 * Changes filters of this screen. An empty value removes one; each list begins at its first page again.
 * @param {Record<string, string>} changes
 * @param {boolean} [isTyping]
 */
export function filter(changes, isTyping = false) {
  const query = withoutCursors(address.now.query);
  for (const [key, value] of Object.entries(changes)) {
    if (value === "") query.delete(key);
    else query.set(key, value);
  }
  go({ query }, isTyping);
}

/** @param {URLSearchParams} query */
export const withoutCursors = (query) =>
  new URLSearchParams([...query].filter(([key]) => !key.startsWith(CURSOR_PREFIX)));

/**
 * The parameter with the cursor of a list.
 * @param {string} list  tells several lists of a screen apart; empty: the main one
 */
export const cursorKey = (list) => `${CURSOR_PREFIX}${list && `-${list}`}`;

/**
 * The cursors of the pages that have led to the present one, and its own. They are in the entry of the browser's history, so
 * a link to a later page has only the last one.
 * @param {string} list
 * @returns {string[]}
 */
export function pageTrail(list) {
  const cursor = address.now.query.get(cursorKey(list)) ?? "";
  const trail = history.state?.trails?.[list];
  return trail?.at(-1) === cursor ? trail : [cursor];
}

/**
 * Shows the page at the end of this trail.
 * @param {string} list
 * @param {string[]} trail
 */
export function turnPage(list, trail) {
  const query = new URLSearchParams(address.now.query);
  const cursor = trail.at(-1);
  if (cursor) query.set(cursorKey(list), cursor);
  else query.delete(cursorKey(list));
  go({ query, trails: { [list]: trail } });
}

/** Follows links and the Back button. */
export function followAddress() {
  keepReadingPosition();
  addEventListener("popstate", showAddress);
  addEventListener("hashchange", showAddress);
}

function showAddress() {
  const next = read();
  enterHistoryEntry(next.screen !== address.now.screen || next.name !== address.now.name);
  address.update(next);
}

/**
 * A route as it answers for this moment.
 * @param {string} path
 * @param {number | null} at
 */
export function asOf(path, at) {
  const [route = "", query = ""] = path.split("?");
  if (at === null || ["/v1/diff", "/v1/health", "/v1/timeline"].includes(route)) return path;
  const asked = new URLSearchParams(query);
  if (asked.has("at")) return path;
  if (route !== "/v1/audit") {
    asked.set("at", iso(at));
  } else if (!asked.has("to")) {
    // What came at this very moment belongs to it.
    asked.set("to", iso(at + 1));
  }
  return `${route}?${asked}`;
}

/**
 * The URL of a route. It is relative to the page, which a proxy may serve under a path prefix.
 * @param {string} route  begins with a slash
 */
export const routeUrl = (route) => `.${route}`;
