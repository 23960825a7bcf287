// The scroll position of each entry of the browser's history, for Back, Forward and a reload.
//
// A position is saved at the moment when its entry is left. An entry that was left by Back or Forward cannot be changed
// any more, so the entry holds only an id, and the positions are in the session storage of the tab.

/** Browsers keep at most so many entries for a tab. */
const POSITIONS_MAX = 100;
const STORAGE_KEY = "yakt.positions";
/** The parts of a screen that wait for a response, and move the others when it comes. */
const LOADING_PARTS = ".wait, .old, .notice.bad";

/** By entry id, in the order in which the entries were left. */
const positions = loadPositions();
let entryId = "";
/**
 * Set until the screen is complete and at its saved position. `reached` is less than `target` while the screen is too short.
 * @type {{ target: number, reached: number } | null}
 */
let restoration = null;
const renderObserver = new MutationObserver(() => {
  if (scrollToTarget() && document.querySelector(LOADING_PARTS) === null) endRestoration();
});

/** Restores the position after a reload, and saves it before the next one. */
export function keepReadingPosition() {
  // The browser would restore it only once, before the responses are there.
  history.scrollRestoration = "manual";
  enterHistoryEntry(false);
  addEventListener("scroll", () => {
    if (scrollY !== restoration?.reached) endRestoration();
  });
  addEventListener("input", endRestoration);
  addEventListener("pagehide", storePositions);
  // A browser can discard a hidden tab without another event.
  document.addEventListener("visibilitychange", storePositions);
}

/**
 * Saves the position of the entry that was left, and restores that of the current one. Must be called before the screen of
 * the current entry is rendered.
 * @param {boolean} isOtherScreen  without a saved position, the page scrolls to the top
 */
export function enterHistoryEntry(isOtherScreen) {
  if (history.state?.entryId === entryId) return;
  if (entryId !== "") savePosition();
  endRestoration();
  if (history.state?.entryId === undefined) {
    history.replaceState({ ...history.state, entryId: Math.random().toString(36) }, "");
  }
  entryId = history.state.entryId;
  const target = positions.get(entryId);
  if (target !== undefined) {
    restoration = { target, reached: 0 };
    scrollToTarget();
    renderObserver.observe(document, { subtree: true, childList: true, attributes: true, characterData: true });
  } else if (isOtherScreen) {
    scrollTo(0, 0);
  }
}

/** Scrolls as far as the screen allows. Returns whether it is at the target. */
function scrollToTarget() {
  if (restoration === null) return false;
  scrollTo(0, restoration.target);
  restoration.reached = scrollY;
  // A zoomed page scrolls by fractions of a pixel.
  return Math.abs(scrollY - restoration.target) < 1;
}

function endRestoration() {
  restoration = null;
  renderObserver.disconnect();
}

function savePosition() {
  positions.delete(entryId);
  positions.set(entryId, restoration?.target ?? scrollY);
  const oldestId = positions.keys().next().value;
  if (positions.size > POSITIONS_MAX && oldestId !== undefined) positions.delete(oldestId);
}

function storePositions() {
  savePosition();
  try {
    sessionStorage.setItem(STORAGE_KEY, JSON.stringify([...positions]));
  } catch {
    // The user has blocked the storage: a reload begins at the top.
  }
}

/** @returns {Map<string, number>} */
function loadPositions() {
  try {
    return new Map(JSON.parse(sessionStorage.getItem(STORAGE_KEY) ?? "[]"));
  } catch {
    return new Map();
  }
}
