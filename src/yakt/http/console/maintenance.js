// Whether a broker can be stopped, and which brokers are demoted.

import { many, number } from "./format.js";
import { Answer, BrokerLink, Command, State, Table, TopicLink } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";

/** So many affected partitions are listed. `yakt can-stop --all` lists more. */
const AFFECTED_MAX = 5;

/** @param {number[]} ids */
const idList = (ids) => (ids.length === 0 ? "–" : ids.join(", "));

/** @type {import("./parts.js").Column[]} */
const AFFECTED = [
  { label: "Topic", isTopic: true, cell: (it) => html`<${TopicLink} name=${it.topic} />` },
  { label: "Partition", isNumber: true, cell: (it) => it.partition },
  { label: "Replicas", isWide: true, cell: (it) => idList(it.replicas) },
  { label: "In sync", cell: (it) => `${idList(it.isr)} → ${idList(it.isr_after)}` },
  { label: "Minimum", isNumber: true, isWide: true, cell: (it) => (it.is_min_isr_unknown ? "unknown" : it.min_isr) },
  {
    label: "Would be",
    cell: (it) => html`<${State} is="bad">${it.effect === "offline" ? "offline" : "below the minimum"}<//>`,
  },
];

/**
 * The section of a broker's page. `brokers` is the list of /v1/brokers.
 * @param {{ broker: any, brokers: any[] }} props
 */
export function Maintenance({ broker, brokers }) {
  const { at } = useAddress();
  const isChecked = at === null && !broker.fenced;
  const check = useRead(isChecked ? `/v1/brokers/${broker.id}/can-stop` : null);
  const others = brokers.filter((it) => it.demoted && it.id !== broker.id);
  const command = `yakt demote ${broker.id} HOST:PORT`;
  return html`
    <h2>Maintenance</h2>
    ${isChecked && html`<${Answer} read=${check}>${(/** @type {any} */ it) => html`<${StopResult} report=${it} />`}<//>`}
    ${at !== null && html`<p class="none">Whether a broker can be stopped is known only for the present.</p>`}
    ${broker.demoted && html`<p>This broker is demoted: it leads only where no other replica is in sync.</p>`}
    ${others.length > 0 && html`<p>Demoted: ${others.map((it, place) => html`${place > 0 && ", "}broker <${BrokerLink} id=${it.id} />`)}.</p>`}
    ${
      broker.demoted
        ? html`<${Command} about="How to end the demotion" command=${`${command} --cancel`} />`
        : check.data?.can_stop !== false &&
          html`<${Command} about="How to move its leaders before a stop" command=${`${command} --if-can-stop --wait 10m`} />`
    }`;
}

/** @param {{ title: string, sentences: string[] }} props */
const Findings = ({ title, sentences }) =>
  sentences.length > 0 && html`<p><b>${title}:</b>${sentences.map((text) => ` ${text}.`)}</p>`;

/** @param {{ report: any }} props */
function StopResult({ report }) {
  const rows = report.partitions.slice(0, AFFECTED_MAX);
  const count = report.blocking_count;
  const [is, text] = report.can_stop ? ["good", "Can be stopped"] : ["bad", "Cannot be stopped now"];
  return html`
    <p><${State} is=${is}>${text}<//>${report.can_stop && html` <span class="note">No partition would be offline or below min.insync.replicas.</span>`}</p>
    ${count > 0 && html`<p>A stop would affect ${many(count, "partition")}.</p>`}
    <${Findings} title="What prevents the stop" sentences=${report.reasons} />
    <${Findings} title="Warnings" sentences=${report.warnings} />
    ${
      rows.length > 0 &&
      html`<${Table} label="Partitions that a stop would affect" columns=${AFFECTED} rows=${rows}
        keyOf=${(/** @type {any} */ it) => `${it.topic} ${it.partition}`} />`
    }
    ${rows.length > 0 && count > rows.length && html`<p class="note">The table shows ${number(rows.length)} of these ${many(count, "partition")}.</p>`}`;
}
