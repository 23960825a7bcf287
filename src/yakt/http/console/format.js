// How numbers, times, sizes and settings are written.

import { areAuthorsHidden } from "./hidden.js";

// Without `Intl`: its first use takes a browser longer than the rest of the first screen.
const MONTHS = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

const LONG_MAX = "9223372036854775807";

const DURATIONS = /** @type {const} */ ([
  ["day", 86_400_000],
  ["hour", 3_600_000],
  ["minute", 60_000],
  ["second", 1000],
]);
const SIZES = /** @type {const} */ ([
  ["TiB", 2 ** 40],
  ["GiB", 2 ** 30],
  ["MiB", 2 ** 20],
  ["KiB", 2 ** 10],
]);

/** @param {number} count */
export const number = (count) => String(count).replace(/\d+/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, ","));

/**
 * `1 topic`, `1,204 topics`.
 * @param {number} count
 * @param {string} what
 */
export const many = (count, what) => `${number(count)} ${count === 1 ? what : `${what.replace(/ty$/, "tie")}s`}`;

/**
 * The subject of a sentence in the singular: `Broker 1`, `Each of the brokers 1, 2`.
 * @param {{ broker: number }[]} rows
 */
export const eachBroker = (rows) =>
  `${rows.length === 1 ? "Broker" : "Each of the brokers"} ${rows.map((it) => it.broker).join(", ")}`;

/**
 * `kafka-1:9092`, `[::1]:9092`.
 * @param {{ host: string, port: number }} endpoint
 */
export const hostAndPort = ({ host, port }) => `${host.includes(":") ? `[${host}]` : host}:${port}`;

/** @param {number} count */
const twoDigits = (count) => String(count).padStart(2, "0");

/**
 * `14:05`.
 * @param {Date} at
 */
export const hourAndMinute = (at) => `${twoDigits(at.getHours())}:${twoDigits(at.getMinutes())}`;

/** @param {Date} at */
const clock = (at) => `${hourAndMinute(at)}:${twoDigits(at.getSeconds())}`;

/**
 * `21 Dec`.
 * @param {Date} at
 */
export const day = (at) => `${at.getDate()} ${MONTHS[at.getMonth()]}`;

/**
 * The time of day, and the day unless it is today.
 * @param {number} ms
 */
export function when(ms) {
  const [at, now] = [new Date(ms), new Date()];
  if (at.getFullYear() !== now.getFullYear()) return `${day(at)} ${at.getFullYear()} ${clock(at)}`;
  return day(at) === day(now) ? clock(at) : `${day(at)} ${clock(at)}`;
}

/**
 * Day, time and time zone.
 * @param {number} ms
 */
export function exactly(ms) {
  const at = new Date(ms);
  return `${day(at)} ${at.getFullYear()} ${clock(at)} ${zone(ms)}`;
}

/**
 * The browser's time zone at this moment: `UTC+5:30`.
 * @param {number} ms
 */
export function zone(ms) {
  const east = -new Date(ms).getTimezoneOffset();
  const [hours, minutes] = [Math.floor(Math.abs(east) / 60), Math.abs(east) % 60];
  return east === 0 ? "UTC" : `UTC${east > 0 ? "+" : "-"}${hours}${minutes === 0 ? "" : `:${twoDigits(minutes)}`}`;
}

/**
 * `7 days`, `1 day 12 hours`; other numbers stay in milliseconds.
 * @param {number} ms
 */
export function duration(ms) {
  const parts = [];
  let rest = ms;
  for (const [unit, size] of DURATIONS) {
    const count = Math.floor(rest / size);
    rest -= count * size;
    if (count > 0) parts.push(many(count, unit));
  }
  return rest === 0 && parts.length > 0 && parts.length < 3 ? parts.join(" ") : `${number(ms)} ms`;
}

/**
 * About how long: `3 hours`.
 * @param {number} ms
 */
export function roughly(ms) {
  const [unit, size] = DURATIONS.find(([, size]) => ms >= size) ?? ["second", 1000];
  return many(Math.max(0, Math.floor(ms / size)), unit);
}

/** @param {number} bytes */
function size(bytes) {
  const [unit, size] = SIZES.find(([, size]) => bytes >= size) ?? ["B", 1];
  const count = bytes / size;
  return Number.isInteger(count * 100) ? `${number(count)} ${unit}` : `${number(bytes)} B`;
}

/**
 * The value of a setting or a quota as people say it: `604800000` of `retention.ms` is `7 days`. The node's search
 * reads these forms, in `history/change_filter.rs`.
 * @param {string} name
 * @param {string | number | null | undefined} value
 */
export function setting(name, value) {
  if (value === null) return "secret";
  if (value === undefined) return "none";
  const text = String(value);
  const count = Number(text);
  if (text === "" || Number.isNaN(count)) return text || "empty";
  if (text === LONG_MAX || (count === -1 && name.includes("retention"))) return "no limit";
  if (count < 0) return text;
  if (/[._]ms$/.test(name)) return duration(count);
  if (/byte_rate$/.test(name)) return `${size(count)}/s`;
  if (/bytes(\.per\.second)?$/.test(name)) return size(count);
  return number(count);
}

/** APIs that only brokers and controllers use. Their client id is the id of the node. */
const NODE_APIS = /^(AlterPartition|BrokerHeartbeat|BrokerRegistration|AssignReplicasToDirs|AllocateProducerIds)$/;

/**
 * Who made a change. The node's filter `author` uses the same names.
 * @param {import("./changes_list.js").Entry} entry
 */
export function who(entry) {
  if (entry.because !== null) return "controller";
  if (NODE_APIS.test(entry.api ?? "")) return `broker ${entry.client_id ?? ""}`;
  if (entry.api === "ControllerRegistration") return `controller ${entry.client_id ?? ""}`;
  return entry.principal ?? (areAuthorsHidden() ? "a hidden author" : "unknown");
}

/**
 * By what tool, and from where.
 * @param {import("./changes_list.js").Entry} entry
 */
export function tool(entry) {
  if (entry.because !== null || who(entry) !== entry.principal) return entry.host ?? "";
  return [entry.client_id ?? entry.api, entry.host].filter(Boolean).join(" · ");
}

/**
 * A time as the fields for date and time show it: `2026-12-21 10:00:00`.
 * @param {number} ms
 */
export function fieldTime(ms) {
  const at = new Date(ms);
  return new Date(ms - at.getTimezoneOffset() * 60_000).toISOString().slice(0, 19).replace("T", " ");
}
