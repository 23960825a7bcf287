// The conditions of partitions: as the state of a partition or a topic, and as filters.

import { number } from "./format.js";
import { Chips, State } from "./parts.js";
import { html, useAddress } from "./request.js";

/** The conditions that are shown as a state, the worst first. */
const CONDITIONS = /** @type {Record<string, [import("./parts.js").Level, string]>} */ ({
  offline: ["bad", "offline"],
  under_min_isr: ["bad", "under min ISR"],
  under_replicated: ["attention", "under-replicated"],
  reassigning: ["attention", "reassigning"],
});

/** The conditions that are noted beside another state. */
const NOTES = /** @type {Record<string, string>} */ ({
  reassigning: "reassigning",
  not_preferred: "not led by its preferred replica",
  unclean_election: "unclean leader election: records may be lost",
});

const FILTERS = /** @type {const} */ ([
  ["", "All"],
  ["offline", "Offline"],
  ["under_min_isr", "Under min ISR"],
  ["under_replicated", "Under-replicated"],
  ["reassigning", "Reassigning"],
  ["not_preferred", "Not led by preferred replica"],
  ["unclean_election", "Elected uncleanly"],
  ["at_min_isr", "At min ISR"],
  ["no_spare_replica", "No spare replica"],
  ["unknown_min_isr", "Min ISR unknown"],
  ["one_rack", "All replicas in one rack"],
]);

/** What the filters that depend on min.insync.replicas select. */
const MEANINGS = /** @type {Record<string, string>} */ ({
  under_min_isr: "Fewer replicas are in sync than min.insync.replicas: writes with acks=all are refused.",
  at_min_isr: "Exactly min.insync.replicas are in sync at this moment: one more failure stops writes with acks=all.",
  no_spare_replica:
    "No more replicas than min.insync.replicas, whichever brokers are up: the failure of any replica stops writes with acks=all.",
  unknown_min_isr: "The leader has not reported its min.insync.replicas, and the topic sets none.",
});

/**
 * The filter by condition.
 * @param {{ counted?: any, isShort?: boolean, hasUnknownMinimum?: boolean }} props  counted: a response of
 *   `/v1/partitions`; isShort: without the conditions that no partition is in; hasUnknownMinimum: for a list without counts
 */
export function ConditionChips({ counted, isShort = false, hasUnknownMinimum = false }) {
  const chosen = useAddress().query.get("state") ?? "";
  const meaning = MEANINGS[chosen];
  const names = counted?.counts ? FILTERS.slice(1).map(([name]) => name) : [];
  const counts = Object.fromEntries(names.map((name) => [name, counted.counts[name] ?? 0]));
  const lacksReplicas = counts.under_replicated > 0 || counts.reassigning > 0;
  // These filters also find partitions whose minimum is unknown, so they have no count.
  const open =
    counts.unknown_min_isr > 0 ? ["at_min_isr", "no_spare_replica", ...(lacksReplicas ? ["under_min_isr"] : [])] : [];
  const choices = FILTERS.filter(([name]) => !isShort || name === "" || name === chosen || counts[name] > 0);
  for (const name of open) delete counts[name];
  return html`
    ${choices.length > 1 && html`<${Chips} name="state" label="State" choices=${choices} counts=${counts} />`}
    ${
      meaning &&
      html`<p class="note">${meaning}${(open.includes(chosen) || (hasUnknownMinimum && chosen !== "unknown_min_isr")) && " The list also has partitions whose min.insync.replicas is unknown."}</p>`
    }`;
}

/** @param {string} text */
const note = (text) => html` <span class="note">· ${text}</span>`;

/**
 * The note that a partition with replicas out of sync may refuse writes.
 * @param {string | undefined} worst
 * @param {boolean} isUnknown
 */
const unknownMinimum = (worst, isUnknown) =>
  isUnknown && (worst === "under_replicated" || worst === "reassigning") && note("min ISR unknown");

/**
 * The state of a partition.
 * @param {{ states: string[] }} props
 */
export function PartitionState({ states }) {
  const worst = states.find((name) => name in CONDITIONS);
  const [is, text] = CONDITIONS[worst ?? ""] ?? ["good", "healthy"];
  const others = states.filter((name) => name !== worst && (worst !== "offline" || name === "reassigning"));
  return html`<${State} is=${is}>${text}<//>${others.flatMap((name) => NOTES[name] ?? []).map(note)}${unknownMinimum(worst, states.includes("unknown_min_isr"))}`;
}

/**
 * The state of a topic: how many of its partitions are in the worst condition, and how many are being reassigned.
 * @param {{ states: Record<string, number>, count: number }} props
 */
export function TopicState({ states, count }) {
  const worst = Object.keys(CONDITIONS).find((name) => states[name]);
  if (worst === undefined) return html`<${State} is="good">${count === 0 ? "no partitions" : "healthy"}<//>`;
  const counted = (/** @type {string} */ name) =>
    `${count > 1 ? `${number(states[name] ?? 0)} ` : ""}${CONDITIONS[name]?.[1]}`;
  const isAlsoReassigning = worst !== "reassigning" && "reassigning" in states;
  return html`<${State} is=${CONDITIONS[worst]?.[0]}>${counted(worst)}<//>${isAlsoReassigning && note(counted("reassigning"))}${unknownMinimum(worst, "unknown_min_isr" in states)}`;
}
