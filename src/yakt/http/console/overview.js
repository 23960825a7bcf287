// How the cluster is: its problems, its size, and what changed last.

import { link } from "./address.js";
import { ListedChanges, useAudit } from "./changes_list.js";
import { RecentDeletions } from "./deleted_topics.js";
import { hostAndPort, many, number } from "./format.js";
import { Icon } from "./icons.js";
import { Answer, BrokerLink, State, TopicLink } from "./parts.js";
import { html, useAddress, useLive, useRead } from "./request.js";
import { FirstTopic } from "./topics.js";

/** @param {{ cluster: import("./request.js").Read, health: import("./request.js").Read }} props */
export function Overview({ cluster, health }) {
  const { at } = useAddress();
  const it = cluster.data;
  const voters = /** @type {any[] | undefined} */ (useRead("/v1/quorum").data?.voters);
  const changes = useAudit(new URLSearchParams({ limit: "10" }));
  const isHealthKnown = useIsHealthKnown(health);
  // No part waits for another one, so that all requests are sent together.
  return html`
    <h1>Overview</h1>
    ${at === null && !it?.observer && html`<${RecentDeletions} />`}
    ${at === null && html`<${Answer} read=${health}>${(/** @type {any} */ found) => html`<${Health} health=${found} cluster=${it} isKnown=${isHealthKnown} />`}<//>`}
    <${Answer} read=${cluster}>${(/** @type {any} */ it) => html`
      <${Figures} cluster=${it} voters=${voters?.length} problems=${health.data?.problems ?? []} />
      ${it.brokers === 0 && it.controller !== null && at === null && html`<${FirstBroker} cluster=${it.cluster_id} voters=${voters ?? []} />`}
      ${it.live_brokers > 0 && it.topics === 0 && at === null && html`<${FirstTopic} cluster=${it} />`}
    `}<//>
    ${it?.observer && at === null && html`<${Observer} report=${it.observer} />`}
    <h2>Recent changes</h2>
    <${ListedChanges} read=${changes} query=${{}} none="No changes yet." />
    ${it !== null && html`<p class="note">Cluster id ${it.cluster_id}, metadata.version ${it.metadata_version ?? "not set"}</p>`}`;
}

/**
 * What `yakt observe` cannot know, and whether the cluster could migrate.
 * @param {{ report: any }} props
 */
function Observer({ report: { confirmed_at, gap, migration_obstacles: obstacles, migration_warnings: warnings } }) {
  const findings = [...obstacles.map((/** @type {string} */ it) => `Obstacle: ${it}.`)];
  findings.push(...warnings.map((/** @type {string} */ it) => `Warning: ${it}.`));
  return html`
    <h2>Observer</h2>
    <p class="note">YAKt only reads the metadata log of this cluster. The log has neither the authors of changes nor the heartbeats of brokers.
      ${gap !== null && ` The history has a gap from offset ${gap.from} to ${gap.to}, and begins after it.`}</p>
    ${confirmed_at !== null && html`<p>Migration to YAKt: ${obstacles.length > 0 ? "not possible yet" : "no obstacles found"}.</p>`}
    ${findings.map((text) => html`<p class="note">${text}</p>`)}`;
}

/** @param {{ cluster: any, voters?: number, problems: any[] }} props */
function Figures({ cluster: it, voters, problems }) {
  const votersDown = problems.find((problem) => problem.name === "offline_controllers")?.count ?? 0;
  const down = it.brokers - it.live_brokers;
  // Each past state was written by an active controller, even if the history no longer names it.
  const unled =
    useAddress().at === null
      ? html`<${State} is="bad">${it.observer ? "not reached" : "none is active"}<//>`
      : "the active one is unknown";
  const cards = [
    [
      "Brokers",
      it.brokers,
      it.brokers === 0
        ? "none registered"
        : down === 0
          ? "all up"
          : html`<${State} is="attention">${number(down)} down<//>`,
    ],
    [
      "Controllers",
      voters,
      it.controller === null
        ? unled
        : votersDown > 0
          ? html`<${State} is="attention">${number(votersDown)} down<//>`
          : `node ${it.controller} is active`,
    ],
    ["Topics", it.topics],
    ["Partitions", it.partitions],
  ];
  const states = [
    ["offline", it.leaderless_partitions, "offline", "bad"],
    ["under_replicated", it.under_replicated_partitions, "under-replicated", "attention"],
    ["reassigning", it.reassigning_partitions, "reassigning", ""],
    ["not_preferred", it.not_preferred_partitions, "not led by preferred replica", ""],
  ];
  return html`
    <ul class="figures">${cards.map(
      ([screen, count, detail]) => html`
      <li key=${screen}>
        <a href=${link(screen.toLowerCase())}><span><${Icon} name=${screen} />${screen}</span> <b>${count === undefined ? "–" : number(count)}</b> ${detail}</a>
        ${
          screen === "Partitions" &&
          html`<ul>${states.map(
            ([state, count, label, level]) => html`
            <li key=${state}><a href=${link("partitions", "", { state })}><b class=${count > 0 ? level : ""}>${number(count)}</b> ${label}</a></li>`,
          )}</ul>`
        }
      </li>`,
    )}</ul>`;
}

/** Where the objects of a problem are listed. */
const LISTS = /** @type {Record<string, string>} */ ({
  offline_partitions: link("partitions", "", { state: "offline" }),
  under_min_isr_partitions: link("partitions", "", { state: "under_min_isr" }),
  under_replicated_partitions: link("partitions", "", { state: "under_replicated" }),
  unclean_elections: link("partitions", "", { state: "unclean_election" }),
  fenced_brokers: link("brokers", "", { state: "down" }),
  offline_racks: link("brokers", "", { state: "down" }),
  blocked_moves: link("moves"),
});

/** @param {string} severity */
const level = (severity) => (severity === "critical" ? "bad" : "attention");

/**
 * Whether the page may call the cluster healthy, or count its problems.
 * @param {import("./request.js").Read} health
 */
export const useIsHealthKnown = (health) => useLive().state !== "lost" && health.data !== null && !health.isOutdated;

/** @param {{ health: any, cluster: any }} props  cluster: null while it is unknown */
export function HealthState({ health: { status, problems }, cluster }) {
  if (problems.length > 0) return html`<${State} is=${level(status)}>${many(problems.length, "problem")}<//>`;
  return cluster?.brokers === 0 ? html`<${State} is="muted">No brokers<//>` : html`<${State} is="good">Healthy<//>`;
}

/**
 * The node lists the remedies of causes before those of their consequences.
 * @param {{ problems: any[], remedies: any[] }} health
 */
function causesFirst({ problems, remedies }) {
  const position = (/** @type {any} */ problem) => remedies.findIndex((it) => it.problem === problem.name);
  return problems.toSorted((a, b) => position(a) - position(b));
}

/** @param {{ health: any, cluster: any, isKnown: boolean }} props */
function Health({ health, cluster, isKnown }) {
  return html`
    <p class="verdict">${isKnown ? html`<${HealthState} health=${health} cluster=${cluster} />` : html`<${State} is="muted">Health unknown<//>`}</p>
    ${health.problems.length > 0 && html`<${Problems} problems=${causesFirst(health)} health=${health} />`}
    ${health.notes?.map((/** @type {string} */ note) => html`<p class="note">${note}</p>`)}`;
}

/**
 * A text with the commands of these remedies or steps as code. Other backquotes can be those of a
 * client, and stay text.
 * @param {string} text
 * @param {any[]} remedies
 */
function withCommands(text, remedies) {
  const commands = remedies.flatMap((it) => it.command ?? []);
  if (commands.length === 0) return text;
  const patterns = commands.map((command) => command.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"));
  const parts = text.split(new RegExp(`\`(${patterns.join("|")})\``));
  return parts.map((part, nth) => (nth % 2 === 1 ? html`<code>${part}</code>` : part));
}

/**
 * These problems of the health, one list of their steps, and on request the whole hints.
 * @param {{ problems: any[], health: { remedies: any[], steps: any[], causes: Record<string, string> } }} props
 */
export function Problems({ problems, health: { remedies, steps, causes } }) {
  const ownSteps = steps.filter((step) => problems.some((it) => step.problems.includes(it.name)));
  const firstSteps = ownSteps.filter((it) => !it.is_fallback);
  const fallbacks = ownSteps.filter((it) => it.is_fallback);
  const risk = fallbacks.some((it) => it.can_lose) ? " (can lose data)" : "";
  const remediesOf = (/** @type {any} */ problem) => remedies.filter((it) => it.problem === problem.name);
  // Without a step the hints are the only advice, so they are open.
  return html`
    <${ProblemList} problems=${problems} causes=${causes} />
    <section class="advice">
      ${firstSteps.length > 0 && html`<h2>Next steps</h2><ol>${firstSteps.map((it) => html`<li>${withCommands(it.text, [it])}</li>`)}</ol>`}
      <details open=${firstSteps.length === 0}>
        <summary>Details${fallbacks.length > 0 && `, and the fallbacks: ${fallbacks.map((it) => it.text).join(", ")}${risk}`}</summary>
        ${problems.map((it) => html`<p key=${it.name}><b>${it.summary}.</b> <span class="hint">${withCommands(it.hint, remediesOf(it))}</span></p>`)}
        <p class="note">The packages install docs/ in /usr/share/doc/yakt.</p>
      </details>
    </section>`;
}

/** @param {{ problems: any[], causes: Record<string, string> }} props */
function ProblemList({ problems, causes }) {
  return html`
    <ul class="problems">${problems.map((/** @type {any} */ problem) => {
      const lists = { partition: "partitions", broker: "brokers", controller: "controllers", rule: "policy" };
      const list = LISTS[problem.name] ?? link(lists[/** @type {"broker"} */ (problem.object_type)] ?? "");
      const more = problem.objects.length > 0 ? problem.count - problem.objects.length : 0;
      return html`
      <li key=${problem.name} class=${level(problem.severity)}>
        <a class="summary" href=${list}><${State} is=${level(problem.severity)}>${problem.summary}<//></a>
        <span class="objects"><${ProblemObjects} problem=${problem} />${more > 0 && html` <a href=${list}>and ${number(more)} more</a>`}</span>
        ${problem.name in causes && html`<span class="cause">${causes[problem.name]}</span>`}
      </li>`;
    })}</ul>`;
}

/**
 * What a problem is about; partitions by topic: `orders-{0,1}`.
 * @param {{ problem: { object_type: string, objects: string[] } }} props
 */
function ProblemObjects({ problem: { object_type: kind, objects } }) {
  if (kind !== "partition") {
    // A bare id would read as a count.
    const noun =
      ["broker", "controller", "rack"].includes(kind) && objects.length > 0
        ? `${kind}${objects.length > 1 ? "s" : ""} `
        : "";
    return html`${noun}${objects.map((id, nth) => html`${nth > 0 && ", "}${kind === "broker" ? html`<${BrokerLink} id=${id} />` : id}`)}`;
  }
  const topics = Map.groupBy(objects, (name) => name.replace(/-\d+$/, ""));
  return [...topics].map(([topic, names], nth) => {
    const numbers = names.map((name) => name.slice(topic.length + 1)).join(",");
    return html`${nth > 0 && ", "}<span class="together"><${TopicLink} name=${topic} />-${names.length > 1 ? `{${numbers}}` : numbers}</span>`;
  });
}

/** @param {{ cluster: string, voters: any[] }} props */
function FirstBroker({ cluster, voters }) {
  const servers = voters.flatMap(({ endpoint }) => (endpoint === null ? [] : hostAndPort(endpoint)));
  return html`
  <section class="none">
    <p>There is no broker yet. The first one needs the addresses of the controllers in its properties file:</p>
    <pre>controller.quorum.bootstrap.servers=${servers.join(",") || "HOST:PORT"}</pre>
    <p>Format its storage before the first start:</p>
    <pre>kafka-storage.sh format -t ${cluster} -c broker.properties --no-initial-controllers</pre>
  </section>`;
}
