// Partitions of all topics, by condition and by broker.

import { ConditionChips, PartitionState } from "./conditions.js";
import { PAGE_ROWS, Pages, SECTION_ROWS, usePageRoute } from "./paging.js";
import { Answer, BrokerLink, Chips, Field, None, Table, TopicLink, unbroken } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";
import { sizeOrUnknown, useSizes } from "./sizes.js";

const ROLES = /** @type {const} */ ([
  ["", "Hosted"],
  ["leader", "Led"],
  ["out_of_sync", "Out of sync"],
]);

/**
 * @param {any} it
 * @param {number[]} down  the brokers that are fenced
 */
function replicas(it, down) {
  return it.replicas.map((/** @type {number} */ id, /** @type {number} */ nth) => {
    const notes = [];
    if (it.adding.includes(id)) notes.push("being added");
    if (down.includes(id)) notes.push("down");
    else if (!it.adding.includes(id) && !it.isr.includes(id)) notes.push("out of sync");
    if (it.removing.includes(id)) notes.push("being removed");
    return html`${nth > 0 && ", "}<${BrokerLink} id=${id} />${notes.length > 0 && html` <span class="together ${notes.includes("out of sync") || notes.includes("down") ? "attention" : "why"}">(${notes.join(", ")})</span>`}`;
  });
}

/**
 * @param {number[]} down
 * @returns {import("./parts.js").Column[]}
 */
const columns = (down) => [
  { label: "Partition", isNumber: true, cell: (it) => it.partition },
  { label: "State", cell: (it) => html`<${PartitionState} states=${it.states} />` },
  { label: "Leader", cell: (it) => (it.leader === null ? "none" : html`<${BrokerLink} id=${it.leader} />`) },
  { label: "Replicas", cell: (it) => replicas(it, down) },
  { label: "ISR", cell: (it) => unbroken(it.isr.join(", ") || "–") },
];
/** @type {import("./parts.js").Column} */
const TOPIC_COLUMN = { label: "Topic", isTopic: true, cell: (it) => html`<${TopicLink} name=${it.topic} />` };

/** @param {any} it */
const keyOf = (it) => `${it.topic}-${it.partition}`;

/**
 * The partitions that match, with the filters of the address.
 * @param {{ query: Record<string, string>, none: string, hasSizes?: boolean }} props
 */
export function PartitionTable({ query, none, hasSizes = false }) {
  const { query: filters } = useAddress();
  const asked = new URLSearchParams(query);
  for (const name of ["state", "role", "broker"]) {
    const value = filters.get(name);
    if (value && !asked.has(name) && (name !== "role" || asked.has("broker") || filters.get("broker")))
      asked.set(name, value);
  }
  const size = Object.keys(query).length === 0 ? PAGE_ROWS : SECTION_ROWS;
  const route = usePageRoute(`/v1/partitions?${asked}`, size);
  const rows = useRead(route);
  const sizes = useSizes(hasSizes ? `${route}&sizes=true` : null);
  const lacksReplicas = rows.data?.partitions.some(
    (/** @type {any} */ it) => it.leader === null || it.isr.length < it.replicas.length,
  );
  const brokers = /** @type {any[]} */ (useRead(lacksReplicas ? "/v1/brokers" : null).data?.brokers ?? []);
  const shown = columns(brokers.filter((it) => it.fenced).map((it) => it.id));
  const measured = (/** @type {any} */ row) =>
    sizes.data?.partitions.find((/** @type {any} */ it) => it.topic === row.topic && it.partition === row.partition);
  if (hasSizes) shown.push({ label: "Size", isNumber: true, cell: (it) => sizeOrUnknown(sizes, measured(it)?.bytes) });
  return html`
    <${Answer} read=${rows}>${(/** @type {any} */ it) => html`
      <${Pages} page=${{ count: it.partitions.length, keys: it.partitions.map(keyOf), next: it.next, total: it.total }} what="partition"
        csv=${`/v1/partitions?${asked}${hasSizes && sizes.problem === null ? "&sizes=true" : ""}`} none=${html`<${None}>${none}<//>`}>
        <${Table} label="Partitions" columns=${"topic" in query ? shown : [TOPIC_COLUMN, ...shown]} rows=${it.partitions} keyOf=${keyOf} />
      <//>`}<//>`;
}

/**
 * The filter by condition, with the number of partitions in each. Counting reads all partitions, so it is a request of
 * its own, for which the table does not wait.
 * @param {{ query: Record<string, string>, isShort?: boolean }} props
 */
export function CountedChips({ query, isShort }) {
  const role = useAddress().query.get("role");
  const filters = new URLSearchParams({ ...query, ...(role && query.broker ? { role } : {}) });
  const { data } = useRead(`/v1/partitions?counts=true&limit=1&${filters}`);
  return html`<${ConditionChips} counted=${data} isShort=${isShort} />`;
}

/** @param {{ cluster: any }} props  the answer of `/v1/cluster`, or null */
export function Partitions({ cluster }) {
  const { query } = useAddress();
  const broker = query.get("broker");
  return html`
    <h1>Partitions</h1>
    <form class="filters" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}>
      <${Field} name="broker" label="On broker" hint="id" isSearch=${true} />
    </form>
    ${broker && html`<${Chips} name="role" label="Role of the broker" choices=${ROLES} />`}
    <${CountedChips} query=${broker ? { broker } : {}} />
    <${PartitionTable} query=${{}} none=${cluster?.partitions === 0 ? "There are no partitions yet." : "No partitions match."} />`;
}

/** @param {{ id: string }} props */
export const BrokerPartitions = ({ id }) => html`
  <${Chips} name="role" label="Role of the broker" choices=${ROLES} />
  <${CountedChips} query=${{ broker: id }} isShort=${true} />
  <${PartitionTable} query=${{ broker: id }} none="No partitions match." />`;
