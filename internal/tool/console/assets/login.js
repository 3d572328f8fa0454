// The login of a console that serves other hosts.
import { showFailure } from "./demo.js";
import { h } from "./dom.js";
import { changed, request, state } from "./state.js";
import { prose } from "./widgets.js";

let attempt = {}; // {waiting} or {error}

async function logIn(event) {
  event.preventDefault();
  const form = event.target;
  const body = JSON.stringify(Object.fromEntries(new FormData(form)));
  form.password.value = "";
  attempt = { waiting: true };
  changed();
  attempt = await request("login", {}, "POST", body);
  if (attempt.error) changed();
  else location.reload();
}

async function logOut() {
  const { error } = await request("logout", {}, "POST");
  if (!error) return location.reload();
  showFailure(`you may still be logged in, because the logout has failed: ${error}`);
}

export const loginForm = () =>
  h("form.card.login", { onsubmit: logIn },
    h("h1", "Log in"),
    h("label", "User", h("input", { name: "user", autocomplete: "username", required: true, autofocus: true })),
    h("label", "Password", h("input", { name: "password", type: "password", autocomplete: "current-password", required: true })),
    h("button.primary", { disabled: !!attempt.waiting }, "Log in"),
    attempt.error && h("p.error.bad", { role: "alert" }, prose(attempt.error), "."));

export const logoutButton = () => state.viewer.login && h("button", { id: "logout", onclick: logOut }, "Log out");
