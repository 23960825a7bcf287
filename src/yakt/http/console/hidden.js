// What the screen leaves out for lack of an ACL. Each read of the screen reports that here, and the page shows one note for all.

import { address } from "./address.js";
import { observable } from "./observable.js";

/**
 * @typedef {object} HiddenPart
 * @property {string} name  in words
 * @property {string} permission  the missing ACL
 */

const AUTHORS = "authors of changes";
/** The kinds that a response can leave out: their name, and the actions of the changes that have them. */
const KINDS = /** @type {Record<string, [string, RegExp]>} */ ({
  topics: ["other topics", /topic|partition/],
  topic_configs: ["settings of topics", /config|topic(?!\.delete)/],
  group_configs: ["settings of groups", /config/],
  broker_configs: ["settings of brokers", /config/],
  quotas: ["quotas", /quota/],
  tokens: ["delegation tokens", /token/],
  brokers: ["brokers", /broker/],
  controllers: ["controllers", /quorum|controller|feature/],
  acls: ["ACLs", /acl/],
  users: ["users", /credential/],
  producer_ids: ["producer ids", /producer_ids/],
  authors: [AUTHORS, /./],
});
/** The kinds that the changes of a topic can have. */
const KINDS_OF_TOPICS = ["topics", "topic_configs", "acls", "authors"];
/** What a refused route would have shown, unless its name says so. The first match applies. */
const ROUTES = /** @type {[RegExp, string][]} */ ([
  [/^disks|[?&](sizes=true|sort=size)/, "sizes"],
  [/^topics\/[^?]+\/configs/, "settings of topics"],
  [/^brokers\/[^?]+\/configs/, "settings of brokers"],
  [/^topics\//, "this topic"],
  [/^moves\/plan/, "plans"],
  [/^cluster/, "figures of the cluster"],
  [/^health/, "problems"],
  [/^quorum/, "controllers"],
  [/^acls/, "ACLs"],
  [/^(audit|diff)/, "changes"],
]);

/** @type {Map<object, HiddenPart[]>} */
const partsByReader = new Map();

export const hidden = observable({ parts: /** @type {HiddenPart[]} */ ([]) });

export const areAuthorsHidden = () => hidden.now.parts.some((it) => it.name === AUTHORS);

/**
 * What a read lacks of that which it has asked for.
 * @param {string} path
 * @param {any} data
 * @param {import("./fetch_route.js").Problem | null} problem
 * @returns {HiddenPart[]}
 */
export function findHiddenParts(path, data, problem) {
  const route = path.replace("/v1/", "");
  if (problem?.permission !== undefined) {
    const name = ROUTES.find(([pattern]) => pattern.test(route))?.[1] ?? route.replace(/\W.*/, "");
    return [{ name, permission: problem.permission }];
  }
  const query = new URLSearchParams(route.split("?")[1]);
  const actions = query.get("action");
  // On the screen of a topic, only its own route says whether this very topic, or its settings, are hidden.
  const topic = address.now.screen === "topics" ? address.now.name : "";
  const isOfAllTopics = topic !== "" && !route.startsWith("topics/");
  const isAskedFor = (/** @type {string} */ kind) =>
    (actions === null || (KINDS[kind]?.[1].test(actions) ?? true)) &&
    (!query.has("topic") || KINDS_OF_TOPICS.includes(kind)) &&
    !(isOfAllTopics && kind.startsWith("topic"));
  return /** @type {{ kind: string, permission: string }[]} */ (data?.hidden ?? [])
    .filter(({ kind }) => isAskedFor(kind))
    .map(({ kind, permission }) => ({
      name: KINDS[kind]?.[0] ?? kind,
      permission: permission.replace("the topic", `topic ${topic}`),
    }));
}

/**
 * @param {object} reader  its identity
 * @param {HiddenPart[]} parts  empty: it lacks nothing, or the screen no longer has this read
 */
export function reportHidden(reader, parts) {
  if (parts.length > 0) partsByReader.set(reader, parts);
  else if (!partsByReader.delete(reader)) return;
  hidden.update({ parts: [...partsByReader.values()].flat() });
}
