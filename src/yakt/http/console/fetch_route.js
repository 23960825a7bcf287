// One request to the node. If no leader confirms the node's state, that state is read all the same, and marked.

import { live, requestUpdate } from "./live.js";
import { errorText, NO_ANSWER, send } from "./login.js";

/** Longer than the node's wait for its leader and for the sizes of brokers together. */
const REQUEST_TIMEOUT_MS = 30_000;
const CONFIRM_AGAIN_AFTER_MS = 2000;
/** The routes that describe the node itself, and need no leader. */
const WITHOUT_LEADER = /^\/v1\/(health|quorum|time)(\?|$)/;
/** How the node says that the leader is what it lacks (`unconfirmed_error` in `read_confirmation.rs`). */
const LACKS_LEADER = "This node cannot confirm";
/** How it says that another node has this part of the history (`history_gap.rs`). That lasts for days. */
const LACKS_HISTORY = "This node has no changes before";
/** The option for the node's own state. */
export const UNCONFIRMED_OPTION = "consistent=false";
/** How the node names a missing ACL (`missing_acl_error` in `required_acls.rs`). */
const MISSING_ACL = / the operation (\w+ on .+?), or /;

/**
 * Why there is no answer. A status of 0: the node was not reached. permission: the ACL that the user lacks.
 * @typedef {{ status: number, text: string, permission?: string }} Problem
 */

export class RequestError extends Error {
  /** @param {Problem} problem */
  constructor(problem) {
    super(problem.text);
    this.problem = problem;
  }
}

/**
 * Whether the same request may succeed later.
 * @param {Problem | null} problem
 */
export const isTemporary = (problem) =>
  problem !== null &&
  ([0, 408, 429].includes(problem.status) || (problem.status >= 500 && !problem.text.startsWith(LACKS_HISTORY)));

/**
 * Asks a route of this node.
 * @param {string} path
 * @param {AbortSignal} [signal]  ends it: the answer is not wanted any more
 * @returns {Promise<{ data: any, isUnconfirmed: boolean }>}
 */
export async function fetchRoute(path, signal) {
  if (WITHOUT_LEADER.test(path) || !live.now.lacksLeader) {
    try {
      return { data: await fetchJson(path, signal), isUnconfirmed: false };
    } catch (error) {
      if (!isForLackOfLeader(error)) throw error;
      awaitLeader();
    }
  }
  const data = await fetchJson(`${path}${path.includes("?") ? "&" : "?"}${UNCONFIRMED_OPTION}`, signal);
  return { data, isUnconfirmed: true };
}

/**
 * The same for an answer that is no part of a screen.
 * @param {string} path
 */
export const ask = async (path) => (await fetchRoute(path)).data;

/**
 * Asks for this node's own history, also if another node has more.
 * @param {string} path  with a query
 */
export const askOwnHistory = (path) => fetchJson(`${path}&${UNCONFIRMED_OPTION}`);

/** @param {unknown} error */
const isForLackOfLeader = (error) =>
  error instanceof RequestError && error.problem.status === 503 && error.message.startsWith(LACKS_LEADER);

/** A failing confirmation can take ten seconds, so one request tries it for all. */
async function awaitLeader() {
  if (live.now.lacksLeader) return;
  live.update({ lacksLeader: true });
  const fails = (/** @type {RequestError} */ error) => isTemporary(error.problem);
  do {
    await new Promise((resume) => setTimeout(resume, CONFIRM_AGAIN_AFTER_MS));
  } while (document.hidden || (await fetchJson("/v1/cluster").then(() => false, fails)));
  live.update({ lacksLeader: false });
  requestUpdate();
}

/**
 * @param {string} path
 * @param {AbortSignal} [signal]
 */
async function fetchJson(path, signal) {
  const signals = [AbortSignal.timeout(REQUEST_TIMEOUT_MS), ...(signal ? [signal] : [])];
  return await fetchBody(path, "application/json", (response) => response.json(), AbortSignal.any(signals));
}

/**
 * @template T
 * @param {string} path
 * @param {string} accept
 * @param {(response: Response) => Promise<T>} read
 * @param {AbortSignal} [signal]
 */
export async function fetchBody(path, accept, read, signal) {
  const response = await send(path, accept, signal).catch(() => null);
  if (response === null) throw new RequestError({ status: 0, text: NO_ANSWER });
  if (!response.ok) {
    const text = await errorText(response);
    throw new RequestError({ status: response.status, text, permission: MISSING_ACL.exec(text)?.[1] });
  }
  return await read(response).catch(() => {
    throw new RequestError({ status: 0, text: "The answer of this node is incomplete." });
  });
}
