// The page around the screens: which cluster it is, whether it is up to date, and the keys.

import { Access } from "./access.js";
import { address, followAddress, go, link } from "./address.js";
import { Broker, Brokers } from "./brokers.js";
import { AllChanges, OneChange } from "./changes.js";
import { Controllers } from "./controllers.js";
import { Difference } from "./difference.js";
import { keepFocus } from "./focus.js";
import { exactly } from "./format.js";
import { hidden } from "./hidden.js";
import { Icon, Logo } from "./icons.js";
import { followChanges } from "./live.js";
import { checkLogin, login } from "./login.js";
import { CurrentUser, LoginPage } from "./login_page.js";
import { Moves } from "./moves.js";
import { HealthState, Overview, useIsHealthKnown } from "./overview.js";
import { Partitions } from "./partitions.js";
import { Plan } from "./plan.js";
import { Policy } from "./policy.js";
import { html, useAddress, useLive, useNotice, useObservable, useRead } from "./request.js";
import { step, TimeBar, toggleMark, useFirstChange } from "./time_bar.js";
import { Topic } from "./topic.js";
import { Topics } from "./topics.js";
import { useEffect, useLayoutEffect, useRef, useState } from "./vendor/hooks.js";
import { render } from "./vendor/preact.js";

/** Screen by its place in the address, with the key that follows `g`. */
const SCREENS = /** @type {const} */ ([
  ["", "Overview", "o"],
  ["topics", "Topics", "t"],
  ["partitions", "Partitions", "p"],
  ["brokers", "Brokers", "b"],
  ["moves", "Moves", "v"],
  ["controllers", "Controllers", "q"],
  ["access", "Access", "a"],
  ["policy", "Policy", "r"],
  ["changes", "Changes", "c"],
  ["difference", "Difference", "d"],
]);

function Console() {
  const { phase } = useObservable(login);
  return phase === "admitted" ? html`<${Page} />` : phase === "asking" && html`<${LoginPage} />`;
}

function Page() {
  const { screen, name, at } = useAddress();
  const [showsKeys, showKeys] = useState(false);
  const isOfHeader = screen !== "";
  const read = useRead("/v1/cluster", { isOfHeader });
  // During an outage the node scans all partitions for this, so only the overview asks after each commit.
  const health = useRead(at === null ? "/v1/health" : null, { isFinal: isOfHeader, isOfHeader });
  // The whole screen is rendered again when they change, because many of its texts depend on them.
  const { parts: hiddenParts } = useObservable(hidden);
  const cluster = read.data;
  // The name is the same at every moment.
  const { name: clusterName, cluster_id: clusterId } = cluster ?? read.earlier ?? {};
  const first = useFirstChange();
  const shown = useRef(`${screen} ${name}`);
  useLayoutEffect(followChanges, []);
  useEffect(() => listenToKeys(() => showKeys((shows) => !shows)), []);
  useEffect(() => {
    // Readers of the screen hear the new one, not the link that led there.
    if (shown.current !== `${screen} ${name}`) document.getElementById("main")?.focus({ preventScroll: true });
    shown.current = `${screen} ${name}`;
  }, [screen, name]);
  const title = name || SCREENS.find(([known]) => known === screen)?.[1] || "";
  const called = clusterName ?? clusterId ?? "";
  useEffect(() => {
    document.title = [title, called, "YAKt"].filter(Boolean).join(" – ");
  }, [title, called]);
  return html`
    <a class="skip" href="#main" onClick=${focusMain}>Skip to content</a>
    <header>
      <a class="brand" href="#/"><${Logo} /><span><b>YAKt</b> <span class="cluster" title=${called && `cluster id ${clusterId}`}>${called}</span></span></a>
      <nav aria-label="Screens">${SCREENS.map(
        ([path, label, key]) => html`
        <a key=${path} href=${link(path)} aria-current=${path === screen ? "page" : null} title=${`g ${key}`}><${Icon} name=${label} />${label}</a>`,
      )}</nav>
      <${Status} health=${health} cluster=${cluster} />
      <${CurrentUser} />
    </header>
    <${TimeBar} first=${first} />
    <main id="main" tabindex="-1">
      <${Notice} />
      ${showsKeys && html`<${Keys} />`}
      <div><${Beginning} first=${first}><${Screen} cluster=${read} health=${health} /><//></div>
      ${hiddenParts.length > 0 && html`<${HiddenNote} parts=${hiddenParts} />`}
    </main>`;
}

/**
 * Names what the screen leaves out, by missing ACL. It stays in view at the bottom, where it moves no control when it changes.
 * @param {{ parts: import("./hidden.js").HiddenPart[] }} props
 */
function HiddenNote({ parts }) {
  const groups = [...Map.groupBy(parts, (it) => it.permission)].toSorted(([a], [b]) => (a < b ? -1 : 1));
  return html`
    <details class="hidden-note band attention" open>
      <summary>This screen hides what your ACLs do not allow, if there is any.</summary>
      <ul>${groups.map(
        ([permission, group]) => html`
        <li key=${permission}>You need <b>${permission}</b> to see: ${[...new Set(group.map((it) => it.name))].toSorted().join(", ")}.</li>`,
      )}</ul>
    </details>`;
}

/** Says why the screen is not current, and stays in view. */
function Notice() {
  const notice = useNotice();
  return (
    notice && html`<p class="notice band ${notice.isOutdated ? "bad" : "attention"}" role="alert">${notice.text}</p>`
  );
}

/** @param {{ cluster: import("./request.js").Read, health: import("./request.js").Read }} props */
function Screen({ cluster, health }) {
  const { screen, name } = useAddress();
  switch (screen) {
    case "":
      return html`<${Overview} cluster=${cluster} health=${health} />`;
    case "topics":
      return name === "" ? html`<${Topics} cluster=${cluster.data} />` : html`<${Topic} key=${name} name=${name} />`;
    case "partitions":
      return html`<${Partitions} cluster=${cluster.data} />`;
    case "brokers":
      return name === "" ? html`<${Brokers} />` : html`<${Broker} key=${name} id=${name} />`;
    case "moves":
      return name === "plan" ? html`<${Plan} />` : html`<${Moves} />`;
    case "controllers":
      return html`<${Controllers} />`;
    case "access":
      return html`<${Access} />`;
    case "policy":
      return html`<${Policy} />`;
    case "changes":
      return name === "" ? html`<${AllChanges} />` : html`<${OneChange} key=${name} offset=${name} />`;
    case "difference":
      return html`<${Difference} />`;
    default:
      return html`<h1>Not found</h1><p class="none">There is no such page. <a href="#/">Overview</a></p>`;
  }
}

/**
 * The screen, unless it would show a moment before the first change that is known.
 * @param {{ first: number | null, children?: any }} props
 */
function Beginning({ first, children }) {
  const { at } = useAddress();
  if (at === null || (first !== null && at >= first)) return children;
  if (first === null) return html`<p class="wait">Loading …</p>`;
  return html`
    <h1>No history</h1>
    <p class="band" role="alert">Nothing is known before ${exactly(first)}.${" "}
      <button type="button" onClick=${() => go({ at: first })}>Go there</button></p>`;
}

/**
 * The health of the cluster, the active controller, and whether the page is connected.
 * @param {{ health: import("./request.js").Read, cluster: any }} props
 */
function Status({ health, cluster }) {
  const { state, quorum } = useLive();
  const notice = useNotice();
  const isKnown = useIsHealthKnown(health);
  const label =
    notice !== null && html`<span class="state ${notice.isOutdated ? "bad" : "attention"}">${notice.label}</span>`;
  if (state === "lost") return html`<p class="status" role="status">${label}</p>`;
  if (state === "off") return html`<p class="status" role="status">connecting …</p>`;
  // The stream names the controllers only to a user who may describe the cluster.
  if (quorum?.node === undefined) return html`<p class="status" role="status">${label || "connected"}</p>`;
  const isLed = quorum.leader !== null;
  // An observer without a leader is cut off, and does not know whether there is one.
  const isObserver = quorum.node === -1;
  const unled = isObserver ? "not up to date" : "active controller: none";
  return html`
    <p class="status" role="status">
      ${isLed && isKnown && html`<a href=${link("")}><${HealthState} health=${health.data} cluster=${cluster} /></a>`}
      ${isLed ? html`${label}<span class="wide">active controller: ${quorum.leader}</span>` : html`<span class="state bad">${unled}</span>`}
      <span class="wide">${isObserver ? "observer" : `this node: ${quorum.node}`}</span></p>`;
}

const Keys = () => html`
  <section class="keys" aria-label="Keys">
    <dl>
      ${SCREENS.map(([, label, key]) => html`<dt><kbd>g</kbd> <kbd>${key}</kbd></dt><dd>${label}</dd>`)}
      <dt><kbd>[</kbd> <kbd>]</kbd></dt><dd>Previous change, next change</dd>
      <dt><kbd>n</kbd></dt><dd>Now</dd>
      <dt><kbd>m</kbd></dt><dd>Start or stop comparing other moments with this one</dd>
      <dt><kbd>/</kbd></dt><dd>Search</dd>
      <dt><kbd>?</kbd></dt><dd>These keys</dd>
    </dl>
  </section>`;

/** @param {Event} event */
function focusMain(event) {
  event.preventDefault();
  document.getElementById("main")?.focus();
}

/**
 * Single letters, while no field has them.
 * @param {() => void} help
 */
function listenToKeys(help) {
  let before = "";
  const hear = (/** @type {KeyboardEvent} */ event) => {
    const isTyping =
      event.target instanceof Element && event.target.matches("select, input:not([type=range], [type=checkbox])");
    if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
    const screen = before === "g" ? SCREENS.find(([, , key]) => key === event.key) : undefined;
    before = event.key;
    if (screen !== undefined) {
      location.hash = link(screen[0]);
    } else if (event.key === "?") {
      help();
    } else if (event.key === "[" || event.key === "]") {
      step(event.key === "[" ? -1 : 1);
    } else if (event.key === "n") {
      if (address.now.at !== null) go({ at: null });
    } else if (event.key === "m") {
      toggleMark();
    } else if (event.key === "/") {
      document.getElementById("search")?.focus();
      event.preventDefault();
    }
  };
  addEventListener("keydown", hear);
  return () => removeEventListener("keydown", hear);
}

followAddress();
keepFocus();
render(html`<${Console} />`, document.body);
checkLogin();
