// One topic: its partitions, settings, access and history.

import { AclTable } from "./access.js";
import { RecentChanges } from "./changes_list.js";
import { TopicState } from "./conditions.js";
import { EarlierDeletion, Gone } from "./deleted_topics.js";
import { number } from "./format.js";
import { CountedChips, PartitionTable } from "./partitions.js";
import { Answer, Command, Heading, quoted, Tabs } from "./parts.js";
import { PolicyOfTopic } from "./policy.js";
import { html, useAddress, useRead } from "./request.js";
import { cleanupPolicy, minIsr, retention, Settings } from "./settings.js";
import { SizeSources, sizeOrUnknown, useSizes } from "./sizes.js";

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
        ? html`<${Gone} name=${name} history=${history} />`
        : html`<${Answer} read=${topic}>${() => html`<${Details} name=${name} route=${route} topic=${it} history=${history} />`}<//>`
    }`;
}

/** @param {{ name: string, route: string, topic: any, history: any }} props  topic: its row of `/v1/topics`, once it is there */
function Details({ name, route, topic: it, history }) {
  const { at } = useAddress();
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
    ${at === null && html`<${EarlierDeletion} name=${name} />`}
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
