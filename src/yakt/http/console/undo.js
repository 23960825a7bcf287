// The command that undoes changes of settings, ACLs, quotas and users.

import { html } from "./request.js";

/** @param {{ options: string, children?: any }} props  children: what the plan does */
const RestoreCommand = ({ options, children }) => html`
  <pre>yakt restore -c controller.properties ${options}</pre>
  <p class="note">The command only shows a plan. ${children}</p>`;

/** @param {{ offset: number }} props  offset: that of the request */
export const UndoRequest = ({ offset }) => html`
  <${RestoreCommand} options=${`--request ${offset}`}>The plan takes back this whole request, and leaves what was changed again since.<//>`;

/** @param {{ about: string, options: string, children?: any }} props */
export const Undo = ({ about, options, children }) => html`
  <details class="command"><summary>${about}</summary><${RestoreCommand} options=${options}>${children}<//></details>`;
