// Who may do what: ACLs by principal and by topic, users with passwords, and quotas.

import { filter } from "./address.js";
import { setting } from "./format.js";
import { Answer, Command, Field, PagedTable, SECTION_ROWS, State, sorted, Tabs, TopicLink } from "./parts.js";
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

/** The node lists all ACLs in the order of their random ids. */
const BY_PRINCIPAL = new URLSearchParams({ sort: "principal" });

/**
 * The ACLs that match, denials first.
 * @param {{ query: Record<string, string>, none: string, isSection?: boolean }} props  isSection: of another screen
 */
export function AclTable({ query, none, isSection = false }) {
  const asked = new URLSearchParams(query);
  const read = useRead(`/v1/acls?${asked}`);
  // Other filters hide entries that may grant access.
  const isWhole = !asked.has("q") && !asked.has("principal");
  return html`
    <${Answer} read=${read}>${(/** @type {any} */ it) => {
      const isSuper = query.principal !== undefined && it.super_users.includes(query.principal);
      return html`
      ${!it.authorizer && html`<p class="note">These controllers have no authorizer (authorizer.class.name), so they allow every request.</p>`}
      ${it.authorizer && it.super_users.includes(ANONYMOUS) && html`<p class="band attention">${ANONYMOUS} is a super user on the controllers: they allow every request that comes without authentication.</p>`}
      ${isSuper && query.principal !== ANONYMOUS && html`<p class="band">${query.principal} is a super user on the controllers: they allow it everything.</p>`}
      ${
        it.acls.length === 0
          ? html`<p class="none">${none}${it.authorizer && isWhole && (it.everyone_if_no_acl ? " On the controllers, allow.everyone.if.no.acl.found allows all users." : " The controllers allow only super users; brokers have their own allow.everyone.if.no.acl.found.")}</p>`
          : html`<${PagedTable} label="ACLs" columns=${ACL_COLUMNS} rows=${asked.size === 0 ? sorted(it.acls, ACL_COLUMNS, BY_PRINCIPAL) : it.acls} keyOf=${(/** @type {any} */ acl) => acl.id}
              what="ACL" csv=${`/v1/acls?${asked}`} ...${isSection ? { size: SECTION_ROWS, name: "acls" } : {}}><${More} list=${it} /><//>`
      }
      ${it.super_users.length > 0 && html`<p class="note">Super users on the controllers: ${it.super_users.join(", ")}. Brokers have their own super.users.</p>`}`;
    }}<//>`;
}

/** @param {{ list: { next: number | null } }} props */
const More = ({ list }) => list.next !== null && html`<span class="note">There are more: narrow the filters.</span>`;

export function Access() {
  return html`
    <h1>Access</h1>
    <${Tabs} name="view" tabs=${[["", "ACLs", html`<${Acls} />`], ["users", "Users", html`<${Users} />`], ["quotas", "Quotas", html`<${Quotas} />`]]} />`;
}

function Acls() {
  const { query } = useAddress();
  /** @type {Record<string, string>} */
  const asked = {};
  for (const name of ["q", "topic", "group", "principal"]) {
    const value = query.get(name);
    if (value) asked[name] = name === "principal" && !value.includes(":") ? `User:${value}` : value;
  }
  if (asked.topic !== undefined) delete asked.group;
  return html`
    <form class="filters" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}>
      <${Field} name="principal" label="What may this user do?" hint="e.g. alice" isSearch=${true} />
      <${Field} name="topic" label="Who may use this topic?" hint="e.g. orders" />
      <${Field} name="q" label="Any word" />
    </form>
    <${AclTable} query=${asked} none=${Object.keys(asked).length === 0 ? "There are no ACLs." : "No ACLs match."} />`;
}

function Users() {
  const { query } = useAddress();
  const words = query.get("q") ?? "";
  const route = `/v1/users?q=${encodeURIComponent(words)}`;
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
    <${Answer} read=${read}>${(/** @type {any} */ it) =>
      it.users.length === 0
        ? html`<p class="none">${words === "" ? "No user has a SCRAM credential." : "No users match."}</p>`
        : html`<${PagedTable} label="Users with SCRAM credentials" columns=${columns} rows=${it.users} what="SCRAM credential"
            keyOf=${(/** @type {any} */ user) => `${user.user} ${user.mechanism}`} csv=${route}><${More} list=${it} /><//>`}<//>
    <${Command} about="How to set a password" command=${`kafka-configs.sh --bootstrap-server BROKER --alter \\
  --entity-type users --entity-name USER --add-config 'SCRAM-SHA-512=[password=PASSWORD]'`} />`;
}

function Quotas() {
  const { query } = useAddress();
  const words = query.get("q") ?? "";
  const route = `/v1/quotas?q=${encodeURIComponent(words)}`;
  const read = useRead(route);
  const entity = (/** @type {any} */ it) =>
    Object.entries(it.entity)
      .map(([kind, name]) => (name === null ? `every other ${kind}` : `${kind} ${name}`))
      .join(", ");
  /** @type {import("./parts.js").Column[]} */
  const columns = [
    { label: "Entity", sort: "for", value: entity, cell: entity },
    {
      label: "Quotas",
      cell: (it) =>
        Object.entries(it.quotas)
          .map(([name, value]) => `${name} = ${setting(name, /** @type {number} */ (value))}`)
          .join(", "),
    },
  ];
  return html`
    <form class="filters" onSubmit=${(/** @type {Event} */ event) => event.preventDefault()}><${Field} name="q" label="User or client" isSearch=${true} /></form>
    <${Answer} read=${read}>${(/** @type {any} */ it) =>
      it.quotas.length === 0
        ? html`<p class="none">${words === "" ? "No quotas are set." : "No quotas match."}</p>`
        : html`<${PagedTable} label="Quotas" columns=${columns} rows=${it.quotas} keyOf=${entity} what="entity"
            csv=${route}><${More} list=${it} /><//>`}<//>
    <${Command} about="How to set a quota" command=${`kafka-configs.sh --bootstrap-server BROKER --alter \\
  --entity-type users --entity-name USER --add-config producer_byte_rate=1048576`} />`;
}
