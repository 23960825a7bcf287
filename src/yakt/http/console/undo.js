// The command that undoes changes of settings, ACLs, quotas and users.

import { html } from "./request.js";

/**
 * @param {{ offset: number | "OFFSET" }} props  offset: the first one to undo
 */
export const UndoCommand = ({ offset }) => html`
  <pre>yakt restore -c controller.properties --at ${offset}</pre>
  <p class="note">The command only shows a plan. The plan returns settings, ACLs, quotas and users to their state before${" "}
    offset ${offset}, so it also undoes later changes.</p>`;

/** @param {{ about: string, offset: number | "OFFSET", children?: any }} props */
export const Undo = ({ about, offset, children }) => html`
  <details class="command"><summary>${about}</summary><${UndoCommand} offset=${offset} />${children}</details>`;
