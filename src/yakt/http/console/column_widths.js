// The widths of a table's columns, where they depend on the names in them.

import { useLayoutEffect, useRef } from "./vendor/hooks.js";

/** The widest share of the window that the column takes from the others. */
const WIDTH_MAX = "40vw";
/** For the blank that a line loses where it wraps. */
const SPARE_PIXELS = 8;
/** A word that may have to be broken. */
const LONG_WORD = /\S{25}/;

/**
 * Gives the column with the class `topic` the width of its longest name. A browser narrows a column with a width only when
 * all others have wrapped. Also marks the cells with a long word, because a browser that may break every word breaks the short
 * ones first. CSS alone cannot take either from the content.
 * @param {any[]} rows  the names are measured again when they change
 * @returns {{ current: HTMLTableElement | null }}  the reference for the table
 */
export function useColumnWidths(rows) {
  const table = useRef(/** @type {HTMLTableElement | null} */ (null));
  useLayoutEffect(() => {
    for (const cell of table.current?.querySelectorAll("td") ?? []) {
      cell.toggleAttribute("data-long", LONG_WORD.test(cell.textContent ?? ""));
    }
    const head = table.current?.querySelector("th.topic");
    if (!(head instanceof HTMLElement)) return;
    const names = [...(table.current?.querySelectorAll("td.topic > *") ?? [])];
    const widths = names.map((name) => [...name.getClientRects()].reduce((sum, line) => sum + line.width, 0));
    head.style.width = `min(${Math.ceil(Math.max(0, ...widths)) + SPARE_PIXELS}px, ${WIDTH_MAX})`;
  }, [rows]);
  return table;
}
