// The field for a moment. It is a text field: a browser's date picker takes a third of the time of the first screen.

import { iso } from "./address.js";
import { ask } from "./fetch_route.js";
import { exactly, fieldTime, zone } from "./format.js";
import { html } from "./request.js";
import { useEffect, useState } from "./vendor/hooks.js";

/**
 * Lets the node read a time, in the browser's zone. Fails with the reason if the text is not a valid time.
 * @param {string} text
 * @returns {Promise<{ time: number, is_relative: boolean }>}
 */
async function readTime(text) {
  const inZoneOf = (/** @type {number} */ ms) => ask(`/v1/time?${new URLSearchParams({ text, zone: zone(ms) })}`);
  const read = await inZoneOf(Date.now());
  // Daylight saving time may have begun or ended since then.
  return zone(read.time) === zone(Date.now()) ? read : inZoneOf(read.time);
}

/**
 * A typed time as the value of a query, or why it is invalid. A relative time stays relative, so that lists follow along.
 * @param {string | null} text
 * @returns {{ value: string, wrong: string, isRead: boolean }}
 */
export function useTypedTime(text) {
  const [last, setLast] = useState({ text: "", value: "", wrong: "" });
  useEffect(() => {
    if (!text) return;
    let isWanted = true;
    readTime(text).then(
      (read) => isWanted && setLast({ text, value: read.is_relative ? text : iso(read.time), wrong: "" }),
      (error) => isWanted && setLast({ text, value: "", wrong: error.message }),
    );
    return () => {
      isWanted = false;
    };
  }, [text]);
  return text ? { ...last, isRead: last.text !== "" } : { value: "", wrong: "", isRead: true };
}

/**
 * @param {{ value: number | null, set: (ms: number | null) => void, label?: string }} props  null: now. `set` can throw
 *   the reason why it does not take a time.
 */
export function TimeField({ value, set, label }) {
  const [typed, type] = useState(/** @type {string | null} */ (null));
  const edit = (/** @type {any} */ { target }) => {
    target.setCustomValidity("");
    type(target.value);
  };
  const choose = async (/** @type {any} */ { target }) => {
    const text = target.value;
    try {
      const time = /^\s*(now)?\s*$/i.test(text) ? null : (await readTime(text.trim())).time;
      // The node's clock decides, because the browser's can be behind it.
      const isFuture = time !== null && time > Date.now() && time > (await readTime("now")).time;
      if (target.value !== text) return;
      if (isFuture) throw new Error(`${exactly(time)} is in the future.`);
      set(time);
      type(null);
    } catch (error) {
      target.setCustomValidity(/** @type {Error} */ (error).message);
      target.reportValidity();
    }
  };
  return html`
    <input type="text" class="time-field" aria-label=${label} placeholder="date, 10:00 or -2h" autocomplete="off" spellcheck="false"
      value=${typed ?? (value === null ? "" : fieldTime(value))} onInput=${edit} onChange=${choose} />`;
}
