// The stream of changes: one for the page, closed while the tab is hidden.
//
// It is read with `fetch`, because an `EventSource` hides the heartbeats, and so cannot tell a quiet cluster from a node that
// hangs. Every screen is read again after a new connection, so the stream needs no cursor.

import { checkLogin, login, logOut, send } from "./login.js";
import { observable } from "./observable.js";

/**
 * @typedef {object} Live
 * @property {"off" | "on" | "forbidden" | "lost"} state  forbidden: the node refuses the stream,
 *   so screens are read in intervals; lost: the node does not answer
 * @property {number} commits  grows when screens must be read again, at most once a second
 * @property {number} since  when the connection was lost, milliseconds since 1970
 * @property {{ node: number, role: string, leader: number | null, epoch: number } | null} quorum
 * @property {boolean} lacksLeader  the last attempt to confirm the node's state has failed
 */

const STREAM_ROUTE = "/v1/watch?routine=true&fold=true&consistent=false";
const UPDATE_PAUSE_MS = 1000;
const RECONNECT_AFTER_MS = 2000;
const POLL_EVERY_MS = 5000;
/** A stream also ends when the rights of its user change, so one reconnection is no loss yet. */
const LOST_AFTER_MS = 4000;
/** The node sends something every 15 seconds. */
const SILENCE_MAX_MS = 20_000;

export const live = observable(
  /** @type {Live} */ ({ state: "off", commits: 0, since: 0, quorum: null, lacksLeader: false }),
);
/** Ends the stream when the tab is hidden. */
let visibility = new AbortController();
let isUpdateRequested = false;
let lossTimer = 0;

/** Lets the screens be read again. */
export function requestUpdate() {
  if (isUpdateRequested) return;
  isUpdateRequested = true;
  setTimeout(() => {
    isUpdateRequested = false;
    live.update({ commits: live.now.commits + 1 });
  }, UPDATE_PAUSE_MS);
}

/** @param {Partial<Live>} changes */
function setConnected(changes) {
  clearTimeout(lossTimer);
  lossTimer = 0;
  live.update(changes);
  if (login.now.user === null) checkLogin();
  requestUpdate();
}

/**
 * @param {number} since
 * @param {number} delayMs
 */
function setLost(since, delayMs) {
  if (lossTimer === 0) lossTimer = setTimeout(() => live.update({ state: "lost", since }), delayMs);
}

/** @param {string} event  its lines */
function handleEvent(event) {
  const name = /^event: (\w+)/m.exec(event)?.[1];
  if (name === "hello" || name === "quorum") {
    setConnected({ state: "on", quorum: JSON.parse(/^data: (.*)/m.exec(event)?.[1] ?? "{}") });
  } else if (name !== undefined) {
    requestUpdate();
  }
}

/**
 * Reads one stream until it ends, fails or stays silent.
 * @param {AbortSignal} hidden
 * @returns {Promise<number>}  the pause before the next one
 */
async function readStream(hidden) {
  const silence = new AbortController();
  let [heardAt, silenceTimer] = [0, 0];
  const noteContact = () => {
    heardAt = Date.now();
    clearTimeout(silenceTimer);
    silenceTimer = setTimeout(() => silence.abort(), SILENCE_MAX_MS);
  };
  let pauseMs = RECONNECT_AFTER_MS;
  try {
    noteContact();
    const signal = AbortSignal.any([hidden, silence.signal]);
    const response = await send(STREAM_ROUTE, "text/event-stream", signal);
    if (response.status === 401) {
      // The node refuses the stream only to a user who sees nothing at all.
      if (login.now.phase === "admitted") logOut("The ACLs allow nothing without a login.");
      return POLL_EVERY_MS;
    }
    if (response.status === 403) {
      setConnected({ state: "forbidden", quorum: null });
      return POLL_EVERY_MS;
    }
    const reader = response.ok ? response.body?.pipeThrough(new TextDecoderStream()).getReader() : undefined;
    if (reader === undefined) pauseMs = POLL_EVERY_MS;
    let rest = "";
    for (let part = await reader?.read(); part?.done === false; part = await reader?.read()) {
      noteContact();
      const events = (rest + part.value).split("\n\n");
      rest = events.pop() ?? "";
      for (const event of events) {
        // An overloaded node asks for a longer pause.
        pauseMs = Number(/^retry: (\d+)/m.exec(event)?.[1] ?? pauseMs);
        handleEvent(event);
      }
    }
  } catch {
    // A stream that fails is treated as one that ends.
  } finally {
    clearTimeout(silenceTimer);
  }
  if (silence.signal.aborted) setLost(heardAt, 0);
  else if (!hidden.aborted) setLost(Date.now(), LOST_AFTER_MS);
  return pauseMs;
}

async function followWhileVisible() {
  visibility.abort();
  if (document.hidden) {
    if (live.now.state !== "lost") live.update({ state: "off" });
    return;
  }
  visibility = new AbortController();
  const { signal } = visibility;
  while (!signal.aborted) {
    const pauseMs = await readStream(signal);
    await new Promise((resume) => setTimeout(resume, pauseMs));
  }
}

/** Returns the function that ends the stream. */
export function followChanges() {
  document.addEventListener("visibilitychange", followWhileVisible);
  followWhileVisible();
  return () => {
    document.removeEventListener("visibilitychange", followWhileVisible);
    visibility.abort();
    clearTimeout(lossTimer);
    lossTimer = 0;
    live.update({ state: "off", quorum: null });
  };
}
