// Whether the screen is current. Each read of the screen reports its state here, and the page shows one notice for all.

import { when } from "./format.js";
import { observable } from "./observable.js";

/**
 * @typedef {object} ReadStatus
 * @property {number | null} readAt  when the data on the screen was read; null: there is none
 * @property {string | null} failure  why the last request has failed, if another one may succeed
 * @property {boolean} isOverdue  the request for newer data takes too long
 * @property {boolean} isUnconfirmed  no leader has confirmed the data
 */

/** @type {Map<object, ReadStatus>} */
const statuses = new Map();

/** The worst of all reads, and the time of the oldest. */
export const freshness = observable(combineStatuses());

/** @returns {ReadStatus} */
function combineStatuses() {
  const all = [...statuses.values()];
  const failure = all.find((it) => it.failure !== null)?.failure ?? null;
  const times = all.flatMap((it) => it.readAt ?? []);
  return {
    readAt: times.length === 0 ? null : Math.min(...times),
    failure,
    isOverdue: all.some((it) => it.isOverdue),
    isUnconfirmed: all.some((it) => it.isUnconfirmed),
  };
}

/**
 * @param {object} reader  its identity
 * @param {ReadStatus | null} status  null: the screen no longer has this read
 */
export function reportStatus(reader, status) {
  if (status === null) statuses.delete(reader);
  else statuses.set(reader, status);
  freshness.update(combineStatuses());
}

/**
 * Why the screen is not current; null: it is.
 * @param {ReadStatus} status  of all reads
 * @param {import("./live.js").Live} live
 * @returns {{ text: string, label: string, isOutdated: boolean } | null}  label: for the header; isOutdated: the node has
 *   newer data, or may have
 */
export function findNotice({ readAt, failure, isOverdue, isUnconfirmed }, { state, since }) {
  const age = readAt === null ? "" : ` Its oldest part was read at ${when(readAt)}.`;
  if (state === "lost") {
    const text = `Connection lost at ${when(since)}: this page is out of date.${age} It reconnects automatically.`;
    return { text, label: `connection lost at ${when(since)}`, isOutdated: true };
  }
  const unconfirmed = isUnconfirmed
    ? " No active controller confirms this page. It shows the last state that this node knows, which may lack changes."
    : "";
  if (failure !== null || isOverdue) {
    const cause = failure ?? "This node has not answered yet.";
    const text = `${cause} This page may be out of date or incomplete.${age} It tries again automatically.${unconfirmed}`;
    return { text, label: "not up to date", isOutdated: true };
  }
  return isUnconfirmed ? { text: unconfirmed.trim(), label: "not confirmed", isOutdated: false } : null;
}
