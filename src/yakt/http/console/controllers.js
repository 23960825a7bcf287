// The controllers: which one is active, which follow, and which are down.

import { RecentChanges } from "./changes_list.js";
import { hostAndPort, number, roughly } from "./format.js";
import { Problems } from "./overview.js";
import { Answer, State, sorted, Table } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";

/** Like `/v1/health`: a controller that has lacked records for longer needs attention. */
const BEHIND_AFTER_MS = 5000;
const ABOUT_EPOCH = "A new quorum takes its first epoch from the clock, so the epoch is not the number of elections.";

/**
 * @param {any} it
 * @param {any} quorum
 * @returns {[import("./parts.js").Level, string]}
 */
function state(it, quorum) {
  if (it.id === quorum.leader) return ["good", "active controller"];
  if (it.end_offset === null) {
    return quorum.is_complete
      ? ["bad", "down, or cannot be reached by the active controller"]
      : ["muted", "may be down: its state is unknown without an active controller"];
  }
  if (it.silent_ms !== null && it.silent_ms > BEHIND_AFTER_MS)
    return ["bad", `down: silent for ${roughly(it.silent_ms)}`];
  if (quorum.leader === null) return ["attention", "up, without an active controller"];
  if (it.behind_ms === null || it.behind_ms > BEHIND_AFTER_MS) {
    return ["attention", it.behind_ms === null ? "lagging" : `lagging for ${roughly(it.behind_ms)}`];
  }
  return ["good", "follower"];
}

export function Controllers() {
  const { at } = useAddress();
  const quorum = useRead("/v1/quorum");
  const health = useRead(at === null ? "/v1/health" : null).data;
  const problems = health?.problems.filter((/** @type {any} */ it) => it.object_type === "controller") ?? [];
  const unled = useRead("/v1/cluster").data?.observer
    ? html`<${State} is="bad">Active controller: unknown<//>. The observer does not reach one.`
    : html`<${State} is="bad">Active controller: none<//>. Metadata writes are unavailable; brokers keep running with the metadata they have.`;
  return html`
    <h1>Controllers</h1>
    <${Answer} read=${quorum}>${(/** @type {any} */ it) => html`
      <p class="sentence">${
        it.leader === null
          ? at === null
            ? unled
            : "Active controller: unknown. This node's history does not name it."
          : html`<${State} is="good">Active controller: ${it.leader}<//> in <span title=${ABOUT_EPOCH}>epoch ${it.term}</span>.`
      }
        ${it.voters.length === 1 && " A single controller tolerates no failure: add two controllers."}</p>
      ${at === null && html`<${VotersDown} quorum=${it} />`}
      ${at === null && problems.length > 0 && html`<${Problems} problems=${problems} health=${health} />`}
      <${Replicas} label="Voters" rows=${it.voters} quorum=${it} isPast=${at !== null} />
      ${
        it.observers.length > 0 &&
        html`<h2>Observers</h2><p class="note">Brokers and controllers that follow the metadata log without a vote.</p>
        <${Replicas} label="Observers" rows=${it.observers} quorum=${it} isPast=${at !== null} />`
      }
    `}<//>
    <h2>Controller elections and voters</h2>
    <${RecentChanges} query=${{ action: "quorum,controller" }} limit=${20} none="This node's log has no elections." />`;
}

/** @param {{ quorum: any }} props */
function VotersDown({ quorum }) {
  const down = quorum.voters.filter((/** @type {any} */ it) => state(it, quorum)[0] === "bad").length;
  if (down === 0) return null;
  const voters = quorum.voters.length;
  const spare = voters - down - (Math.floor(voters / 2) + 1);
  const effect = spare < 0 ? "The quorum has no majority." : spare === 0 && "One more failure stops metadata writes.";
  return html`<p class="sentence"><${State} is=${spare < 0 ? "bad" : "attention"}>${down} of ${voters} voters ${down === 1 ? "is" : "are"} down.<//> ${effect}</p>`;
}

/** @param {{ label: string, rows: any[], quorum: any, isPast: boolean }} props */
function Replicas({ label, rows, quorum, isPast }) {
  const { query } = useAddress();
  /** @type {import("./parts.js").Column[]} */
  const columns = [
    { label: "Id", sort: "id", value: (it) => it.id, isNumber: true, cell: (it) => it.id },
    {
      label: "State",
      cell: (it) => {
        if (isPast && it.id !== quorum.leader) return "–";
        const [is, text] = state(it, quorum);
        return html`<${State} is=${is}>${text}<//>`;
      },
    },
    { label: "Address", cell: (it) => (it.endpoint === null ? "–" : hostAndPort(it.endpoint)) },
    {
      label: "Log end offset",
      isNumber: true,
      isWide: true,
      cell: (it) => (it.end_offset === null ? "–" : number(it.end_offset)),
    },
    {
      label: "Lag in records",
      sort: "lag",
      value: (it) => it.lag ?? -1,
      isNumber: true,
      cell: (it) => (it.lag === null ? "–" : number(it.lag)),
    },
  ];
  if (!isPast && rows.some((it) => it.version))
    columns.push({ label: "Version", cell: (it) => it.version ?? "unknown" });
  return html`<${Table} label=${label} columns=${columns} rows=${sorted(rows, columns, query)}
    keyOf=${(/** @type {any} */ it) => `${it.id} ${it.directory_id}`} />`;
}
