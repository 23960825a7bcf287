// Deleted topics: who deleted them, how long their records can be saved, and how to bring them back.

import { go, iso, link } from "./address.js";
import { exactly, many, number, roughly, tool, when, who } from "./format.js";
import { Answer, BrokerLink, Command, quoted, State, Table, TopicLink } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";
import { useEffect, useState } from "./vendor/hooks.js";

/** How long running brokers keep the files of a deleted topic, and Kafka's default for it. */
const DELETE_DELAY = "log.segment.delete.delay.ms";
const DELETE_DELAY_DEFAULT_MS = 60_000;
/** So many brokers that have the records of a deleted topic are listed. */
const HOLDERS_MAX = 5;
/** So many deleted topics are named in a notice. */
const NAMES_MAX = 10;
/** The deletions whose records may still exist. */
const RECENT_DELETIONS = "/v1/audit?action=topic.delete&from=-1d&fold=true";

/** @typedef {import("./changes_list.js").Entry} Entry */

/**
 * A topic that does not exist.
 * @param {{ name: string, history: any }} props
 */
export function Gone({ name, history }) {
  const { at } = useAddress();
  // No topic has this character, and the node's filter would read the name as a pattern.
  const isPattern = name.includes("*");
  const query = new URLSearchParams({ topic: name, action: "topic.delete", limit: "1" });
  const deletion = useRead(isPattern ? null : `/v1/audit?${query}`);
  const missing = html`<p class="band" role="alert">Topic <code>${name}</code> ${at === null ? "does not exist" : `did not exist at ${when(at)}`}.${" "}
    <a href=${link("topics")}>All topics</a></p>`;
  if (isPattern) return missing;
  return html`
    <${Answer} read=${deletion}>${(/** @type {{ entries: Entry[] }} */ { entries: [entry] }) =>
      entry === undefined
        ? missing
        : html`
        <p class="band" role="alert">Deleted <${DeletedBy} entry=${entry} /></p>
        <${BringBack} name=${name} offset=${entry.offset} time=${entry.time} />`}<//>
    <h2>History</h2>${history}`;
}

/** @param {{ entry: Entry }} props */
const DeletedBy = ({ entry }) => html`
  <time title=${exactly(entry.time)}>${when(entry.time)}</time> by ${[who(entry), tool(entry)].filter(Boolean).join(", ")}.${" "}
  <button type="button" onClick=${() => go({ at: entry.time - 1 })}>Show it as it was before</button>`;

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
  const [first] = partitions;
  const factor = first === undefined ? 1 : first.replicas.length - first.removing.length;
  const create = `kafka-topics.sh --bootstrap-server BROKER --create --topic ${quoted(name)} \\
  --partitions ${partitions.length} --replication-factor ${factor}${config.join("")}`;
  return html`
    <h2>How to bring it back</h2>
    <${RemainingRecords} time=${time} offset=${offset} partitions=${partitions} advice="Do not create the topic again." />
    <${Command} about="Find the brokers that still have its records"
      command=${`yakt restore -c controller.properties --topic ${quoted(name)}`} />
    <${Command} about="Restore it with its records, on a stopped broker"
      command=${`yakt strays -c server.properties --topic ${quoted(name)}`} />
    <${Command} about="Restore it without records, with its topic id and settings"
      command=${`yakt restore -c controller.properties --topic ${quoted(name)} --empty --yes`} />
    ${partitions.length > 0 && !before.hidden && html`<${Command} about="Create it again with the same partitions and settings" command=${create} />`}`;
}

/**
 * A topic as it was before the deletion at this offset.
 * @param {string} name
 * @param {number} offset
 */
function useTopicBefore(name, offset) {
  return useRead(`/v1/topics/${encodeURIComponent(name)}?at=${offset}`, { isFinal: true }).data;
}

/**
 * How long running brokers keep the records of a deleted topic.
 * @param {string | null} route  the settings of a broker
 */
function useDeleteDelay(route) {
  const { data } = useRead(route, { isFinal: true });
  const delay = data?.configs.find((/** @type {any} */ it) => it.name === DELETE_DELAY && !it.assumed)?.value;
  return { delayMs: Number(delay ?? DELETE_DELAY_DEFAULT_MS), isKnown: delay !== undefined };
}

/**
 * The time. The component is rendered every second until this deadline.
 * @param {number} deadline
 */
function useClockUntil(deadline) {
  const [, render] = useState({});
  const now = Date.now();
  const isOver = now >= deadline;
  useEffect(() => {
    const timer = isOver ? undefined : setInterval(() => render({}), 1000);
    return () => clearInterval(timer);
  }, [isOver]);
  return now;
}

/** @param {{ time: number, offset: number, partitions: any[], advice: string }} props  partitions: those that it had */
function RemainingRecords({ time, offset, partitions, advice }) {
  const broker = partitions[0]?.leader ?? partitions[0]?.replicas[0];
  const { delayMs, isKnown } = useDeleteDelay(`/v1/brokers/${broker ?? "default"}/configs?at=${offset}`);
  const deadline = time + delayMs;
  const leftMs = deadline - useClockUntil(deadline);
  const basis = isKnown
    ? html` (<code>${DELETE_DELAY}</code>${broker !== undefined && ` of broker ${broker}`})`
    : html`, unless their files set another <code>${DELETE_DELAY}</code>`;
  return leftMs <= 0
    ? html`<p>Running brokers deleted its records at ${when(deadline)}${basis}.${" "}
      A broker that was stopped before then still has them: keep it stopped.</p>`
    : html`<p class="band bad"><b>Stop a broker now to save the records.</b> Brokers still have them, and delete them in${" "}
      ${roughly(leftMs)}, at ${when(deadline)}${basis}. ${advice}</p>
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
 * The deletion of an earlier topic of this name, as when a producer has created it again.
 * @param {{ name: string }} props
 */
export function EarlierDeletion({ name }) {
  const { data } = useRead(`${RECENT_DELETIONS}&limit=1&topic=${encodeURIComponent(name)}`);
  const entry = /** @type {Entry | undefined} */ (data?.entries[0]);
  if (entry === undefined) return null;
  return html`
    <p class="band attention">An earlier topic of this name was deleted <${DeletedBy} entry=${entry} /></p>
    <${EarlierRecords} key=${entry.offset} name=${name} offset=${entry.offset} time=${entry.time} />`;
}

/** @param {{ name: string, offset: number, time: number }} props */
function EarlierRecords({ name, offset, time }) {
  const partitions = useTopicBefore(name, offset)?.partitions ?? [];
  return html`
    <${RemainingRecords} time=${time} offset=${offset} partitions=${partitions} advice="Then stop the client that has created the topic again." />
    <${Command} about="Restore the earlier records as a separate topic, on a stopped broker"
      command=${`yakt strays -c server.properties --topic ${quoted(name)} --separate`} />`;
}

/** All deletions that can still be undone with the records. */
export function RecentDeletions() {
  const { data } = useRead(`${RECENT_DELETIONS}&limit=100`);
  const entries = /** @type {Entry[]} */ (data?.entries ?? []);
  const brokers = /** @type {any[] | undefined} */ (useRead(entries.length > 0 ? "/v1/brokers" : null).data?.brokers);
  const broker = brokers?.find((it) => !it.fenced)?.id ?? "default";
  const { delayMs } = useDeleteDelay(brokers === undefined ? null : `/v1/brokers/${broker}/configs`);
  const now = useClockUntil((entries[0]?.time ?? 0) + delayMs);
  const recent = entries.filter((entry) => entry.time + delayMs > now);
  const isPart = recent.length > 0 && recent.length === entries.length && data.next !== null;
  const first = useRead(
    isPart ? `/v1/audit?action=topic.delete&order=asc&limit=1&from=${iso(now - (now % 1000) - delayMs)}` : null,
  );
  const [newest] = recent;
  const oldest = isPart ? (first.data ?? first.earlier)?.entries[0] : recent.at(-1);
  if (newest === undefined) return null;
  const names = [...new Set(recent.flatMap((entry) => entry.changes.map((change) => change.key)))];
  const count = recent.reduce((sum, entry) => sum + entry.more, names.length);
  const left = oldest === undefined ? "…" : roughly(oldest.time + delayMs - now);
  const [name = ""] = names;
  if (count === 1) {
    return html`<p class="band attention">Topic <${TopicLink} name=${name} /> was deleted at ${when(newest.time)} by ${who(newest)}.${" "}
      <a href=${link("topics", name)}>Its records can be saved</a> for ${left}.</p>`;
  }
  const shown = names.slice(0, NAMES_MAX);
  return html`<p class="band attention">${isPart && "At least "}${many(count, "topic")} were deleted, the last at ${when(newest.time)} by ${who(newest)}:${" "}
    ${shown.map((it, nth) => html`${nth > 0 && ", "}<${TopicLink} name=${it} />`)}
    ${count > shown.length && html` <a href=${link("changes", "", { action: "topic.delete" })}>and ${number(count - shown.length)} more</a>`}.${" "}
    The page of each says how to save its records. The first of them are lost in ${left}.</p>`;
}
