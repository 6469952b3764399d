// What depends on something that a dialog removes or revokes.
import { send } from "../lib/api.js";
import { html } from "../lib/ui.js";
import { Notice } from "./layout.js";
import { Text } from "./text.js";

/** A failed check does not prevent the removal. */
export const readDependents = (removal) =>
  send("POST", "dependents/preview", removal).catch((error) => ({ found: [], not_checked: [`all dependents (${error.message})`] }));

const list = (tone, title, lines) =>
  lines.length > 0 &&
  html`<${Notice} tone=${tone} title=${title}><ul>${lines.map((line) => html`<li><${Text}>${line}<//></li>`)}</ul><//>`;

export const Dependents = ({ found, not_checked }) => [list("warn", "This also affects", found), list("info", "Not checked", not_checked)];
