// The brokers, and a page for each.

import { address, link } from "./address.js";
import { RecentChanges } from "./changes_list.js";
import { exactly, hostAndPort, number, roughly, when } from "./format.js";
import { Maintenance } from "./maintenance.js";
import { Problems } from "./overview.js";
import { PagedTable } from "./paging.js";
import { BrokerPartitions } from "./partitions.js";
import {
  Answer,
  BrokerLink,
  Chips,
  Command,
  Field,
  Heading,
  None,
  State,
  searchAdvice,
  Tabs,
  unbroken,
} from "./parts.js";
import { html, useAddress, useRead } from "./request.js";
import { Settings } from "./settings.js";
import { Disks, diskUsed, SizeSources, sizeOrUnknown, useSizes } from "./sizes.js";

/** The problems that say more about a broker than its registration does, and how its state names them. */
const FAULTS = /** @type {Record<string, string>} */ ({
  refused_brokers: "refused",
  expired_broker_certificates: "expired certificate",
  brokers_without_metadata: "outdated metadata",
  isolated_leaders: "followers cannot reach it",
  dropped_brokers: "dropped by its leaders",
  flapping_brokers: "flapping",
  unreachable_brokers: "listener does not answer",
});

/** Returns a function that gives the problems of `FAULTS` that name a broker, and the health. The past has none. */
function useFaults() {
  const { at } = useAddress();
  const health = useRead(at === null ? "/v1/health" : null).data;
  const problems = /** @type {any[]} */ (health?.problems ?? []);
  const faultsOf = (/** @type {number | string} */ id) =>
    problems.filter((it) => it.name in FAULTS && it.objects.includes(String(id)));
  return { faultsOf, health };
}

/**
 * @param {any} it
 * @param {any[]} faults
 * @returns {[import("./parts.js").Level, string]}
 */
function state(it, faults) {
  if (faults.length > 0) return ["bad", [state(it, [])[1], ...faults.map((fault) => FAULTS[fault.name])].join(", ")];
  if (it.in_controlled_shutdown && !it.fenced) return ["attention", "shutting down"];
  if (it.status === "INIT") return ["attention", "starting (fenced)"];
  if (it.demoted) return it.fenced ? ["bad", "down (fenced), demoted"] : ["attention", "up, demoted"];
  return it.fenced ? ["bad", "down (fenced)"] : ["good", "up"];
}

/** @param {{ broker: any, faults: any[] }} props */
function BrokerState({ broker, faults }) {
  const [is, text] = state(broker, faults);
  const since = broker.changed_at;
  const ago = address.now.at === null ? `(${roughly(Date.now() - since)})` : "";
  return html`<${State} is=${is}>${text}<//> <span class="note" title=${exactly(since)}>${broker.fenced && html`since ${when(since)} <span class="together">${ago}</span>`}</span>`;
}

/** A broker whose count differs from the average by so many percent is marked. */
const SKEW_MARKED_PERCENT = 20;

/**
 * Two columns: a count, and its difference from the average of some brokers.
 * @param {"Leader" | "Replica"} what
 * @returns {import("./parts.js").Column[]}
 */
function countAndSkew(what) {
  const name = what.toLowerCase();
  const count = (/** @type {any} */ broker) => broker[`${name}_count`];
  const skew = (/** @type {any} */ broker) => {
    const percent = broker[`${name}_skew_percent`];
    if (percent === undefined) return "–";
    const sign = percent > 0 ? "+" : percent < 0 ? "−" : "";
    return html`<span class=${Math.abs(percent) >= SKEW_MARKED_PERCENT ? "attention" : ""}>${sign}${Math.abs(percent)}%</span>`;
  };
  return [
    { label: `${what}s`, sort: `${name}s`, value: count, isNumber: true, cell: (row) => number(count(row)) },
    { label: `${what} skew`, isNumber: true, cell: skew },
  ];
}

/** @param {any} broker */
const outOfSync = ({ id, out_of_sync_count: count }) =>
  count === 0
    ? "0"
    : html`<a href=${link("brokers", String(id), { role: "out_of_sync" })}><${State} is="attention">${number(count)}<//></a>`;

/** @param {any} broker */
const addresses = (broker) => broker.endpoints.map(hostAndPort).join(", ");

/**
 * The brokers that a search finds. Every address has most digits, so a number is a whole id, rack or port, or else a part of an id.
 * @param {any[]} brokers
 * @param {string} text  in lowercase
 */
function findBrokers(brokers, text) {
  if (!/^\d+$/.test(text)) {
    return brokers.filter((it) => [it.rack ?? "", addresses(it)].some((field) => field.toLowerCase().includes(text)));
  }
  const numbers = (/** @type {any} */ it) => [it.id, it.rack, ...it.endpoints.map((/** @type {any} */ at) => at.port)];
  const exact = brokers.filter((it) => numbers(it).map(String).includes(text));
  return exact.length > 0 ? exact : brokers.filter((it) => String(it.id).includes(text));
}

export function Brokers() {
  const { query } = useAddress();
  const read = useRead("/v1/brokers");
  const { faultsOf } = useFaults();
  const disks = useSizes("/v1/disks");
  const disksById = new Map(disks.data?.brokers.map((/** @type {any} */ it) => [it.id, it]));
  const disksOf = (/** @type {any} */ row) =>
    /** @type {any} */ (disksById.get(row.id)) ?? { bytes: null, log_dirs: [] };
  const [words, wanted] = [(query.get("q") ?? "").toLowerCase(), query.get("state")];
  return html`
    <h1>Brokers</h1>
    <form class="filters" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}>
      <${Field} name="q" label="Id, rack or address" isSearch=${true} />
    </form>
    <${Chips} name="state" label="State" choices=${[["", "All"], ["up", "Up"], ["down", "Down"]]} />
    <${Answer} read=${read}>${(/** @type {any} */ it) => {
      const up = it.brokers.filter((/** @type {any} */ broker) => !broker.fenced);
      const leading = up.filter((/** @type {any} */ broker) => !broker.demoted);
      const remedy =
        leading.length < up.length
          ? "A demotion moves leaders to the other brokers until it is cancelled."
          : html`<a href=${link("moves", "plan")}>A rebalance</a> reduces it.`;
      /** @type {import("./parts.js").Column[]} */
      const columns = [
        {
          label: "Id",
          sort: "id",
          value: (row) => row.id,
          isNumber: true,
          cell: (row) => html`<${BrokerLink} id=${row.id} />`,
        },
        {
          label: "State",
          sort: "state",
          value: (row) => state(row, faultsOf(row.id))[1],
          cell: (row) => html`<${BrokerState} broker=${row} faults=${faultsOf(row.id)} />`,
        },
        { label: "Rack", sort: "rack", value: (row) => row.rack ?? "", cell: (row) => unbroken(row.rack ?? "–") },
        ...countAndSkew("Leader"),
        ...countAndSkew("Replica"),
        {
          label: "Out of sync",
          sort: "out_of_sync",
          value: (row) => row.out_of_sync_count,
          isNumber: true,
          cell: (row) => outOfSync(row),
        },
        {
          label: "Size",
          sort: "size",
          value: (row) => disksOf(row).bytes ?? -1,
          isNumber: true,
          cell: (row) => sizeOrUnknown(disks, disksOf(row).bytes),
        },
        {
          label: "Fullest disk",
          sort: "disk",
          value: (row) => disksOf(row).fullest_disk_percent ?? -1,
          isNumber: true,
          cell: (row) => diskUsed(disks, disksOf(row).log_dirs, disksOf(row).fullest_disk_percent),
        },
        { label: "Address", cell: addresses },
        { label: "Log directories", isNumber: true, isWide: true, cell: (row) => row.log_dirs.length },
      ];
      const rows = findBrokers(it.brokers, words).filter((row) => !wanted || row.fenced === (wanted === "down"));
      if (rows.length === 0) {
        return html`<${None} advice=${searchAdvice(words)}>${it.brokers.length === 0 ? html`There are no brokers yet. The <a href=${link("")}>overview</a> shows how to add the first one.` : "No brokers match."}<//>`;
      }
      const idOf = (/** @type {any} */ row) => row.id;
      const csvQuery = new URLSearchParams({
        ...(rows.length < it.brokers.length && { ids: rows.map(idOf).join() }),
        ...(disks.problem === null && { sizes: "true" }),
      });
      const note =
        up.length > 1 &&
        html`<span class="note">Skew is the difference from the average of the brokers that are up. ${remedy}</span>`;
      return html`
        <${PagedTable} label="Brokers" columns=${columns} rows=${rows} keyOf=${idOf} order=${idOf} what="broker" note=${note}
          csv=${`/v1/brokers?${csvQuery}`} />
        <${SizeSources} read=${disks} />`;
    }}<//>
    <h2>Broker events</h2>
    <${RecentChanges} query=${{ action: "broker" }} limit=${20} none="This node's log has no events of brokers." />`;
}

/** @param {{ id: string }} props */
export function Broker({ id }) {
  const read = useRead("/v1/brokers");
  const find = (/** @type {any} */ list) => list?.brokers.find((/** @type {any} */ broker) => String(broker.id) === id);
  const it = find(read.data);
  const { faultsOf, health } = useFaults();
  const faults = faultsOf(id);
  // A problem lists only its first objects.
  const isOwn = (/** @type {any} */ { name, object_type: kind, objects }) =>
    name === "fenced_brokers" ? it?.fenced : kind === "broker" && objects.includes(id);
  const problems = health?.problems.filter(isOwn) ?? [];
  const history = html`<${RecentChanges} query=${{ action: "broker", key: id }} limit=${50} none="This node's log has no events of this broker." />`;
  const settings = html`
    <${Settings} route=${`/v1/brokers/${id}/configs`} own="DYNAMIC_BROKER_CONFIG" />
    <${Command} about="How to change a setting" command=${`kafka-configs.sh --bootstrap-server BROKER --alter \\
  --entity-type brokers --entity-name ${id} --add-config KEY=VALUE`} />`;
  return html`
    <${Heading} screen="Brokers" title=${`Broker ${id}`}>${
      it !== undefined &&
      html`<span><${BrokerState} broker=${it} faults=${faults} /></span>
      <span class="actions"><a href=${link("moves", "plan", { decommission: id })}>Show the plan for removing it</a></span>`
    }<//>
    ${problems.length > 0 && html`<${Problems} problems=${problems} health=${health} />`}
    <${Answer} read=${read}>${(/** @type {any} */ list) => {
      const it = find(list);
      if (it === undefined) {
        return html`<p class="band" role="alert">Broker ${id} is not registered.</p>${/^\d+$/.test(id) && html`<h2>History</h2>${history}`}`;
      }
      return html`
        <dl class="facts">
          <div><dt>Rack</dt><dd>${it.rack ?? "–"}</dd></div>
          <div><dt>Leaders</dt><dd>${number(it.leader_count)}</dd></div>
          <div><dt>Replicas</dt><dd>${number(it.replica_count)}</dd></div>
          <div><dt>Out of sync</dt><dd>${outOfSync(it)}</dd></div>
          ${it.endpoints.map((/** @type {any} */ at) => html`<div key=${at.name}><dt>${at.name}</dt><dd>${hostAndPort(at)} ${at.security_protocol !== at.name && at.security_protocol}</dd></div>`)}
          <div><dt>Log directories</dt><dd>${it.log_dirs.length}</dd></div>
          <div><dt>Broker epoch</dt><dd>${it.epoch}</dd></div>
        </dl>
        <${Disks} id=${it.id} />
        <${Maintenance} broker=${it} brokers=${list.brokers} />
        <${Tabs} tabs=${[["", "Partitions", html`<${BrokerPartitions} id=${id} />`], ["settings", "Settings", settings], ["history", "History", history]]} />`;
    }}<//>`;
}
