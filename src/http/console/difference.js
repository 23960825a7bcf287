// What is different between two moments: what people did first, leaders of partitions folded.

import { go, iso, link } from "./address.js";
import { Differences } from "./changes.js";
import { exactly, fieldTime, many } from "./format.js";
import { Answer, Chips } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";

const KINDS = /** @type {const} */ ([
  ["", "All"],
  ["topic,partition.add,partition.move", "Topics"],
  ["config,feature", "Settings"],
  ["acl,credential,token,quota", "Access"],
  ["broker,controller,quorum", "Brokers and controllers"],
]);
const ALL =
  "topic,partition.add,partition.remove,partition.move,config,quota,acl,credential,token,feature,broker,controller,quorum";

/** @param {{ label: string, value: number | null, set: (ms: number | null) => void }} props */
const Moment = ({ label, value, set }) => html`
  <label class="field">${label}
    <input type="datetime-local" step="1" value=${value === null ? "" : fieldTime(value)}
      onChange=${(/** @type {any} */ event) => set(event.target.value ? new Date(event.target.value).getTime() : null)} /></label>`;

export function Difference() {
  const { at, mark } = useAddress();
  const [from = null, to = null] =
    mark === null ? [at] : [mark, at].toSorted((a, b) => (a ?? Infinity) - (b ?? Infinity));
  return html`
    <h1>Difference</h1>
    <form class="filters" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}>
      <${Moment} label="From" value=${from} set=${(/** @type {number | null} */ ms) => go({ mark: ms, at: to })} />
      <${Moment} label="To (empty: now)" value=${to} set=${(/** @type {number | null} */ ms) => go({ mark: from, at: ms })} />
    </form>
    ${
      from === null
        ? html`<p class="none">Choose a moment here, or in the bar above: this screen shows the differences from then to now.</p>`
        : html`<${Between} from=${from} to=${to} />`
    }`;
}

/** @param {{ from: number, to: number | null }} props */
function Between({ from, to }) {
  const { query } = useAddress();
  const kinds = query.get("action") ?? "";
  const span = `from=${iso(from)}${to === null ? "" : `&to=${iso(to)}`}`;
  const read = useRead(`/v1/diff?limit=500&action=${kinds || ALL}&${span}`);
  const leaders = useRead(kinds === "" ? `/v1/diff?limit=200&action=partition.leader&${span}` : null);
  const moved = leaders.data;
  const log = new URLSearchParams({ from: iso(from), ...(to === null ? {} : { to: iso(to) }) });
  return html`
    <${Chips} name="action" label="Kind of change" choices=${KINDS} />
    <p class="note">From ${exactly(from)} to ${to === null ? "now" : exactly(to)}. What was undone in between is under${" "}
      <a href=${link("changes", "", Object.fromEntries(log))}>changes</a>.</p>
    <${Answer} read=${read}>${(/** @type {any} */ it) => html`<${Differences} changes=${it.changes} more=${it.more} />`}<//>
    ${
      moved !== null &&
      moved.changes.length > 0 &&
      html`<details class="command"><summary>${many(moved.changes.length + moved.more, "topic")} with another partition leader</summary>
        <${Differences} changes=${moved.changes} more=${moved.more} /></details>`
    }`;
}
