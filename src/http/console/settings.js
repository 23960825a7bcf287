// The settings that apply to a topic or a broker: the own ones first, and on request all of them.

import { filter } from "./address.js";
import { setting } from "./format.js";
import { Answer, Field, Table } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";

/** Where a value comes from. */
const SOURCES = /** @type {Record<string, string>} */ ({
  DYNAMIC_TOPIC_CONFIG: "this topic",
  DYNAMIC_BROKER_CONFIG: "this broker",
  DYNAMIC_DEFAULT_BROKER_CONFIG: "all brokers (dynamic)",
  STATIC_BROKER_CONFIG: "controller's file",
  DEFAULT_CONFIG: "default",
});

/** What the controller knows from the registration of a broker. */
const REGISTERED = ["broker.id", "broker.rack", "node.id"];

/** @param {{ name: string, source: string }} it */
const source = (it) =>
  it.source === "STATIC_BROKER_CONFIG" && REGISTERED.includes(it.name)
    ? "broker's registration"
    : (SOURCES[it.source] ?? it.source);

/**
 * @param {{ route: string, own: string }} props  own: the source of values that are set here
 */
export function Settings({ route, own }) {
  const { query } = useAddress();
  const read = useRead(route);
  const isAll = query.get("settings") === "all";
  const value = (/** @type {any} */ it) => (it.sensitive ? "secret" : setting(it.name, it.value ?? undefined));
  /** @type {import("./parts.js").Column[]} */
  const columns = [
    { label: "Setting", cell: (it) => it.name },
    {
      label: "Value",
      cell: (it) => html`<span title=${it.value}>${it.source === own ? html`<b>${value(it)}</b>` : value(it)}</span>`,
    },
    { label: "Default", cell: (it) => (it.sensitive ? "–" : setting(it.name, it.default ?? undefined)) },
    {
      label: "Source",
      cell: (it) => (it.source === own ? html`<b>${source(it)}</b>` : source(it)),
    },
  ];
  return html`
    <${Answer} read=${read}>${(/** @type {any} */ it) => {
      const set = it.configs.filter(
        (/** @type {any} */ config) => config.source !== "DEFAULT_CONFIG" && !config.name.startsWith("yakt."),
      );
      set.sort((/** @type {any} */ a, /** @type {any} */ b) => Number(b.source === own) - Number(a.source === own));
      const words = (query.get("setting") ?? "").toLowerCase();
      const rows = isAll ? it.configs.filter((/** @type {any} */ config) => config.name.includes(words)) : set;
      return html`
      ${isAll && html`<div class="filters"><${Field} name="setting" label="Name of the setting" isSearch=${true} /></div>`}
      ${
        rows.length === 0
          ? html`<p class="none">${isAll ? "No settings match." : "No overrides: the defaults apply."}</p>`
          : html`<${Table} label="Settings" columns=${columns} rows=${rows} keyOf=${(/** @type {any} */ row) => row.name} />`
      }
      <p class="pages"><button type="button" onClick=${() => filter({ settings: isAll ? "" : "all" })}>${
        isAll ? "Show only overrides" : `Show all ${it.configs.length} settings`
      }</button> <span class="note">Controllers do not know the settings in the files of brokers.</span></p>`;
    }}<//>`;
}
