// Who is logged in. Every request goes through `send`, which adds the credentials, so the browser never asks for them.
//
// They are in the session storage, so they survive a reload and end with the tab.

import { routeUrl } from "./address.js";
import { observable } from "./observable.js";

/**
 * @typedef {object} User
 * @property {string} principal
 * @property {"password" | "token" | "certificate" | "operator" | "none"} method
 */
/**
 * @typedef {object} Login
 * @property {"checking" | "asking" | "admitted"} phase  asking: the login page stands in place of the screen
 * @property {User | null} user  whom the node admits with the present credentials, or without any; null: nobody, or not known
 * @property {string} reason  why the login page is shown; empty: there was no login yet, or the user has ended it
 * @property {boolean} acceptsPasswords  a password would be protected on its way to the node
 */

/** A proxy can serve several nodes under the paths of one origin, and each must get only its own credentials. */
const STORAGE_KEY = `yakt.login ${new URL(routeUrl("/"), location.href).pathname}`;
/** The end of the text of a 401 (`ask_for_login` in `login.rs`). The login page has its own instructions. */
const ADVICE_FOR_PROGRAMS = / (Log in with a user name|Users can log in only) .*/;
const CHECK_TIMEOUT_MS = 30_000;
const REFUSED = "The login is not valid.";
export const NO_ANSWER = "This node does not answer.";

export const login = observable(
  /** @type {Login} */ ({ phase: "checking", user: null, reason: "", acceptsPasswords: false }),
);
/** The header `Authorization`; empty: none. */
let credentials = withStorage((storage) => storage.getItem(STORAGE_KEY)) ?? "";

/** Whether the page can end the login. The browser itself sends a certificate. */
export const canLogOut = () => credentials !== "";

/**
 * Requests a route. If the node no longer accepts the credentials, the login page appears.
 * @param {string} route
 * @param {string} accept
 * @param {AbortSignal} [signal]
 */
export async function send(route, accept, signal) {
  const sent = credentials;
  const response = await fetchWith(sent, route, accept, signal);
  if (response.status === 401 && sent !== "") {
    const reason = await errorText(response.clone());
    if (sent === credentials) logOut(`${REFUSED} ${reason}`);
  }
  return response;
}

/** @param {Response} response */
export async function errorText(response) {
  const body = await response.json().catch(() => null);
  return (
    body?.error?.replace(ADVICE_FOR_PROGRAMS, "") ??
    `The request has failed with ${response.status} ${response.statusText}.`
  );
}

/** Asks the node who is logged in. Without an answer the screens are shown, because they say so and try again. */
export async function checkLogin() {
  const sent = credentials;
  const { status, user, reason, acceptsPasswords } = await identify(sent);
  if (sent !== credentials || login.now.phase === "asking") return;
  if (status !== 401 && status !== 403) return login.update({ phase: "admitted", user, acceptsPasswords });
  if (status === 401 && sent === "") return login.update({ phase: "asking", user, acceptsPasswords });
  login.update({ acceptsPasswords });
  await logOut(`${REFUSED} ${reason}`);
}

/**
 * @param {string} authorization  the value of that header
 * @returns {Promise<string>}  why the login has failed; empty: it has not
 */
export async function logIn(authorization) {
  const { user, reason } = await identify(authorization);
  if (user === null) return reason;
  if (user.method === "none") return "This listener ignores the logins of users. Use the operator's token.";
  setCredentials(authorization);
  login.update({ phase: "admitted", user, reason: "" });
  return "";
}

/** Forgets the credentials, and shows the login page. */
export async function logOut(reason = "") {
  setCredentials("");
  login.update({ phase: "asking", user: null, reason });
  const { user, acceptsPasswords } = await identify("");
  if (login.now.phase === "asking") login.update({ user, acceptsPasswords });
}

/** @param {string} authorization */
async function identify(authorization) {
  const signal = AbortSignal.timeout(CHECK_TIMEOUT_MS);
  try {
    const response = await fetchWith(authorization, "/v1/login", "application/json", signal);
    const { status, headers } = response;
    if (!response.ok) {
      const acceptsPasswords = /(^|, )Password /.test(headers.get("www-authenticate") ?? "");
      return { status, user: null, reason: await errorText(response), acceptsPasswords };
    }
    const { principal, method, accepts_passwords: acceptsPasswords } = await response.json();
    return { status, user: /** @type {User} */ ({ principal, method }), reason: "", acceptsPasswords };
  } catch {
    return { status: 0, user: null, reason: NO_ANSWER, acceptsPasswords: login.now.acceptsPasswords };
  }
}

/**
 * With `X-Requested-With`, a 401 lacks the challenge for which the browser would open its dialog.
 * @param {string} authorization
 * @param {string} route
 * @param {string} accept
 * @param {AbortSignal} [signal]
 */
const fetchWith = (authorization, route, accept, signal) =>
  fetch(routeUrl(route), {
    headers: { accept, "x-requested-with": "console", ...(authorization && { authorization }) },
    cache: "no-store",
    signal,
  });

/** @param {string} authorization */
function setCredentials(authorization) {
  credentials = authorization;
  withStorage((storage) =>
    authorization ? storage.setItem(STORAGE_KEY, authorization) : storage.removeItem(STORAGE_KEY),
  );
}

/**
 * If the user has blocked the storage, a reload asks for the login again.
 * @template T
 * @param {(storage: Storage) => T} use
 */
function withStorage(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}
