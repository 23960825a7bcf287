// The settings that apply to a topic or a broker: the own ones first, and on request all of them.

import { filter } from "./address.js";
import { eachBroker, many, setting } from "./format.js";
import { Answer, Field, HiddenValue, Table, unbroken } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";

/** Where a value comes from. */
const SOURCES = /** @type {Record<string, string>} */ ({
  DYNAMIC_TOPIC_CONFIG: "this topic",
  DYNAMIC_BROKER_CONFIG: "this broker",
  DYNAMIC_DEFAULT_BROKER_CONFIG: "all brokers (dynamic)",
  STATIC_BROKER_CONFIG: "broker's file",
  DEFAULT_CONFIG: "default",
});

/** What the node says of a value that only the files of brokers have. */
const BROKER_DEFAULT = "broker default";

/**
 * Stands in place of a value that the node does not know.
 * @param {string} reason
 */
const assumed = (reason) => html`<span class="assumed">${reason}</span>`;

/**
 * A value that applies to a topic, or why there is none.
 * @param {any} topic  of `/v1/topics`
 * @param {string} field
 * @param {(value: any) => string} format
 */
function topicValue(topic, field, format) {
  if (topic.config === null) return html`<${HiddenValue} />`;
  if (topic.assumed?.[field]) return assumed(topic.assumed[field]);
  return topic[field] === null ? "–" : unbroken(format(topic[field]));
}

/** @param {any} topic  of `/v1/topics` */
export const minIsr = (topic) => topicValue(topic, "min_insync_replicas", String);

/** @param {any} topic  of `/v1/topics` */
export const cleanupPolicy = (topic) => topicValue(topic, "cleanup_policy", (policy) => policy || "empty");

/**
 * How long a topic keeps records. The node says which limits apply.
 * @param {any} topic  of `/v1/topics`
 */
export function retention(topic) {
  const time = topicValue(topic, "retention_ms", (ms) => setting("retention.ms", ms));
  const size = `${setting("retention.bytes", topic.retention_bytes)} per partition`;
  const limit = topic.retention_limit ?? "time";
  if (limit === "time or size") return html`${time} or ${size}`;
  return limit === "time" ? time : limit === "size" ? size : unbroken(limit);
}

/**
 * The brokers that have not reported their file, and why.
 * @param {{ files?: { broker: number, reason: string }[] }} props
 */
export function UnknownFiles({ files = [] }) {
  if (files.length === 0) return null;
  return html`
    <details class="command"><summary>The configuration file of ${many(files.length, "broker")} is unknown</summary>
      <p class="note">Values come from the brokers that have reported their file. Without one, they are shown as ${assumed(BROKER_DEFAULT)}.</p>
      <ul class="note">${[...Map.groupBy(files, (it) => it.reason)].map(
        ([reason, all]) => html`<li key=${reason}>${eachBroker(all)} has an unknown file: ${reason}.</li>`,
      )}</ul></details>`;
}

/** @param {any} it */
function value(it) {
  if (it.by_broker) {
    const brokers = Map.groupBy(Object.keys(it.by_broker), (id) => setting(it.name, it.by_broker[id] ?? undefined));
    return [...brokers].map(([text, ids]) => html`<div key=${text}>${text} on broker ${ids.join(", ")}</div>`);
  }
  if (it.assumed) return assumed(it.assumed);
  return html`<span title=${it.value}>${it.sensitive ? "secret" : setting(it.name, it.value ?? undefined)}</span>`;
}

/** @param {any} it */
const source = (it) => (it.assumed === BROKER_DEFAULT ? "–" : (it.assumed ?? SOURCES[it.source] ?? it.source));

/** @param {any} it */
const isSet = (it) =>
  it.assumed ? it.assumed !== BROKER_DEFAULT : it.source !== "DEFAULT_CONFIG" && !it.name.startsWith("yakt.");

/**
 * @param {{ route: string, own: string }} props  own: the source of values that are set here
 */
export function Settings({ route, own }) {
  const { query } = useAddress();
  const read = useRead(route);
  const isAll = query.get("settings") === "all";
  /** @type {import("./parts.js").Column[]} */
  const columns = [
    { label: "Setting", cell: (it) => it.name },
    {
      label: "Value",
      cell: (it) => (it.source === own ? html`<b>${value(it)}</b>` : value(it)),
    },
    { label: "Kafka's default", cell: (it) => (it.sensitive ? "–" : setting(it.name, it.default ?? undefined)) },
    {
      label: "Source",
      cell: (it) => (it.source === own ? html`<b>${source(it)}</b>` : source(it)),
    },
  ];
  return html`
    <${Answer} read=${read}>${(/** @type {any} */ it) => {
      const set = it.configs.filter(isSet);
      set.sort((/** @type {any} */ a, /** @type {any} */ b) => Number(b.source === own) - Number(a.source === own));
      const words = (query.get("setting") ?? "").toLowerCase();
      const rows = isAll ? it.configs.filter((/** @type {any} */ config) => config.name.includes(words)) : set;
      return html`
      <p class="pages"><button type="button" onClick=${() => filter({ settings: isAll ? "" : "all" })}>${
        isAll ? "Show only overrides" : `Show all ${it.configs.length} settings`
      }</button></p>
      ${isAll && html`<div class="filters"><${Field} name="setting" label="Name of the setting" isSearch=${true} /></div>`}
      ${
        rows.length === 0
          ? html`<p class="none">${isAll ? "No settings match." : "No overrides: the defaults of the brokers apply."}</p>`
          : html`<${Table} label="Settings" columns=${columns} rows=${rows} keyOf=${(/** @type {any} */ row) => row.name} />`
      }
      <${UnknownFiles} files=${it.unknown_files} />`;
    }}<//>`;
}
