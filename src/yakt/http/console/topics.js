// All topics, with their state and the settings that people look for.

import { link } from "./address.js";
import { ListedChanges, useAudit } from "./changes_list.js";
import { ConditionChips, TopicState } from "./conditions.js";
import { number, setting } from "./format.js";
import { PAGE_ROWS, Pages, useCursor, usePageRoute } from "./paging.js";
import { Answer, Chips, Field, HiddenValue, None, searchAdvice, Table, TopicLink } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";
import { cleanupPolicy, minIsr, retention, UnknownFiles } from "./settings.js";
import { SizeSources, sizeOrUnknown, useSizes } from "./sizes.js";

/** The parameters of the address that the node takes as they are. */
const FILTERS = ["state", "internal", "sort", "order"];
/** The replication factor of a first topic, if the cluster has so many brokers. */
const REPLICATION_FACTOR = 3;

/**
 * @param {import("./request.js").Read} sizes  the same topics with their sizes
 * @returns {import("./parts.js").Column[]}
 */
const columns = (sizes) => [
  {
    label: "Name",
    sort: "name",
    isTopic: true,
    cell: (it) =>
      html`<span><${TopicLink} name=${it.name} />${it.protected && html` <span class="note">protected</span>`}</span>`,
  },
  {
    label: "State",
    sort: "state",
    cell: (it) => html`<${TopicState} states=${it.states} count=${it.partition_count} />`,
  },
  { label: "Partitions", sort: "partitions", isNumber: true, cell: (it) => number(it.partition_count) },
  { label: "Replication factor", sort: "replication_factor", isNumber: true, cell: (it) => it.replication_factor },
  {
    label: "Size",
    sort: sizes.problem === null ? "size" : undefined,
    isNumber: true,
    cell: (it) =>
      sizeOrUnknown(sizes, sizes.data?.topics.find((/** @type {any} */ topic) => topic.id === it.id)?.bytes),
  },
  {
    label: "Min ISR",
    isWide: true,
    sort: "min_insync_replicas",
    isNumber: true,
    cell: minIsr,
  },
  { label: "Retention", sort: "retention", cell: retention },
  { label: "Cleanup policy", isWide: true, sort: "cleanup_policy", cell: cleanupPolicy },
  {
    label: "Overrides",
    isWide: true,
    sort: "settings",
    cell: (it) => (it.config === null ? html`<${HiddenValue} />` : overrides(it.config)),
  },
];

/** @param {Record<string, string>} config */
function overrides(config) {
  const names = Object.keys(config);
  const text = names.map((name) => `${name} = ${setting(name, config[name])}`).join(", ");
  return html`<span class="settings" title=${text}>${text || "–"}</span>`;
}

/**
 * The filters of the address as the node takes them.
 * @param {URLSearchParams} query
 */
function topicFilters(query) {
  const asked = new URLSearchParams([...query].filter(([name, value]) => FILTERS.includes(name) && value !== ""));
  // No topic has this character, and the node finds any part of a name.
  const name = query.get("q")?.replace(/^\*|\*$/g, "");
  if (name) asked.set("q", name);
  // The node's `config` takes only a whole key, or `*` for any. The column Retention calls the value `compact` otherwise.
  const override = query.get("config")?.replace(/^compacted$/i, "cleanup.policy = compact");
  if (override) asked.set(override === "*" ? "config" : "setting", override);
  return asked;
}

/** @param {{ cluster: any }} props  the answer of `/v1/cluster`, or null */
export function Topics({ cluster }) {
  const { query, at } = useAddress();
  const isFirstPage = useCursor() === "";
  const asked = topicFilters(query);
  if (at !== null && asked.get("sort") === "size") asked.delete("sort");
  const route = usePageRoute(`/v1/topics?${asked}`, PAGE_ROWS);
  const read = useRead(route);
  const isBySize = asked.get("sort") === "size";
  const separateSizes = useSizes(isBySize ? null : `${route}&sizes=true`);
  const sizes = isBySize ? read : separateSizes;
  const list = `/v1/topics?${asked}${sizes.problem === null ? "&sizes=true" : ""}`;
  const hasUnknownMinimum = read.data?.topics.some((/** @type {any} */ it) => "unknown_min_isr" in it.states);
  const words = asked.get("q") ?? "";
  // The total of a later page lacks the earlier rows.
  const page = (/** @type {any} */ { topics, next, total }) => ({
    count: topics.length,
    keys: topics.map((/** @type {any} */ it) => it.id),
    next,
    ...(isFirstPage ? { total } : { more: total - topics.length }),
  });
  return html`
    <h1>Topics</h1>
    <form class="filters" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}>
      <${Field} name="q" label="Name" isSearch=${true} />
      <${Field} name="config" label="With override" hint="e.g. retention or 7 days" />
    </form>
    <${ConditionChips} hasUnknownMinimum=${hasUnknownMinimum} />
    <${Chips} name="internal" label="Internal topics" choices=${[["", "With internal topics"], ["false", "Without internal topics"]]} />
    <${Answer} read=${read}>${(/** @type {any} */ it) => html`
      <${Pages} page=${page(it)} what="topic" csv=${list} none=${html`<${NoTopics} asked=${asked} cluster=${cluster} />`}>
        <${Table} label="Topics" columns=${columns(sizes)} rows=${it.topics} keyOf=${(/** @type {any} */ topic) => topic.id} />
      <//>
      ${it.total > 0 && html`<${SizeSources} read=${sizes} />`}
      ${it.total > 0 && html`<${UnknownFiles} files=${it.unknown_files} />`}
    `}<//>
    ${words !== "" && html`<${Deleted} words=${words} />`}`;
}

/** @param {{ words: string }} props */
function Deleted({ words }) {
  const query = { action: "topic.delete", topic: `*${words}*` };
  const read = useAudit(new URLSearchParams({ ...query, limit: "20" }));
  if (read.data === null || (read.data.entries.length === 0 && read.data.next === null)) return null;
  return html`<h2>Deleted topics</h2><${ListedChanges} read=${read} query=${query} none="" />`;
}

/** @param {{ asked: URLSearchParams, cluster: any }} props */
function NoTopics({ asked, cluster }) {
  if (asked.size === 0) {
    return cluster?.topics === 0 ? html`<${FirstTopic} cluster=${cluster} />` : html`<${None}>There are no topics.<//>`;
  }
  const advice = asked.has("setting")
    ? "With override searches only what a topic sets itself, not what it inherits from the brokers."
    : searchAdvice(asked.get("q"));
  return html`<${None} advice=${html`${advice} <a href=${link("topics")}>Show all</a>`}>No topics match these filters.<//>`;
}

/** @param {{ cluster: any }} props */
export const FirstTopic = ({ cluster: { live_brokers: brokers } }) =>
  brokers === 0
    ? html`<p class="none">There are no topics yet. The first one needs a <a href=${link("brokers")}>broker</a> that is up.</p>`
    : html`
  <section class="none">
    <p>There are no topics yet. This command creates the first one:</p>
    <pre>kafka-topics.sh --bootstrap-server BROKER --create --topic NAME --partitions 12 --replication-factor ${Math.min(brokers, REPLICATION_FACTOR)}</pre>
  </section>`;
