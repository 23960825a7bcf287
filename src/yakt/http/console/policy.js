// The rules for topics, the topics that violate them, and the protected topics.

import { link } from "./address.js";
import { number } from "./format.js";
import { countText, Pages, SECTION_ROWS, usePageRoute } from "./paging.js";
import { Answer, Command, None, State, Table, TopicLink } from "./parts.js";
import { html, useRead } from "./request.js";

/** @param {{ mode: string }} it */
const mode = (it) => html`<${State} is=${it.mode === "warn" ? "attention" : "good"}>${it.mode}<//>`;

/** @param {{ by_name: boolean, rules: string[] }} it */
const protectors = (it) =>
  [...(it.by_name ? ["by name"] : []), ...it.rules.map((rule) => `by rule ${rule}`)].join(", ");

/** @type {import("./parts.js").Column[]} */
const RULE_COLUMNS = [
  { label: "Rule", cell: (it) => it.name },
  { label: "Mode", cell: mode },
  {
    label: "Fields",
    cell: (it) =>
      html`<div>${Object.entries(it.fields).map(([field, value]) => html`<div key=${field}><code>${field}=${value}</code></div>`)}</div>`,
  },
  { label: "Topics", isNumber: true, cell: (it) => number(it.topic_count) },
  { label: "Violations", isNumber: true, cell: (it) => number(it.violation_count) },
];

/** @type {import("./parts.js").Column[]} */
const VIOLATION_COLUMNS = [
  {
    label: "Topic",
    isTopic: true,
    cell: (it) => (it.topic === null ? "all topics" : html`<${TopicLink} name=${it.topic} />`),
  },
  { label: "Violation", cell: (it) => it.message },
  { label: "Mode", cell: (it) => it.mode },
];

/** @type {import("./parts.js").Column[]} */
const PROTECTED_COLUMNS = [
  { label: "Topic", isTopic: true, cell: (it) => html`<${TopicLink} name=${it.topic} />` },
  { label: "Protected", cell: protectors },
];

export function Policy() {
  const read = useRead(usePageRoute("/v1/policy?", SECTION_ROWS));
  return html`
    <h1>Policy</h1>
    <${Answer} read=${read}>${(/** @type {any} */ it) => {
      const lists = html`<${TopicLists} report=${it} />`;
      return html`
      ${it.warnings.map((/** @type {string} */ text) => html`<p class="band bad" role="alert" key=${text}>${text}</p>`)}
      <h2>Rules</h2>
      ${
        it.rules.length === 0
          ? html`<div class="none">There are no rules for topics.</div>`
          : html`<${Table} label="Rules" columns=${RULE_COLUMNS} rows=${it.rules} keyOf=${(/** @type {any} */ rule) => rule.name} />`
      }
      <${Command} about="How to change the rules" command=${"yakt policy --export > rules.properties\nyakt policy --file rules.properties --yes"} />
      <${Pages} page=${{ count: it.violations.length + it.protected.length, next: it.next ?? null }} what=${null} none=${lists}>${lists}<//>
      <${Command} about="How to protect a topic" command="yakt policy --protect NAME" />`;
    }}<//>`;
}

/**
 * The violations and the protected topics. The node has one cursor for both lists, so they share their pages.
 * @param {{ report: any }} props
 */
function TopicLists({ report }) {
  const count = (/** @type {any[]} */ rows, /** @type {number} */ total, /** @type {string} */ what) =>
    html`<p class="pages">${countText({ count: rows.length, next: null, total }, what)}</p>`;
  return html`
    <h2>Violations</h2>
    ${report.violations.length > 0 && html`<${Table} label="Violations" columns=${VIOLATION_COLUMNS} rows=${report.violations} keyOf=${(/** @type {any} */ row) => row.message} />`}
    ${report.violation_count === 0 ? html`<${None}>No topic violates a rule.<//>` : count(report.violations, report.violation_count, "violation")}
    <h2>Protected topics</h2>
    ${report.protected.length > 0 && html`<${Table} label="Protected topics" columns=${PROTECTED_COLUMNS} rows=${report.protected} keyOf=${(/** @type {any} */ row) => row.topic} />`}
    ${report.protected_count === 0 ? html`<${None}>No topic is protected against deletion.<//>` : count(report.protected, report.protected_count, "topic")}`;
}

/**
 * The protection and the violations of one topic, if it has any.
 * @param {{ name: string }} props
 */
export function PolicyOfTopic({ name }) {
  const { data } = useRead(`/v1/policy?topic=${encodeURIComponent(name)}`);
  if (data === null) return null;
  return html`
    ${data.protected.map(
      (/** @type {any} */ it) => html`
    <p key=${it.topic}><a href=${link("policy")}>Protected ${protectors(it)}</a>: its deletion and a lower retention are refused.</p>`,
    )}
    ${data.violations.map((/** @type {any} */ it) => html`<p class="band" key=${it.message}>${it.message}</p>`)}`;
}
