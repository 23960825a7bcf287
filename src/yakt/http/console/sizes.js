// The sizes of topics and disks. Brokers can take seconds to report them, so no screen waits for them.

import { eachBroker, when } from "./format.js";
import { HiddenValue, None, State, Table, unbroken } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";

/** A volume that is so full is marked. */
const FULL_MARKED_PERCENT = 85;
const UNITS = ["B", "kB", "MB", "GB", "TB", "PB"];

/**
 * `1.2 GB`, as `yakt moves` writes it.
 * @param {number | null} bytes
 */
export function size(bytes) {
  if (bytes === null) return "unknown";
  const power = Math.min(Math.floor((String(bytes).length - 1) / 3), UNITS.length - 1);
  return `${(bytes / 1000 ** power).toFixed(power > 0 ? 1 : 0)} ${UNITS[power]}`;
}

/** @typedef {import("./request.js").Read} Read */

/**
 * Reads a route with sizes. The past has none.
 * @param {string | null} route
 * @returns {Read}
 */
export function useSizes(route) {
  const isPast = useAddress().at !== null;
  const read = useRead(isPast ? null : route);
  const problem = { status: 400, text: "Brokers report only their present sizes." };
  return isPast ? { data: null, earlier: null, problem } : read;
}

/**
 * Stands in place of a size that is unknown, hidden, or still being measured.
 * @param {Read} read
 */
const unknown = (read) =>
  read.problem?.permission !== undefined
    ? html`<${HiddenValue} />`
    : html`<span class="assumed">${read.data === null && read.problem === null ? "…" : "unknown"}</span>`;

/**
 * A size of this response.
 * @param {Read} read
 * @param {number | null | undefined} bytes
 */
export const sizeOrUnknown = (read, bytes) => (typeof bytes === "number" ? unbroken(size(bytes)) : unknown(read));

/**
 * How full a volume is, unless one of these log directories has failed.
 * @param {Read} read
 * @param {any[]} dirs
 * @param {number | null | undefined} percent
 */
export function diskUsed(read, dirs, percent) {
  if (dirs.some((dir) => dir.is_offline)) return html`<${State} is="bad">offline<//>`;
  if (typeof percent !== "number") return unknown(read);
  return html`<span class=${percent >= FULL_MARKED_PERCENT ? "attention" : ""}>${percent}%</span>`;
}

/**
 * When the sizes were measured, and why some are unknown.
 * @param {{ read: Read, broker?: number }} props  read: of `/v1/topics` or `/v1/disks`; broker: only this one counts
 */
export function SizeSources({ read: { data, problem }, broker }) {
  if (data === null)
    return (
      problem !== null &&
      problem.permission === undefined &&
      html`<p class="note">Sizes are unknown. ${problem.text}</p>`
    );
  const time = (data.sizes ?? data).measured_at;
  /** @type {{ broker: number, reason: string | null }[]} */
  const brokers =
    data.sizes?.unknown_brokers ??
    (data.brokers ?? []).map((/** @type {any} */ it) => ({ broker: it.id, reason: it.unknown_reason }));
  const missing = brokers.filter((it) => it.reason !== null && (broker === undefined || it.broker === broker));
  return html`
    <p class="note">${typeof time === "number" && `Brokers were asked for sizes at ${when(time)}.`}${[
      ...Map.groupBy(missing, (it) => it.reason),
    ].map(([reason, all]) => ` ${eachBroker(all)} has unknown sizes: ${reason}.`)}</p>`;
}

/**
 * The log directories of a broker.
 * @param {{ id: number }} props
 */
export function Disks({ id }) {
  const read = useSizes("/v1/disks");
  const dirs = read.data?.brokers.find((/** @type {any} */ it) => it.id === id)?.log_dirs ?? [];
  /** @type {import("./parts.js").Column[]} */
  const columns = [
    { label: "Log directory", cell: (it) => it.path },
    { label: "Replicas", isNumber: true, cell: (it) => sizeOrUnknown(read, it.bytes) },
    { label: "Volume", isNumber: true, cell: (it) => sizeOrUnknown(read, it.total_bytes) },
    { label: "Free", isNumber: true, cell: (it) => sizeOrUnknown(read, it.usable_bytes) },
    { label: "Used", isNumber: true, cell: (it) => diskUsed(read, [it], it.used_percent) },
  ];
  return html`
    <h2>Disks</h2>
    ${read.data === null && read.problem === null && html`<p class="note">The broker is being asked.</p>`}
    ${read.problem?.permission !== undefined && html`<${None} />`}
    ${dirs.length > 0 && html`<${Table} label="Log directories" columns=${columns} rows=${dirs} keyOf=${(/** @type {any} */ it) => it.path} />`}
    <${SizeSources} read=${read} broker=${id} />`;
}
