// One topic: its partitions, settings, access and history. A deleted one says who deleted it, and how to bring it back.

import { AclTable } from "./access.js";
import { go, link } from "./address.js";
import { RecentChanges } from "./changes_list.js";
import { TopicState } from "./conditions.js";
import { exactly, number, roughly, tool, when, who } from "./format.js";
import { CountedChips, PartitionTable } from "./partitions.js";
import { Answer, Command, Heading, quoted, Tabs } from "./parts.js";
import { PolicyOfTopic } from "./policy.js";
import { html, useAddress, useRead } from "./request.js";
import { cleanupPolicy, minIsr, retention, Settings } from "./settings.js";
import { SizeSources, sizeOrUnknown, useSizes } from "./sizes.js";
import { useEffect, useState } from "./vendor/hooks.js";

/** How long running brokers keep the files of a deleted topic, and Kafka's default for it. */
const DELETE_DELAY = "log.segment.delete.delay.ms";
const DELETE_DELAY_DEFAULT_MS = 60_000;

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
    <${PartitionTable} query=${{ topic: name }} none="No partitions match." />`;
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
  const before = useRead(`/v1/topics/${encodeURIComponent(name)}?at=${offset}`).data;
  const partitions = before?.partitions ?? [];
  const config = Object.entries(before?.config ?? {}).map(
    ([key, value]) => ` \\\n  --config ${quoted(`${key}=${value}`)}`,
  );
  const create = `kafka-topics.sh --bootstrap-server BROKER --create --topic ${quoted(name)} \\
  --partitions ${partitions.length} --replication-factor ${partitions[0]?.replicas.length ?? 1}${config.join("")}`;
  return html`
    <h2>How to bring it back</h2>
    <${RemainingRecords} time=${time} offset=${offset} broker=${partitions[0]?.leader ?? partitions[0]?.replicas[0]} />
    <${Command} about="Find the brokers that still have its records"
      command=${`yakt restore -c controller.properties --topic ${quoted(name)}`} />
    <${Command} about="Restore it with its records, on a stopped broker"
      command=${`yakt strays -c server.properties --topic ${quoted(name)}`} />
    <${Command} about="Restore it without records, with its topic id and settings"
      command=${`yakt restore -c controller.properties --topic ${quoted(name)} --empty --yes`} />
    ${partitions.length > 0 && html`<${Command} about="Create it again with the same partitions and settings" command=${create} />`}`;
}

/**
 * How long running brokers keep the records of a topic that was deleted at this time.
 * @param {{ time: number, offset: number, broker?: number }} props  broker: one that had the topic
 */
function RemainingRecords({ time, offset, broker }) {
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
  return isOver
    ? html`<p>Running brokers deleted its records at ${when(deadline)}${basis}.${" "}
      A broker that was stopped before then still has them: keep it stopped.</p>`
    : html`<p class="band bad"><b>Stop a broker now to save the records.</b> Brokers still have them, and delete them in${" "}
      ${roughly(deadline - now)}, at ${when(deadline)}${basis}. Do not create the topic again.</p>`;
}
