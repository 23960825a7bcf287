// The width of a table's column of topic names.

import { useLayoutEffect, useRef } from "./vendor/hooks.js";

/** The widest share of the window that the column takes from the others. */
const WIDTH_MAX = "40vw";
/** For the blank that a line loses where it wraps. */
const SPARE_PIXELS = 8;

/**
 * Gives the column with the class `topic` the width of its longest name. A browser narrows a column with a width only when
 * all others have wrapped. CSS alone cannot take that width from the content.
 * @param {any[]} rows  the names are measured again when they change
 * @returns {{ current: HTMLTableElement | null }}  the reference for the table
 */
export function useTopicColumnWidth(rows) {
  const table = useRef(/** @type {HTMLTableElement | null} */ (null));
  useLayoutEffect(() => {
    const head = table.current?.querySelector("th.topic");
    if (!(head instanceof HTMLElement)) return;
    const names = [...(table.current?.querySelectorAll("td.topic > *") ?? [])];
    const widths = names.map((name) => [...name.getClientRects()].reduce((sum, line) => sum + line.width, 0));
    head.style.width = `min(${Math.ceil(Math.max(0, ...widths)) + SPARE_PIXELS}px, ${WIDTH_MAX})`;
  }, [rows]);
  return table;
}
