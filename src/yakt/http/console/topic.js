// One topic: its partitions, settings, access and history. A deleted one says who deleted it, and how to bring it back.

import { AclTable } from "./access.js";
import { go, link } from "./address.js";
import { RecentChanges } from "./changes_list.js";
import { TopicState } from "./conditions.js";
import { exactly, many, number, roughly, tool, when, who } from "./format.js";
import { CountedChips, PartitionTable } from "./partitions.js";
import { Answer, BrokerLink, Command, Heading, quoted, State, Table, Tabs, TopicLink } from "./parts.js";
import { PolicyOfTopic } from "./policy.js";
import { html, useAddress, useRead } from "./request.js";
import { cleanupPolicy, minIsr, retention, Settings } from "./settings.js";
import { SizeSources, sizeOrUnknown, useSizes } from "./sizes.js";
import { useEffect, useState } from "./vendor/hooks.js";

/** How long running brokers keep the files of a deleted topic, and Kafka's default for it. */
const DELETE_DELAY = "log.segment.delete.delay.ms";
const DELETE_DELAY_DEFAULT_MS = 60_000;
/** So many brokers that have the records of a deleted topic are listed. */
const HOLDERS_MAX = 5;

/**
 * The list of topics with only this one.
 * @param {string} name
 */
const listRoute = (name) => `/v1/topics?limit=1&from=${encodeURIComponent(name)}&q=${encodeURIComponent(name)}`;

/** @param {{ name: string }} props */
export function Topic({ name }) {
  const route = `/v1/topics/${encodeURIComponent(name)}`;
  const topic = useRead(`${route}?limit=1`);
  const list = useRead(listRoute(name));
  const it = list.data?.topics.find((/** @type {any} */ topic) => topic.name === name);
  const history = html`<${RecentChanges} query=${{ topic: name }} limit=${50} none="This node's log has no changes of this topic." />`;
  return html`
    <${Heading} screen="Topics" title=${name}>${it !== undefined && html`<span><${TopicState} states=${it.states} count=${it.partition_count} /></span>`}<//>
    ${
      topic.problem?.status === 404
        ? html`<${Gone} name=${name} /><h2>History</h2>${history}`
        : html`<${Answer} read=${topic}>${() => html`<${Details} name=${name} route=${route} topic=${it} history=${history} />`}<//>`
    }`;
}

/** @param {{ name: string, route: string, topic: any, history: any }} props  topic: its row of `/v1/topics`, once it is there */
function Details({ name, route, topic: it, history }) {
  const sizes = useSizes(`${listRoute(name)}&sizes=true`);
  const measured = sizes.data?.topics.find((/** @type {any} */ topic) => topic.name === name);
  const partitions = html`
    <${CountedChips} query=${{ topic: name }} isShort=${true} />
    <${PartitionTable} query=${{ topic: name }} hasSizes=${true} none="No partitions match." />`;
  const settings = html`
    <${Settings} route=${`${route}/configs`} own="DYNAMIC_TOPIC_CONFIG" />
    <${Command} about="How to change a setting" command=${`kafka-configs.sh --bootstrap-server BROKER --alter \\
  --entity-type topics --entity-name ${quoted(name)} --add-config KEY=VALUE`} />`;
  const acls = html`<${AclTable} query=${{ topic: name }} isSection=${true} none="No ACL applies to this topic." />`;
  return html`
    ${
      it !== undefined &&
      html`
    <dl class="facts">
      <div><dt>Partitions</dt><dd>${number(it.partition_count)}</dd></div>
      <div><dt>Replication factor</dt><dd>${it.replication_factor}</dd></div>
      <div><dt>Size</dt><dd>${sizeOrUnknown(sizes, measured?.bytes)}</dd></div>
      <div><dt>Size of all replicas</dt><dd>${sizeOrUnknown(sizes, measured?.disk_bytes)}</dd></div>
      <div><dt>min.insync.replicas</dt><dd>${minIsr(it)}</dd></div>
      <div><dt>Retention</dt><dd>${retention(it)}</dd></div>
      <div><dt>Cleanup policy</dt><dd>${cleanupPolicy(it)}</dd></div>
      <div><dt>Topic id</dt><dd>${it.id}</dd></div>
    </dl>`
    }
    <${SizeSources} read=${sizes} />
    <${PolicyOfTopic} name=${name} />
    <${Tabs} tabs=${[["", "Partitions", partitions], ["settings", "Settings", settings], ["acls", "ACLs", acls], ["history", "History", history]]} />`;
}

/** @param {{ name: string }} props */
function Gone({ name }) {
  const { at } = useAddress();
  const query = new URLSearchParams({ topic: name, action: "topic.delete", limit: "1" });
  const deletion = useRead(`/v1/audit?${query}`);
  const entry = deletion.data?.entries[0];
  if (deletion.data === null) return html`<p class="wait">Loading …</p>`;
  if (entry === undefined) {
    return html`<p class="band" role="alert">Topic <code>${name}</code> ${at === null ? "does not exist" : `did not exist at ${when(at)}`}.${" "}
      <a href=${link("topics")}>All topics</a></p>`;
  }
  const by = [who(entry), tool(entry)].filter(Boolean).join(", ");
  return html`
    <p class="band" role="alert">Deleted <time title=${exactly(entry.time)}>${when(entry.time)}</time> by ${by}.${" "}
      <button type="button" onClick=${() => go({ at: entry.time - 1 })}>Show it as it was before</button></p>
    <${BringBack} name=${name} offset=${entry.offset} time=${entry.time} />`;
}

/**
 * The commands that restore the topic.
 * @param {{ name: string, offset: number, time: number }} props
 */
function BringBack({ name, offset, time }) {
  const before = useTopicBefore(name, offset);
  const partitions = before?.partitions ?? [];
  const config = Object.entries(before?.config ?? {}).map(
    ([key, value]) => ` \\\n  --config ${quoted(`${key}=${value}`)}`,
  );
  const create = `kafka-topics.sh --bootstrap-server BROKER --create --topic ${quoted(name)} \\
  --partitions ${partitions.length} --replication-factor ${partitions[0]?.replicas.length ?? 1}${config.join("")}`;
  return html`
    <h2>How to bring it back</h2>
    <${RemainingRecords} time=${time} offset=${offset} partitions=${partitions} />
    <${Command} about="Find the brokers that still have its records"
      command=${`yakt restore -c controller.properties --topic ${quoted(name)}`} />
    <${Command} about="Restore it with its records, on a stopped broker"
      command=${`yakt strays -c server.properties --topic ${quoted(name)}`} />
    <${Command} about="Restore it without records, with its topic id and settings"
      command=${`yakt restore -c controller.properties --topic ${quoted(name)} --empty --yes`} />
    ${partitions.length > 0 && html`<${Command} about="Create it again with the same partitions and settings" command=${create} />`}`;
}

/**
 * A topic as it was before the deletion at this offset.
 * @param {string} name
 * @param {number} offset
 */
function useTopicBefore(name, offset) {
  return useRead(`/v1/topics/${encodeURIComponent(name)}?at=${offset}`, true).data;
}

/**
 * Until when running brokers keep the records of a topic that was deleted at this time, and how long that is from now.
 * @param {number} time
 * @param {number} offset
 * @param {any[]} partitions  those that it had
 */
function useDeadline(time, offset, partitions) {
  const broker = partitions[0]?.leader ?? partitions[0]?.replicas[0];
  const { data } = useRead(`/v1/brokers/${broker ?? "default"}/configs?at=${offset}`, true);
  const delay = data?.configs.find((/** @type {any} */ it) => it.name === DELETE_DELAY && !it.assumed)?.value;
  const deadline = time + Number(delay ?? DELETE_DELAY_DEFAULT_MS);
  const basis =
    delay === undefined
      ? html`, unless their files set another <code>${DELETE_DELAY}</code>`
      : html` (<code>${DELETE_DELAY}</code>${broker !== undefined && ` of broker ${broker}`})`;
  const [now, setNow] = useState(Date.now());
  const isOver = now >= deadline;
  useEffect(() => {
    const timer = isOver ? undefined : setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(timer);
  }, [isOver]);
  return { deadline, basis, leftMs: deadline - now };
}

/** @param {{ time: number, offset: number, partitions: any[] }} props */
function RemainingRecords({ time, offset, partitions }) {
  const { deadline, basis, leftMs } = useDeadline(time, offset, partitions);
  return leftMs <= 0
    ? html`<p>Running brokers deleted its records at ${when(deadline)}${basis}.${" "}
      A broker that was stopped before then still has them: keep it stopped.</p>`
    : html`<p class="band bad"><b>Stop a broker now to save the records.</b> Brokers still have them, and delete them in${" "}
      ${roughly(leftMs)}, at ${when(deadline)}${basis}. Do not create the topic again.</p>
      <${Holders} partitions=${partitions} />`;
}

/**
 * The brokers whose replicas of a deleted topic were in sync, those with the most first.
 * @param {{ partitions: any[] }} props
 */
function Holders({ partitions }) {
  const brokers = /** @type {any[]} */ (useRead("/v1/brokers").data?.brokers ?? []);
  const replicas = Map.groupBy(
    partitions.flatMap((it) => it.isr),
    (id) => id,
  );
  const count = (/** @type {any} */ broker) => replicas.get(broker.id)?.length ?? 0;
  const rows = brokers.filter((it) => count(it) > 0).toSorted((a, b) => count(b) - count(a));
  if (rows.length === 0) return null;
  /** @type {import("./parts.js").Column[]} */
  const columns = [
    { label: "Broker", cell: (it) => html`<${BrokerLink} id=${it.id} />` },
    { label: "Has", cell: (it) => `${number(count(it))} of ${many(partitions.length, "partition")}` },
    {
      label: "Effect of a stop on other topics",
      cell: (it) => (it.fenced ? "It is down: keep it stopped." : html`<${StopVerdict} id=${it.id} />`),
    },
  ];
  return html`
    <${Table} label="Brokers that have the records" columns=${columns} rows=${rows.slice(0, HOLDERS_MAX)}
      keyOf=${(/** @type {any} */ it) => it.id} />
    ${count(rows[0]) < partitions.length && html`<p class="note">No broker has all partitions. The next command names the brokers to stop.</p>`}`;
}

/** @param {{ id: number }} props */
function StopVerdict({ id }) {
  const { data, problem } = useRead(`/v1/brokers/${id}/can-stop`);
  if (data === null) return problem === null ? "…" : "unknown";
  const effects = [...data.reasons, ...data.warnings].map((text) => ` ${text}.`);
  if (!data.can_stop) return html`<${State} is="bad">It cannot be stopped safely.<//>${effects}`;
  return html`<${State} is=${effects.length > 0 ? "attention" : "good"}>It can be stopped.<//>${effects}`;
}

/**
 * The newest deletion among these entries, while it can be undone with the records.
 * @param {{ entries: import("./changes_list.js").Entry[] }} props  entries: the newest first
 */
export function RecentDeletion({ entries }) {
  const changes = entries.flatMap((entry) => entry.changes.map((change) => ({ entry, change })));
  const ofTopics = changes.filter(({ change }) => ["topic.create", "topic.delete"].includes(change.action));
  const newest = [...Map.groupBy(ofTopics, ({ change }) => change.key).values()].map((all) => all[0]);
  const first = newest.find((it) => it?.change.action === "topic.delete");
  if (first === undefined) return null;
  return html`<${UndoNotice} key=${first.entry.offset} name=${first.change.key} entry=${first.entry} />`;
}

/** @param {{ name: string, entry: import("./changes_list.js").Entry }} props */
function UndoNotice({ name, entry }) {
  const before = useTopicBefore(name, entry.offset);
  const { leftMs } = useDeadline(entry.time, entry.offset, before?.partitions ?? []);
  if (leftMs <= 0 || !before?.partitions.length) return null;
  return html`<p class="band attention">Topic <${TopicLink} name=${name} /> was deleted at ${when(entry.time)} by ${who(entry)}.${" "}
    <a href=${link("topics", name)}>Its records can be saved</a> for ${roughly(leftMs)}.</p>`;
}
