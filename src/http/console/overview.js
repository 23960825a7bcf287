// How the cluster is: its problems, its size, and what changed last.

import { link } from "./address.js";
import { RecentChanges } from "./changes_list.js";
import { hostAndPort, many, number } from "./format.js";
import { Answer, BrokerLink, State, TopicLink } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";

/** @param {{ cluster: import("./request.js").Read, health: import("./request.js").Read }} props */
export function Overview({ cluster, health }) {
  const { at } = useAddress();
  const it = cluster.data;
  // No part waits for another one, so that all requests are sent together.
  return html`
    <h1>Overview</h1>
    ${at === null && html`<${Answer} read=${health}>${(/** @type {any} */ found) => html`<${Health} health=${found} />`}<//>`}
    <${Answer} read=${cluster}>${() => html`
      <${Figures} cluster=${it} />
      ${it.controller === null && at === null && html`<p class="note">Without an active controller, these figures are the last known state.</p>`}
      ${it.brokers === 0 && it.controller !== null && at === null && html`<${FirstBroker} cluster=${it.cluster_id} />`}
    `}<//>
    <h2>Recent changes</h2>
    <${RecentChanges} query=${{}} limit=${12} none="No changes yet." />
    ${it !== null && html`<p class="note">Cluster id ${it.cluster_id}, metadata.version ${it.metadata_version ?? "not set"}</p>`}`;
}

/** @param {{ cluster: any }} props */
function Figures({ cluster: it }) {
  const partitions = (/** @type {string} */ state) => link("partitions", "", { state });
  const figures = [
    [
      link("brokers"),
      it.brokers === 0 ? 0 : `${it.live_brokers} of ${it.brokers}`,
      "brokers up",
      it.live_brokers < it.brokers && "attention",
    ],
    [link("controllers"), it.controller ?? "none", "active controller", it.controller === null && "bad"],
    [link("topics"), number(it.topics), "topics"],
    [link("partitions"), number(it.partitions), "partitions"],
    [partitions("offline"), number(it.leaderless_partitions), "offline", it.leaderless_partitions > 0 && "bad"],
    [
      partitions("under_replicated"),
      number(it.under_replicated_partitions),
      "under-replicated",
      it.under_replicated_partitions > 0 && "attention",
    ],
    [partitions("reassigning"), number(it.reassigning_partitions), "reassigning"],
    [partitions("not_preferred"), number(it.not_preferred_partitions), "not led by preferred replica"],
  ];
  return html`<ul class="figures">${figures.map(
    ([href, value, label, level]) =>
      html`<li key=${label}><a href=${href}><b class=${level || ""}>${value}</b> ${label}</a></li>`,
  )}</ul>`;
}

/** Where the objects of a problem are listed. */
const LISTS = /** @type {Record<string, string>} */ ({
  offline_partitions: link("partitions", "", { state: "offline" }),
  under_min_isr_partitions: link("partitions", "", { state: "under_min_isr" }),
  under_replicated_partitions: link("partitions", "", { state: "under_replicated" }),
  fenced_brokers: link("brokers", "", { state: "down" }),
});

/** @param {string} severity */
const level = (severity) => (severity === "critical" ? "bad" : "attention");

/** @param {{ health: any }} props */
export const HealthState = ({ health: { status, problems } }) =>
  problems.length === 0
    ? html`<${State} is="good">Healthy<//>`
    : html`<${State} is=${level(status)}>${many(problems.length, "problem")}<//>`;

/** @param {{ health: any }} props */
function Health({ health }) {
  const { problems } = health;
  const sentence = html`<p class="sentence"><${HealthState} health=${health} /></p>`;
  if (problems.length === 0) return sentence;
  return html`
    ${sentence}
    <ul class="problems">${problems.map((/** @type {any} */ problem) => {
      const lists = { partition: "partitions", broker: "brokers", controller: "controllers", rule: "policy" };
      const list = LISTS[problem.name] ?? link(lists[/** @type {"broker"} */ (problem.object_type)] ?? "");
      const more = problem.objects.length > 0 ? problem.count - problem.objects.length : 0;
      return html`
      <li key=${problem.name} class=${level(problem.severity)}>
        <a class="summary" href=${list}><${State} is=${level(problem.severity)}>${problem.summary}<//></a>
        <span class="objects"><${ProblemObjects} problem=${problem} />${more > 0 && html` <a href=${list}>and ${number(more)} more</a>`}</span>
        <span class="hint">${problem.hint}</span>
      </li>`;
    })}</ul>`;
}

/**
 * What a problem is about; partitions by topic: `orders-{0,1}`.
 * @param {{ problem: { object_type: string, objects: string[] } }} props
 */
function ProblemObjects({ problem: { object_type: kind, objects } }) {
  if (kind === "broker") return objects.map((id, nth) => html`${nth > 0 && ", "}<${BrokerLink} id=${id} />`);
  if (kind !== "partition") return objects.join(", ");
  const topics = Map.groupBy(objects, (name) => name.replace(/-\d+$/, ""));
  return [...topics].map(([topic, names], nth) => {
    const numbers = names.map((name) => name.slice(topic.length + 1)).join(",");
    return html`${nth > 0 && ", "}<span class="together"><${TopicLink} name=${topic} />-${names.length > 1 ? `{${numbers}}` : numbers}</span>`;
  });
}

/** @param {{ cluster: string }} props */
function FirstBroker({ cluster }) {
  const voters = /** @type {any[]} */ (useRead("/v1/quorum").data?.voters ?? []);
  const servers = voters.flatMap(({ endpoint }) => (endpoint === null ? [] : hostAndPort(endpoint)));
  return html`
  <section class="none">
    <p>There is no broker yet. The first one needs the addresses of the controllers in its properties file:</p>
    <pre>controller.quorum.bootstrap.servers=${servers.join(",") || "HOST:PORT"}</pre>
    <p>Format its storage before the first start:</p>
    <pre>kafka-storage.sh format -t ${cluster} -c broker.properties --no-initial-controllers</pre>
  </section>`;
}
