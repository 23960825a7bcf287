// The icons: lines on a grid of 20 by 20. Each stands beside a text, so screen readers skip them.

import { html } from "./request.js";

/** The path of each screen, by its name. */
const PATHS = /** @type {Record<string, string>} */ ({
  Overview: "M3 3h6v8H3zM12 3h5v4h-5zM12 10h5v7h-5zM3 14h6v3H3z",
  Topics: "M10 3l7 3.5-7 3.5-7-3.5zM3 10l7 3.5 7-3.5M3 13.5L10 17l7-3.5",
  Partitions: "M3 4h14v12H3zM7.7 4v12M12.3 4v12",
  Brokers: "M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6h.1M6 14h.1",
  Moves: "M3 6.5h13M13 3.5l3 3-3 3M17 13.5H4M7 10.5l-3 3 3 3",
  Controllers: "M8 3h4v4H8zM2.5 13h4v4h-4zM13.5 13h4v4h-4zM8.5 7l-4 6M11.5 7l4 6M6.5 15h7",
  Access: "M4.5 9h11v8h-11zM7 9V6a3 3 0 0 1 6 0v3M10 12v2",
  Policy: "M10 2.5l6 2.5v5c0 3.5-2.5 6-6 7.5-3.5-1.5-6-4-6-7.5V5zM7.5 10l2 2 3-4",
  Changes: "M10 3a7 7 0 1 0 0 14 7 7 0 0 0 0-14zM10 6v4l3 2",
  Difference: "M10 3v9M5.5 7.5h9M5.5 16h9",
});

/** @param {{ name: string }} props */
export const Icon = ({ name }) =>
  html`<svg class="icon" viewBox="0 0 20 20" aria-hidden="true"><path d=${PATHS[name]} /></svg>`;

/** The icon of the browser's tab, which is loaded already. */
export const Logo = () =>
  html`<img class="logo" alt="" src=${document.querySelector("link[rel=icon]")?.getAttribute("href")} />`;
