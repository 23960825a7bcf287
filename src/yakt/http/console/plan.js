// What a decommission or a rebalance would move. The node only plans: the command below the plan starts it.

import { filter } from "./address.js";
import { many } from "./format.js";
import { BROKERS, PlannedMoves } from "./moves.js";
import { Answer, Heading, None, Table } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";
import { size } from "./sizes.js";

/** A plan costs the active controller a request to every broker, so it does not follow each commit. */
const PLAN_PAUSE_MS = 3000;

export function Plan() {
  const { query, at } = useAddress();
  // null: a rebalance; empty: no broker is chosen yet.
  const id = query.get("decommission");
  const list = useRead(id === null ? null : "/v1/brokers");
  const route = `/v1/moves/plan${id === null ? "" : `?decommission=${encodeURIComponent(id)}`}`;
  const read = useRead(at === null && id !== "" ? route : null, { pauseMs: PLAN_PAUSE_MS });
  const choose = (/** @type {any} */ { target }) => target.value !== "" && filter({ decommission: target.value });
  const command = `yakt ${id === null ? "rebalance" : `decommission ${Number(id)}`} HOST:PORT`;
  return html`
    <${Heading} screen="Moves" title=${id === null ? "Plan for a rebalance" : "Plan for removing a broker"} />
    ${
      id !== null &&
      html`<${Answer} read=${list}>${(/** @type {any} */ { brokers }) =>
        brokers.length === 0
          ? html`<${None}>There are no brokers.<//>`
          : html`<div class="filters"><label>Broker <select value=${id} onChange=${choose}>
        <option value="">Choose …</option>
        ${brokers.map((/** @type {any} */ it) => html`<option key=${it.id} value=${it.id}>${it.id}${it.rack && ` (${it.rack})`}</option>`)}
      </select></label></div>`}<//>`
    }
    ${at !== null && html`<p class="none">A plan is made only for the present.</p>`}
    ${at === null && id !== "" && html`<${Answer} read=${read}>${(/** @type {any} */ it) => html`<${Report} report=${it} command=${command} />`}<//>`}`;
}

/** @param {{ report: any, command: string }} props */
function Report({ report, command }) {
  const bytes = report.bytes_left === null ? ", of unknown size" : `, ${size(report.bytes_left)} to copy`;
  return html`
    <p class="sentence">${report.partitions_left === 0 ? "No partition would move" : `${many(report.partitions_left, "partition")} to move${bytes}`}. This is a plan: nothing was changed.</p>
    ${report.reasons.map((/** @type {string} */ text) => html`<p class="band attention" key=${text}>${text}.</p>`)}
    ${report.notes.map((/** @type {string} */ text) => html`<p class="note" key=${text}>${text}.</p>`)}
    ${
      report.brokers.length > 0 &&
      html`<h2>Brokers, now and afterwards</h2>
      <${Table} label="Brokers" columns=${BROKERS.filter((it) => it.label !== "Decommission")} rows=${report.brokers} keyOf=${(/** @type {any} */ it) => it.id} />`
    }
    <${PlannedMoves} report=${report} isRunning=${false} />
    ${report.has_unknown_disks && html`<p class="band attention">The free space of the destinations is unknown. Check it before you start, because a full disk stops its broker.</p>`}
    ${
      report.partitions_left > 0 &&
      html`<h2>How to start it</h2>
      ${report.needs_force && html`<p>Some replicas cannot move, so the controller begins only with <code>--force</code>. The broker stays until they have moved, too.</p>`}
      <pre>${command}${report.has_unknown_disks && " --allow-unknown-disks"}${report.needs_force && " --force"} --yes</pre>`
    }`;
}
