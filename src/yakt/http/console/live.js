// The stream of changes: one for the page, closed while the tab is hidden.

import { routeUrl } from "./address.js";
import { observable } from "./observable.js";

/**
 * @typedef {object} Live
 * @property {"on" | "off" | "lost"} state  lost: the node does not answer
 * @property {number} commits  grows when something was committed, at most once a second
 * @property {number | null} since  when the connection was lost, milliseconds since 1970
 * @property {{ node: number, role: string, leader: number | null, epoch: number } | null} quorum
 */

const UPDATE_PAUSE_MS = 1000;
const CHECK_EVERY_MS = 5000;
/** A stream that ends is opened again after two seconds, as the node asks for. */
const LOST_AFTER_MS = 4000;

export const live = observable(/** @type {Live} */ ({ state: "off", commits: 0, since: null, quorum: null }));
/** @type {EventSource | null} */
let source = null;
let last = "";
let isWaiting = false;
let losing = 0;

function committed() {
  if (isWaiting) return;
  isWaiting = true;
  setTimeout(() => {
    isWaiting = false;
    live.update({ commits: live.now.commits + 1 });
  }, UPDATE_PAUSE_MS);
}

function open() {
  source = new EventSource(routeUrl(`/v1/watch?routine=true&fold=true${last && `&after=${last}`}`));
  const on = (/** @type {string} */ name, /** @type {(data: any) => void} */ hear) => {
    source?.addEventListener(name, (event) => {
      last = event.lastEventId;
      hear(JSON.parse(event.data));
    });
  };
  const heard = (/** @type {any} */ quorum) => {
    clearTimeout(losing);
    losing = 0;
    live.update({ state: "on", since: null, quorum });
    committed();
  };
  on("hello", heard);
  on("quorum", heard);
  on("change", committed);
  on("reset", committed);
  source.addEventListener("error", () => {
    // Without an earlier connection, the user may only lack the permission for the stream.
    const since = live.now.quorum === null ? null : Date.now();
    if (losing === 0) losing = setTimeout(() => live.update({ state: "lost", since }), LOST_AFTER_MS);
  });
}

function close() {
  source?.close();
  source = null;
}

function attend() {
  if (document.hidden) {
    close();
  } else if (source === null || source.readyState === EventSource.CLOSED) {
    // A browser gives up for good where the answer is not a stream: for want of a right, or an older node.
    close();
    open();
    committed();
  }
}

export function followChanges() {
  document.addEventListener("visibilitychange", attend);
  setInterval(attend, CHECK_EVERY_MS);
  attend();
}
