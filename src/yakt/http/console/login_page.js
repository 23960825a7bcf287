// The login page, and the user in the header. The address stays as it is, so the screen that was asked for follows.

import { Logo } from "./icons.js";
import { canLogOut, logIn, login, logOut } from "./login.js";
import { html, useObservable } from "./request.js";
import { useEffect, useState } from "./vendor/hooks.js";

export function LoginPage() {
  const { user, reason, acceptsPasswords } = useObservable(login);
  useEffect(() => {
    document.title = "Log in – YAKt";
  }, []);
  // Where passwords are not protected, the field takes nothing that could be one.
  const tokenPattern = `\\s*${acceptsPasswords ? "" : "yakt_token_"}[!-~]+\\s*`;
  return html`
    <main class="login">
      <h1><${Logo} /> Log in to YAKt</h1>
      ${reason && html`<p class="band attention" role="alert">${reason}</p>`}
      ${
        acceptsPasswords
          ? html`
        <${LoginForm} title="With a password" button="Log in" toHeader=${basicHeader}>
          <label>User <input type="text" id="user" required pattern="[^:]+" title="The name without User:" autocomplete="username" autocapitalize="off" spellcheck="false" /></label>
          <label>Password <input type="password" id="password" required autocomplete="current-password" /></label>
        <//>`
          : html`<p class="note">Users can log in with a password only at an https:// listener.</p>`
      }
      <${LoginForm} title="With a token" button="Log in with the token" toHeader=${bearerHeader}>
        <p>An operator gets the token on the host of this controller. It gives full access, and each start has a new one.</p>
        <pre>sudo -u yakt yakt token /etc/yakt/controller.properties</pre>
        <p class="note">In a container, run <code>docker exec NAME yakt token</code>.${acceptsPasswords && " The field also takes the OAuth token of a user, if the controllers accept these."}</p>
        ${!isSecureContext && html`<p class="band attention">This connection does not encrypt the token. Use https://, or a tunnel: <code>ssh -L 5012:127.0.0.1:5012 HOST</code>.</p>`}
        <label>Token <input type="password" id="token" required pattern=${tokenPattern} title="The operator's token begins with yakt_token_" autocomplete="off" /></label>
      <//>
      ${
        user !== null &&
        html`<p><button type="button" onClick=${() => login.update({ phase: "admitted", reason: "" })}>Continue as ${user.principal}</button></p>
        ${user.method !== "none" && html`<p class="note">The browser sends this user's ${user.method} by itself. Close the browser to end that.</p>`}`
      }
    </main>`;
}

/** @typedef {(id: string) => string} FieldValues */

/** @param {FieldValues} value */
const basicHeader = (value) =>
  `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${value("user")}:${value("password")}`)))}`;

/** @param {FieldValues} value */
const bearerHeader = (value) => `Bearer ${value("token").trim()}`;

/**
 * Its fields have no names, so no browser can put their values into a URL.
 * @param {{ title: string, button: string, toHeader: (value: FieldValues) => string, children?: any }} props
 */
function LoginForm({ title, button, toHeader, children }) {
  const [failure, setFailure] = useState("");
  const submit = async (/** @type {any} */ event) => {
    event.preventDefault();
    setFailure("");
    setFailure(await logIn(toHeader((id) => event.target.elements[id].value)));
  };
  return html`
    <form aria-label=${title} onSubmit=${submit}>
      <h2>${title}</h2>
      ${children}
      <button type="submit">${button}</button>
      ${failure && html`<p class="band bad" role="alert">${failure}</p>`}
    </form>`;
}

export function CurrentUser() {
  const { user } = useObservable(login);
  const action = canLogOut() ? "Log out" : user === null || user.method === "none" ? "Log in" : "Change user";
  return html`
    <p class="user"><span>${user?.principal}</span>${" "}
      <button type="button" class="more" onClick=${() => logOut()}>${action}</button></p>`;
}
