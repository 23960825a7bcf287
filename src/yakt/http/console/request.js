// Templates, hooks, and the reads of screens. Every read reports to `freshness.js` and `hidden.js`.

import { address, asOf } from "./address.js";
import { fetchRoute, isTemporary } from "./fetch_route.js";
import { findNotice, freshness, reportStatus } from "./freshness.js";
import { findHiddenParts, reportHidden } from "./hidden.js";
import { live } from "./live.js";
import { login } from "./login.js";
import { useLayoutEffect, useRef, useState } from "./vendor/hooks.js";
import htm from "./vendor/htm.js";
import { h } from "./vendor/preact.js";

export const html = htm.bind(h);

/** What changes without a commit, and so is asked again and again. */
const WITHOUT_COMMITS = /^\/v1\/(cluster|health|quorum|moves(?!\/plan)|brokers\/\d+\/can-stop)/;
/** The same for sizes. Brokers can take 15 seconds for them, and the screen says when they were measured. */
const SIZES = /^\/v1\/(disks|(topics|partitions)\?.*(sizes=true|sort=size))/;
const ASK_EVERY_MS = 5000;
const RETRY_AFTER_MS = 2000;
/** Data counts as out of date when the request for newer data has taken so long. */
const OVERDUE_AFTER_MS = 5000;

/** So many answers are kept, for the Back button. */
const ANSWERS_MAX = 30;
/** @type {Map<string, { data: any, readAt: number }>} */
const answers = new Map();
// The next user must not see them.
login.listen(({ phase }) => phase === "asking" && answers.clear());

/**
 * What is known of a route.
 * @typedef {object} Read
 * @property {any} data  the newest answer since the screen has asked for this; null: there is none
 * @property {any} earlier  until then, the answer of an earlier visit, moment or filter. Only `Answer` shows it, and marks it.
 * @property {import("./fetch_route.js").Problem | null} problem  why the last request has failed
 * @property {boolean} [isOutdated]  `data` could not be renewed
 * @property {boolean} [isUnconfirmed]
 */
/**
 * @typedef {object} ReadState
 * @property {string | null} path
 * @property {any} data
 * @property {any} earlier
 * @property {number | null} readAt
 * @property {import("./fetch_route.js").Problem | null} problem
 * @property {boolean} isOverdue
 * @property {boolean} isPaused  the tab has been hidden since the data was read, and so has not followed the changes
 * @property {boolean} isUnconfirmed
 */

/**
 * The state before the first answer for a path.
 * @param {string | null} path
 * @param {ReadState | null} last  for the path before
 * @returns {ReadState}
 */
function firstState(path, last) {
  const isSameRoute = last !== null && path !== null && last.path?.split("?")[0] === path.split("?")[0];
  const similar = isSameRoute ? { data: last.data ?? last.earlier, readAt: last.readAt } : { data: null, readAt: null };
  const { data: earlier, readAt } = answers.get(path ?? "") ?? similar;
  return { path, data: null, earlier, readAt, problem: null, isOverdue: false, isPaused: false, isUnconfirmed: false };
}

/**
 * Reads a route for the moment that the page shows; now, again after each commit. What was read stays while the next
 * answer is under way, and an answer that takes longer than the next commit is waited for. A failed request is repeated.
 * @param {string | null} route  null: nothing is asked
 * @param {{ isFinal?: boolean, endsNow?: boolean, pauseMs?: number, isOfHeader?: boolean }} [options]  isFinal: a commit is no
 *   reason to ask again; endsNow: it is one even while the page shows the past; pauseMs: the least time between two requests;
 *   isOfHeader: the screen lacks nothing if it is refused
 * @returns {Read}
 */
export function useRead(route, { isFinal = false, endsNow = false, pauseMs = 0, isOfHeader = false } = {}) {
  const { at } = useAddress();
  const { commits } = useLive();
  const path = route === null ? null : asOf(route, at);
  const state = useRef(/** @type {ReadState | null} */ (null));
  if (state.current?.path !== path) state.current = firstState(path, state.current);
  const current = /** @type {ReadState} */ (state.current);
  const [, render] = useState({});
  const renew = useRef(() => {});
  // A layout effect asks at once; other effects wait until the browser has painted.
  useLayoutEffect(() => {
    if (path === null) return;
    const reader = startReader(current, { pauseMs, isPresent: at === null }, () => render({}));
    renew.current = reader.renew;
    return () => {
      renew.current = () => {};
      reader.stop();
    };
  }, [current]);
  const seenCommits = useRef(commits);
  useLayoutEffect(() => {
    const canChange = ((at === null || endsNow) && !isFinal) || current.problem !== null || current.isUnconfirmed;
    if (canChange && commits !== seenCommits.current) renew.current();
    seenCommits.current = commits;
  }, [commits]);
  const { data, earlier, problem, isOverdue, isPaused, isUnconfirmed } = current;
  const hiddenParts = path === null || isOfHeader ? [] : findHiddenParts(path, data ?? earlier, problem);
  useLayoutEffect(() => {
    reportHidden(state, hiddenParts);
    return () => reportHidden(state, []);
  }, [JSON.stringify(hiddenParts)]);
  const isOutdated = data !== null && (problem !== null || isOverdue || isPaused);
  return { data, earlier, problem, isUnconfirmed, isOutdated };
}

/**
 * Keeps a state current, with one request at a time.
 * @param {ReadState} state
 * @param {{ pauseMs: number, isPresent: boolean }} options
 * @param {() => void} onChange
 */
function startReader(state, { pauseMs, isPresent }, onChange) {
  const path = state.path ?? "";
  const stopped = new AbortController();
  let [isAsking, isBehind] = [false, false];
  let [overdueTimer, retryTimer] = [0, 0];
  const report = () => {
    const { readAt, problem, isOverdue, isUnconfirmed } = state;
    const failure = isTemporary(problem) ? (problem?.text ?? null) : null;
    reportStatus(state, { readAt, failure, isOverdue, isUnconfirmed });
  };
  const update = (/** @type {Partial<ReadState>} */ changes) => {
    if (stopped.signal.aborted) return;
    Object.assign(state, changes);
    report();
    onChange();
  };
  const renew = async () => {
    isBehind = isAsking;
    if (isAsking || stopped.signal.aborted) return;
    isAsking = true;
    clearTimeout(retryTimer);
    if (state.readAt !== null && !SIZES.test(path)) {
      overdueTimer = setTimeout(() => update({ isOverdue: true }), OVERDUE_AFTER_MS);
    }
    const changes = await readOnce(path, stopped.signal);
    clearTimeout(overdueTimer);
    update({ ...changes, isOverdue: false, isPaused: isPresent && document.hidden });
    if (pauseMs > 0) await new Promise((resume) => setTimeout(resume, pauseMs));
    isAsking = false;
    if (isTemporary(state.problem)) retryTimer = setTimeout(renewIfVisible, RETRY_AFTER_MS);
    else if (isBehind || (state.isUnconfirmed && !live.now.lacksLeader)) renew();
  };
  const renewIfVisible = () => document.hidden || renew();
  const isTimed = isPresent && (WITHOUT_COMMITS.test(path) || SIZES.test(path));
  const timer = isTimed ? setInterval(renewIfVisible, ASK_EVERY_MS) : 0;
  const pauseOrResume = () => (document.hidden ? update({ isPaused: isPresent }) : renew());
  document.addEventListener("visibilitychange", pauseOrResume, { signal: stopped.signal });
  report();
  renew();
  const stop = () => {
    clearInterval(timer);
    stopped.abort();
    reportStatus(state, null);
  };
  return { renew, stop };
}

/**
 * What one request changes. Data stays after a failure that may pass, and is dropped after a refusal.
 * @param {string} path
 * @param {AbortSignal} signal
 * @returns {Promise<Partial<ReadState>>}
 */
async function readOnce(path, signal) {
  const readAt = Date.now();
  try {
    const { data, isUnconfirmed } = await fetchRoute(path, signal);
    remember(path, { data, readAt });
    return { data, earlier: null, readAt, problem: null, isUnconfirmed };
  } catch (error) {
    const { problem } = /** @type {import("./fetch_route.js").RequestError} */ (error);
    if (isTemporary(problem)) return { problem };
    answers.delete(path);
    return { data: null, earlier: null, readAt: null, problem, isUnconfirmed: live.now.lacksLeader };
  }
}

/**
 * @param {string} path
 * @param {{ data: any, readAt: number }} answer
 */
function remember(path, answer) {
  answers.delete(path);
  answers.set(path, answer);
  const oldest = answers.keys().next().value;
  if (answers.size > ANSWERS_MAX && oldest !== undefined) answers.delete(oldest);
}

/**
 * @template T
 * @param {{ now: T, listen: (listener: (now: T) => void) => () => void }} source
 */
export function useObservable(source) {
  const [now, setNow] = useState(source.now);
  useLayoutEffect(() => source.listen(setNow), []);
  return now;
}

/** What the page shows. */
export const useAddress = () => useObservable(address);

/** What the stream of changes says now. */
export const useLive = () => useObservable(live);

/** Why the screen is not current; null: it is. */
export const useNotice = () => findNotice(useObservable(freshness), useLive());
