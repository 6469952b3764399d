// What stands in the place of data: loading, empty, failed. Each says what to do.
import { classes, html } from "../lib/ui.js";
import { Sentence } from "./text.js";

const ADVICE = {
  "not permitted": ["Not permitted", "An administrator can grant this, and can see on the page Access which ACL is missing."],
  "not found": ["Not found", "Check the name. It may have been deleted, or your user may not see it."],
  unsupported: ["Not available on this cluster"],
  unavailable: ["The cluster does not respond", "The page Cluster shows which nodes are up."],
  disconnected: ["No connection", "Check that `quorumlog console` still runs."],
  "read-only": ["Read-only", "Use the command line, or a console without `--read-only`."],
  login: ["Not logged in"],
  invalid: ["This cannot be used"],
  refused: ["Refused"],
  changed: ["Changed since the preview", "Check the new state before you confirm again."],
};

export const Empty = ({ title, children }) => html`<div class="empty"><strong>${title}</strong><div>${children}</div></div>`;

/** An ApiError. With `isStale`, older data follows. */
export function Problem({ error, isStale }) {
  const [title, advice] = ADVICE[error.kind] ?? ["Something went wrong", "Reload the page. If it happens again, report a bug."];
  const tone = error.kind === "unsupported" ? "info" : isStale || error.kind === "not permitted" ? "warn" : "bad";
  const lines = [error.message, ...(error.details ?? [])];
  return html`
    <div class=${classes("notice problem", tone)} role="alert">
      <strong>${title}${isStale && ": this is the last known state"}</strong>
      ${lines.map((line) => html`<div class="reason"><${Sentence}>${line}<//></div>`)}
      ${advice && html`<div class="muted"><${Sentence}>${advice}<//></div>`}
    </div>
  `;
}

/** <${Loaded} from=${useData(...)}>${(data) => ...}<//>. The function may use no hooks. */
export function Loaded({ from: { data, error }, children }) {
  return [
    error && html`<${Problem} error=${error} isStale=${data !== undefined} />`,
    data !== undefined ? children(data) : !error && html`<${Loading} />`,
  ];
}

const Loading = () => html`
  <p class="loading" role="status">
    Loading…<span class="late"> This takes long. The page Cluster shows if a node is down.</span>
  </p>
`;
