// Templates, hooks, and the node's answers.

import { address, asOf, routeUrl } from "./address.js";
import { live } from "./live.js";
import { useLayoutEffect, useRef, useState } from "./vendor/hooks.js";
import htm from "./vendor/htm.js";
import { h } from "./vendor/preact.js";

export const html = htm.bind(h);

/** What changes without a commit, and so is asked again and again. */
const WITHOUT_COMMITS =
  /^\/v1\/(health|quorum|moves(?!\/plan)|brokers\/\d+\/can-stop|disks|(topics|partitions)\?.*(sizes=true|sort=size))/;
const ASK_EVERY_MS = 5000;

/** So many answers are kept, for the Back button. */
const ANSWERS_MAX = 30;
/** @type {Map<string, any>} */
const answers = new Map();

/**
 * Why there is no answer. A status of 0: the node was not reached.
 * @typedef {{ status: number, text: string, oldest: { offset: number, time: number } | null }} Problem
 */
/**
 * What is known of a route: its newest answer, and why there is none.
 * @typedef {{ data: any, problem: Problem | null, isOld?: boolean }} Read  isOld: it is of another moment or filter
 */

export class RequestError extends Error {
  /** @param {Problem} problem */
  constructor(problem) {
    super(problem.text);
    this.problem = problem;
  }
}

/**
 * Asks a route of this node.
 * @param {string} path
 * @param {AbortSignal} [signal]  ends it: the answer is not wanted any more
 * @returns {Promise<any>}
 */
export async function ask(path, signal) {
  let response;
  try {
    response = await fetch(routeUrl(path), { headers: { accept: "application/json" }, signal });
  } catch {
    throw new RequestError({ status: 0, text: "This node does not answer.", oldest: null });
  }
  const body = await response.json().catch(() => ({}));
  if (!response.ok) {
    const text = body.error ?? `${response.status} ${response.statusText}`;
    throw new RequestError({ status: response.status, text, oldest: body.oldest ?? null });
  }
  return body;
}

/**
 * Reads a route for the moment that the page shows; now, again after each commit. What was read stays while the next
 * answer is under way, and an answer that takes longer than the next commit is waited for.
 * @param {string | null} route  null: nothing is asked
 * @param {boolean} [isFinal]  a commit is no reason to ask again
 * @returns {Read}
 */
export function useRead(route, isFinal = false) {
  const { at } = useAddress();
  const path = route === null ? null : asOf(route, at);
  const kept = () => ({
    route,
    path,
    data: answers.get(path ?? "") ?? null,
    problem: /** @type {Problem | null} */ (null),
  });
  const [read, setRead] = useState(kept);
  const commits = useLive().commits;
  const turn = at === null && (!isFinal || read.problem !== null) ? commits : 0;
  const look = useRef(() => {});
  // A layout effect asks at once; other effects wait until the browser has painted.
  useLayoutEffect(() => {
    const gone = new AbortController();
    let isAsking = false;
    let isBehind = false;
    const keep = (/** @type {any} */ data, /** @type {Problem | null} */ problem) => {
      if (gone.signal.aborted || path === null) return;
      if (data !== null) remember(path, data);
      // What was there is shown on while the node cannot be reached.
      const old = problem === null || problem.status === 0;
      setRead((last) => ({ route, path, data: data ?? (old && last.path === path ? last.data : null), problem }));
      isAsking = false;
      if (isBehind) look.current();
    };
    look.current = () => {
      isBehind = isAsking;
      if (isAsking || path === null) return;
      isAsking = true;
      ask(path, gone.signal).then(
        (data) => keep(data, null),
        (error) => keep(null, error.problem),
      );
    };
    const isTimed = at === null && WITHOUT_COMMITS.test(path ?? "");
    const timer = isTimed ? setInterval(() => document.hidden || look.current(), ASK_EVERY_MS) : 0;
    return () => {
      clearInterval(timer);
      gone.abort();
    };
  }, [path]);
  useLayoutEffect(() => look.current(), [path, turn]);
  if (read.path === path) return read;
  const known = kept();
  if (known.data !== null) return known;
  const isSame = read.route?.split("?")[0] === route?.split("?")[0];
  return isSame ? { ...read, problem: null, isOld: true } : known;
}

/**
 * @param {string} path
 * @param {any} data
 */
function remember(path, data) {
  answers.delete(path);
  answers.set(path, data);
  const oldest = answers.keys().next().value;
  if (answers.size > ANSWERS_MAX && oldest !== undefined) answers.delete(oldest);
}

/** What the page shows. */
export function useAddress() {
  const [now, setNow] = useState(address.now);
  useLayoutEffect(() => address.listen(setNow), []);
  return now;
}

/** What the stream of changes says now. */
export function useLive() {
  const [now, setNow] = useState(live.now);
  useLayoutEffect(() => live.listen(setNow), []);
  return now;
}
