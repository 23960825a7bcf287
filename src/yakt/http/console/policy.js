// The rules for topics, the topics that violate them, and the protected topics.

import { link } from "./address.js";
import { number } from "./format.js";
import { Answer, Command, Pages, SECTION_ROWS, State, Table, TopicLink, usePage } from "./parts.js";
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

/** @param {number} page */
const route = (page) => `/v1/policy?limit=${SECTION_ROWS}&skip=${page * SECTION_ROWS}`;

export function Policy() {
  const [page, protectedPage] = [usePage(), usePage("protected")];
  const read = useRead(route(page));
  // Both lists have one response while they are on the same page.
  const other = useRead(page === protectedPage ? null : route(protectedPage));
  return html`
    <h1>Policy</h1>
    <${Answer} read=${read}>${(/** @type {any} */ it) => {
      const topics = (page === protectedPage ? it : other.data)?.protected ?? [];
      return html`
      ${it.warnings.map((/** @type {string} */ text) => html`<p class="band bad" role="alert" key=${text}>${text}</p>`)}
      <h2>Rules</h2>
      ${
        it.rules.length === 0
          ? html`<p class="none">There are no rules for topics.</p>`
          : html`<${Table} label="Rules" columns=${RULE_COLUMNS} rows=${it.rules} keyOf=${(/** @type {any} */ rule) => rule.name} />`
      }
      <${Command} about="How to change the rules" command=${"yakt policy --export > rules.properties\nyakt policy --file rules.properties"} />
      <h2>Violations</h2>
      ${
        it.violation_count === 0
          ? html`<p class="none">No topic violates a rule.</p>`
          : html`<${Table} label="Violations" columns=${VIOLATION_COLUMNS} rows=${it.violations} keyOf=${(/** @type {any} */ row) => row.message} />
            <${Pages} total=${it.violation_count} what="violation" size=${SECTION_ROWS} />`
      }
      <h2>Protected topics</h2>
      ${
        it.protected_count === 0
          ? html`<p class="none">No topic is protected against deletion.</p>`
          : html`<${Table} label="Protected topics" columns=${PROTECTED_COLUMNS} rows=${topics} keyOf=${(/** @type {any} */ row) => row.topic} />
            <${Pages} total=${it.protected_count} what="topic" size=${SECTION_ROWS} name="protected" />`
      }
      <${Command} about="How to protect a topic" command="yakt policy --protect NAME" />`;
    }}<//>`;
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
