// The controller's moves: which brokers and partitions move, how far they are, and why anything waits.

import { link } from "./address.js";
import { many, number, roughly, when } from "./format.js";
import { PagedTable, SECTION_ROWS } from "./paging.js";
import { PartitionTable } from "./partitions.js";
import { Answer, BrokerLink, Command, State, Table, TopicLink, unbroken } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";
import { size } from "./sizes.js";

/** The level of each state. */
const LEVELS = /** @type {Record<string, import("./parts.js").Level>} */ ({
  moving: "good",
  empty: "good",
  planned: "muted",
  waiting: "attention",
  paused: "attention",
  blocked: "bad",
});

/**
 * @param {string} now
 * @param {string} after
 */
const change = (now, after) => (now === after ? now : `${now} → ${after}`);

/** @param {{ from: number[], to: number[] }} move */
const isCopy = ({ from, to }) => to.some((broker) => !from.includes(broker));

/** @param {{ state: string, reason?: string | null }} props */
const MoveState = ({ state, reason }) =>
  html`<${State} is=${LEVELS[state] ?? "muted"}>${state}<//>${reason && html` <span class="note">· ${reason}</span>`}`;

/** @type {import("./parts.js").Column[]} */
export const BROKERS = [
  { label: "Broker", isNumber: true, cell: (it) => html`<${BrokerLink} id=${it.id} />` },
  { label: "Rack", isWide: true, cell: (it) => unbroken(it.rack ?? "–") },
  { label: "Replicas", isNumber: true, cell: (it) => change(number(it.replicas), number(it.replicas_after)) },
  { label: "Leaders", isNumber: true, cell: (it) => change(number(it.leaders), number(it.leaders_after)) },
  { label: "Size", isNumber: true, cell: (it) => change(size(it.bytes), size(it.bytes_after)) },
  {
    label: "Decommission",
    cell: (it) => {
      const reason = it.decommission === "empty" ? "Stop it; then it is unregistered." : it.reason;
      return it.decommission === null ? "–" : html`<${MoveState} state=${it.decommission} reason=${reason} />`;
    },
  },
];

/** @type {import("./parts.js").Column[]} */
const PARTITIONS = [
  { label: "Topic", isTopic: true, cell: (it) => html`<${TopicLink} name=${it.topic} />` },
  { label: "Partition", isNumber: true, cell: (it) => it.partition },
  { label: "Replicas", cell: (it) => change(it.from.join(", "), it.to.join(", ")) },
  { label: "To copy", isNumber: true, isWide: true, cell: (it) => (isCopy(it) ? size(it.bytes) : "–") },
  { label: "Left", isNumber: true, cell: (it) => (isCopy(it) ? size(it.bytes_left) : "–") },
  { label: "State", cell: (it) => html`<${MoveState} state=${it.state} reason=${it.reason} />` },
];

export function Moves() {
  const { at } = useAddress();
  const read = useRead(at === null ? "/v1/moves" : null);
  if (at !== null) {
    return html`<h1>Moves</h1><p class="none">Progress is known only for the present. Changes shows past moves.</p>`;
  }
  return html`
    <h1>Moves</h1>
    <${Answer} read=${read}>${(/** @type {any} */ it) =>
      it.state === "idle" ? html`<${Idle} report=${it} />` : html`<${Progress} report=${it} />`}<//>
    <h2>Reassignments in progress, of any tool</h2>
    <${PartitionTable} query=${{ state: "reassigning" }} none="No partition is being reassigned." />`;
}

/** @param {{ last: any }} props */
function LastOperation({ last }) {
  if (!last) return null;
  const parts = [
    `${many(last.partitions_moved, "partition")} moved`,
    last.leader_changes > 0 && many(last.leader_changes, "leader change"),
    last.bytes_copied > 0 && `${size(last.bytes_copied)} copied`,
  ];
  const figures = `${parts.filter(Boolean).join(", ")}${last.is_partial ? " since the active controller changed" : ""}`;
  const result = last.is_cancelled ? "cancelled" : "completed";
  return html`
    <p class="sentence">Last operation: the ${last.operation} was ${result}, ${when(last.ended_ms)}; ${figures}.</p>
    ${last.notes.map((/** @type {string} */ text) => html`<p class="note" key=${text}>${text}.</p>`)}`;
}

/** @param {{ report: any }} props */
const Idle = ({ report: { notes, last } }) => html`
  <p class="none">No decommission or rebalance is in progress.</p>
  ${notes.map((/** @type {string} */ text) => html`<p class="note" key=${text}>${text}.</p>`)}
  <${LastOperation} last=${last} />
  <p class="actions"><a href=${link("moves", "plan", { decommission: "" })}>Show the plan for removing a broker</a>
    <a href=${link("moves", "plan")}>Show the plan for an even distribution</a></p>`;

/** @param {any} report */
function summary(report) {
  if (report.partitions_left === 0) return "No partition is planned to move.";
  const copies = report.partitions_left > report.leader_changes_left + report.removals_left;
  const parts = [
    `${many(report.partitions_left, "planned move")} left, ${number(report.partitions_moving)} moving`,
    copies && report.bytes_left !== null && `${size(report.bytes_done)} done, ${size(report.bytes_left)} left`,
    report.bytes_per_second !== null && `${size(report.bytes_per_second)}/s`,
    report.seconds_left > 0 && `about ${roughly(report.seconds_left * 1000)}`,
    copies && `throttle ${size(report.throttle)}/s for each broker`,
  ];
  return `${parts.filter(Boolean).join("; ")}.`;
}

/** @param {{ report: any }} props */
function Progress({ report }) {
  const operations = report.operations.join("; ");
  const band = report.state === "blocked" ? "band bad" : "band";
  const [about, option] = report.state === "paused" ? ["Resume", "--resume"] : ["Pause", "--pause"];
  return html`
    <p class="sentence"><${MoveState} state=${report.state} /> · ${operations && `${operations[0].toUpperCase()}${operations.slice(1)}: `}${summary(report)}</p>
    ${report.state === "empty" && html`<${LastOperation} last=${report.last} />`}
    ${report.reasons.map((/** @type {string} */ text) => html`<p class=${band} key=${text}>${text}.</p>`)}
    ${report.notes.map((/** @type {string} */ text) => html`<p class="note" key=${text}>${text}.</p>`)}
    <${Command} about=${`${about} the moves`} command=${`yakt moves HOST:PORT ${option}`} />
    <${Command} about="Change the throttle" command="yakt moves HOST:PORT --throttle 80MB" />
    <h2>Brokers, now and afterwards</h2>
    <${Table} label="Brokers" columns=${BROKERS} rows=${report.brokers} keyOf=${(/** @type {any} */ it) => it.id} />
    <${PlannedMoves} report=${report} isRunning=${true} />`;
}

/** @param {{ report: any, isRunning: boolean }} props */
export function PlannedMoves({ report: { moves, partitions_left: count }, isRunning }) {
  if (moves.length === 0) return null;
  const note =
    count > moves.length &&
    html`<span class="note">The controller lists the first ${number(moves.length)} of ${many(count, "move")}.</span>`;
  return html`
    <h2>Planned moves</h2>
    <${PagedTable} label="Planned moves" columns=${PARTITIONS.filter((it) => isRunning || it.label !== "Left")} rows=${moves}
      keyOf=${(/** @type {any} */ it) => `${it.topic} ${it.partition} ${it.from}`} what="listed move" list="moves" size=${SECTION_ROWS} note=${note} />`;
}
