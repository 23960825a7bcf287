// Who may do what: ACLs by principal and by topic, users with passwords, and quotas.

import { filter } from "./address.js";
import { number, setting } from "./format.js";
import { PAGE_ROWS, PagedTable, Pages, SECTION_ROWS, usePageRoute } from "./paging.js";
import { Answer, Command, Field, None, State, searchAdvice, Table, Tabs, TopicLink } from "./parts.js";
import { html, useAddress, useRead } from "./request.js";

/** The principal of clients without authentication. */
const ANONYMOUS = "User:ANONYMOUS";

/** @param {any} it */
function resource(it) {
  const kind = it.resource.toLowerCase().replaceAll("_", " ");
  if (it.resource === "CLUSTER") return kind;
  if (it.pattern === "PREFIXED") return html`${kind}s with prefix <code>${it.name}</code>`;
  if (it.name === "*") return `all ${kind}s`;
  return html`${kind} ${it.resource === "TOPIC" ? html`<${TopicLink} name=${it.name} />` : it.name}`;
}

/** @type {import("./parts.js").Column[]} */
const ACL_COLUMNS = [
  {
    label: "Permission",
    sort: "permission",
    value: (it) => it.permission,
    cell: (it) =>
      html`<${State} is=${it.permission === "DENY" ? "bad" : "good"}>${it.permission === "DENY" ? "Deny" : "Allow"}<//>`,
  },
  {
    label: "Principal",
    sort: "principal",
    value: (it) => it.principal,
    cell: (it) => html`
    <button type="button" class="more" title="What may this principal do?" onClick=${() => {
      location.hash = `#/access?principal=${encodeURIComponent(it.principal)}`;
    }}>${it.principal === "User:*" ? "all users" : it.principal}</button>`,
  },
  { label: "Operation", sort: "operation", value: (it) => it.operation, cell: (it) => it.operation },
  { label: "Resource", sort: "resource", value: (it) => `${it.resource} ${it.name}`, cell: resource },
  { label: "Host", cell: (it) => (it.host === "*" ? "any" : it.host) },
];

/**
 * @typedef {object} AccessList
 * @property {string} route  with a question mark
 * @property {string} field  of the answer, which has the rows
 * @property {string} label
 * @property {import("./parts.js").Column[]} columns
 * @property {(row: any) => string} keyOf
 * @property {(row: any) => string} order
 * @property {string} what
 * @property {number} [size]
 * @property {string} [list]
 */

/**
 * A list that the page sorts if one answer has all of it. A longer one is read page by page, in the order of the node.
 * @param {AccessList & { answer: any, none: any }} props
 */
function SortableList({ answer, route, field, ...table }) {
  const rows = answer[field];
  if (answer.next === null) return html`<${PagedTable} rows=${rows} csv=${route} ...${table} />`;
  return html`<${UnsortedList} route=${route} field=${field} sortedMax=${rows.length} ...${table} />`;
}

/** @param {AccessList & { sortedMax: number }} props */
function UnsortedList({ route, field, sortedMax, label, columns, keyOf, what, size = PAGE_ROWS, list }) {
  const read = useRead(usePageRoute(route, size, list));
  const note = html`<span class="note">Only lists of up to ${number(sortedMax)} rows can be sorted.</span>`;
  return html`
    <${Answer} read=${read}>${(/** @type {any} */ it) => html`
      <${Pages} page=${{ count: it[field].length, keys: it[field].map(keyOf), next: it.next }} what=${what} list=${list} csv=${route} note=${note}>
        <${Table} label=${label} columns=${columns.map((column) => ({ ...column, sort: undefined }))} rows=${it[field]} keyOf=${keyOf} />
      <//>`}<//>`;
}

/** @param {any} acl */
const denialsFirst = (acl) =>
  `${acl.permission === "DENY" ? 0 : 1} ${acl.resource} ${acl.name} ${acl.principal} ${acl.operation}`;
/** @param {any} acl */
const byPrincipal = (acl) => `${acl.principal} ${denialsFirst(acl)}`;

/**
 * The ACLs that match. For a topic, a group or a principal, denials come first.
 * @param {{ query: Record<string, string>, none: string, isSection?: boolean }} props  isSection: of another screen
 */
export function AclTable({ query, none, isSection = false }) {
  const asked = new URLSearchParams(query);
  const route = `/v1/acls?${asked}`;
  const read = useRead(route);
  // Other filters hide entries that may grant access.
  const isWhole = !asked.has("q") && !asked.has("principal");
  return html`
    <${Answer} read=${read}>${(/** @type {any} */ it) => {
      const isSuper = query.principal !== undefined && it.super_users.includes(query.principal);
      const empty = html`<${None} advice=${searchAdvice(query.q ?? null)}>${none}${it.authorizer && isWhole && (it.everyone_if_no_acl ? " On the controllers, allow.everyone.if.no.acl.found allows all users." : " The controllers allow only super users; brokers have their own allow.everyone.if.no.acl.found.")}<//>`;
      return html`
      ${!it.authorizer && html`<p class="note">These controllers have no authorizer (authorizer.class.name), so they allow every request.</p>`}
      ${it.authorizer && it.super_users.includes(ANONYMOUS) && html`<p class="band attention">${ANONYMOUS} is a super user on the controllers: they allow every request that comes without authentication.</p>`}
      ${isSuper && query.principal !== ANONYMOUS && html`<p class="band">${query.principal} is a super user on the controllers: they allow it everything.</p>`}
      ${!isSection && read.data !== null && it.next === null && html`<${UnmatchedNames} query=${query} acls=${it.acls} />`}
      <${SortableList} answer=${it} route=${route} field="acls" label="ACLs" columns=${ACL_COLUMNS} what="ACL" none=${empty}
        keyOf=${(/** @type {any} */ acl) => acl.id} order=${asked.size === 0 ? byPrincipal : denialsFirst}
        ...${isSection ? { size: SECTION_ROWS, list: "acls" } : {}} />
      ${it.super_users.length > 0 && html`<p class="note">Super users on the controllers: ${it.super_users.join(", ")}. Brokers have their own super.users.</p>`}`;
    }}<//>`;
}

/**
 * Says that a name has matched nothing. The ACLs for all users or all topics are listed for a misspelt name, too.
 * @param {{ query: Record<string, string>, acls: any[] }} props
 */
function UnmatchedNames({ query: { principal, topic, ...others }, acls }) {
  const subject =
    Object.keys(others).length > 0 || (principal && topic) ? "No ACL that matches the other filters" : "No ACL";
  const note = (/** @type {string} */ name, /** @type {string} */ kind) =>
    html`<p class="band">${subject} names <code>${name}</code>.${acls.length > 0 && ` The listed ones apply to all ${kind}.`}</p>`;
  return html`
    ${principal !== undefined && acls.every((it) => it.principal !== principal) && note(principal, "users")}
    ${topic !== undefined && topic !== "*" && acls.every((it) => it.name === "*") && note(topic, "topics")}`;
}

/**
 * The name of a user as quotas and credentials have it.
 * @param {string} text
 */
const withoutType = (text) => text.replace(/^User:/i, "");

/**
 * The principal that a text stands for. The name of a user can have a colon too, so the text has a type of its own only if an ACL
 * has that principal.
 * @param {string} text
 * @returns {string | null}  null: it is not known yet
 */
function usePrincipal(text) {
  const name = text === "all users" ? "*" : withoutType(text);
  const mayHaveType = name === text && text.includes(":");
  const { data, problem } = useRead(
    mayHaveType ? `/v1/acls?${new URLSearchParams({ q: ` ${text} `, limit: "100" })}` : null,
  );
  if (mayHaveType && data === null && problem === null) return null;
  return data?.acls.some((/** @type {any} */ it) => it.principal === text) ? text : `User:${name}`;
}

/**
 * The words of the table as the node's text of an ACL has them.
 * @param {string} text
 */
const aclWords = (text) =>
  text
    .replace(/\ball users\b/i, "User:*")
    .replace(/\ball (topic|group|transactional id|delegation token)s\b/i, "on $1 *");

export function Access() {
  return html`
    <h1>Access</h1>
    <${Tabs} name="view" tabs=${[["", "ACLs", html`<${Acls} />`], ["users", "Users", html`<${Users} />`], ["quotas", "Quotas", html`<${Quotas} />`]]} />`;
}

function Acls() {
  const { query } = useAddress();
  const principal = usePrincipal(query.get("principal") ?? "");
  /** @type {Record<string, string>} */
  const asked = {};
  for (const name of ["q", "topic", "group", "principal"]) {
    const value = query.get(name);
    if (value) asked[name] = name === "principal" ? (principal ?? "") : name === "q" ? aclWords(value) : value;
  }
  if (asked.topic !== undefined) delete asked.group;
  return html`
    <form class="filters" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}>
      <${Field} name="principal" label="What may this user do?" hint="e.g. alice" isSearch=${true} />
      <${Field} name="topic" label="Who may use this topic?" hint="e.g. orders" />
      <${Field} name="q" label="Containing" />
    </form>
    ${principal === null ? html`<p class="wait">Loading …</p>` : html`<${AclTable} query=${asked} none=${Object.keys(asked).length === 0 ? "There are no ACLs." : "No ACLs match."} />`}`;
}

function Users() {
  const { query } = useAddress();
  const words = query.get("q") ?? "";
  const route = `/v1/users?q=${encodeURIComponent(withoutType(words))}`;
  const read = useRead(route);
  /** @type {import("./parts.js").Column[]} */
  const columns = [
    {
      label: "User",
      sort: "user",
      value: (it) => it.user,
      cell: (it) => html`
      <button type="button" class="more" title="What may this user do?" onClick=${() => filter({ view: "", q: "", principal: `User:${it.user}` })}>${it.user}</button>`,
    },
    { label: "Mechanism", sort: "mechanism", value: (it) => it.mechanism, cell: (it) => it.mechanism },
    { label: "Iterations", isNumber: true, cell: (it) => it.iterations },
  ];
  return html`
    <form class="filters" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}><${Field} name="q" label="User" isSearch=${true} /></form>
    <${Answer} read=${read}>${(/** @type {any} */ it) => html`
      <${SortableList} answer=${it} route=${route} field="users" label="Users with SCRAM credentials" columns=${columns}
        what="SCRAM credential" keyOf=${(/** @type {any} */ row) => `${row.user} ${row.mechanism}`} order=${(/** @type {any} */ row) => row.user}
        none=${html`<${None} advice=${searchAdvice(words)}>${words === "" ? "No user has a SCRAM credential." : "No users match."}<//>`} />`}<//>
    <${Command} about="How to set a password" command=${`kafka-configs.sh --bootstrap-server BROKER --alter \\
  --entity-type users --entity-name USER --add-config 'SCRAM-SHA-512=[password=PASSWORD]'`} />`;
}

/** How the node's search writes the entity for all that have no quota of their own. */
const DEFAULT_ENTITY = "=<default>";

/** @param {any} it */
const entity = (it) =>
  Object.entries(it.entity)
    .map(([kind, name]) => (name === null ? `every other ${kind}` : `${kind} ${name}`))
    .join(", ");

/**
 * The words of `entity` as the node's search takes them.
 * @param {string} text
 */
const entityWords = (text) =>
  withoutType(text)
    .replace(/(^|,) ?every other (user|client-id|ip)\b/gi, `$1$2${DEFAULT_ENTITY}`)
    .replace(/^every other$/i, DEFAULT_ENTITY)
    .replace(/(^|,) ?(user|client-id|ip) /gi, "$1$2=");

/** @type {import("./parts.js").Column[]} */
const QUOTA_COLUMNS = [
  { label: "Entity", sort: "for", value: entity, cell: entity },
  {
    label: "Quotas",
    cell: (it) =>
      Object.entries(it.quotas)
        .map(([name, value]) => `${name} = ${setting(name, /** @type {number} */ (value))}`)
        .join(", "),
  },
];

/** @param {{ words: string, label: string, none: string, list?: string }} props  words: for the node's search */
function QuotaTable({ words, label, none, list }) {
  const route = `/v1/quotas?q=${encodeURIComponent(words)}`;
  return html`
    <${Answer} read=${useRead(route)}>${(/** @type {any} */ it) => html`
      <${SortableList} answer=${it} route=${route} field="quotas" label=${label} columns=${QUOTA_COLUMNS} what="entity" list=${list}
        keyOf=${(/** @type {any} */ row) => JSON.stringify(row.entity)} order=${entity} none=${html`<${None} advice=${searchAdvice(words)}>${none}<//>`} />`}<//>`;
}

function Quotas() {
  const text = useAddress().query.get("q") ?? "";
  const words = entityWords(text);
  return html`
    <form class="filters" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}><${Field} name="q" label="User or client" isSearch=${true} /></form>
    <${QuotaTable} words=${words} label="Quotas" none=${words === "" ? "No quotas are set." : `No quota names ${text}.`} />
    ${
      words !== "" &&
      !words.includes(DEFAULT_ENTITY) &&
      html`<h2>Default quotas</h2>
      <p class="note">They apply to every user, client id or address that has no such quota of its own.</p>
      <${QuotaTable} words=${DEFAULT_ENTITY} label="Default quotas" list="defaults" none="No default quotas are set." />`
    }
    <${Command} about="How to set a quota" command=${`kafka-configs.sh --bootstrap-server BROKER --alter \\
  --entity-type users --entity-name USER --add-config producer_byte_rate=1048576`} />`;
}
