// What is different between two moments: what people did first, leaders of partitions folded.

import { go, iso, link } from "./address.js";
import { Differences, isOutage } from "./changes.js";
import { exactly, many } from "./format.js";
import { Answer, Chips } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";
import { TimeField } from "./time_field.js";

const KINDS = /** @type {const} */ ([
  ["", "All"],
  ["topic,partition.add,partition.move", "Topics"],
  ["config,feature", "Settings"],
  ["acl,credential,token,quota", "Access"],
  ["broker,controller,quorum", "Brokers and controllers"],
]);
const ALL =
  "topic,partition.add,partition.remove,partition.move,config,quota,acl,credential,token,feature,broker,controller,quorum";

export function Difference() {
  const { at, mark } = useAddress();
  const [from = null, to = null] =
    mark === null ? [at] : [mark, at].toSorted((a, b) => (a ?? Infinity) - (b ?? Infinity));
  return html`
    <h1>Difference</h1>
    <form class="filters" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}>
      <label class="field">From <${TimeField} value=${from} set=${(/** @type {number | null} */ ms) => go({ mark: ms, at: to })} /></label>
      <label class="field">To (empty: now) <${TimeField} value=${to} set=${(/** @type {number | null} */ ms) => go({ mark: from, at: ms })} /></label>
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
  const changes = /** @type {import("./changes_list.js").Change[]} */ (leaders.data?.changes ?? []);
  const [outages, moved] = [changes.filter(isOutage), changes.filter((it) => !isOutage(it))];
  const log = new URLSearchParams({ from: iso(from), ...(to === null ? {} : { to: iso(to) }) });
  return html`
    <${Chips} name="action" label="Kind of change" choices=${KINDS} />
    <p class="note">From ${exactly(from)} to ${to === null ? "now" : exactly(to)}. What was undone in between is under${" "}
      <a href=${link("changes", "", Object.fromEntries(log))}>changes</a>.</p>
    <${Answer} read=${read}>${(/** @type {any} */ it) => html`<${Differences} changes=${[...outages, ...it.changes]} more=${it.more} />`}<//>
    ${
      moved.length > 0 &&
      html`<details class="command"><summary>${many(moved.length + leaders.data.more, "topic")} with another partition leader</summary>
        <${Differences} changes=${moved} more=${leaders.data.more} /></details>`
    }`;
}
