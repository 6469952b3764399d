// The cluster's health, which each page shows.
import { useData } from "../lib/api.js";
import { href, route } from "../lib/route.js";
import { classes, html, shared, useEffect } from "../lib/ui.js";
import { Notice } from "../parts/index.js";

/** What `useData` returns for the route "cluster". It is read once for all components. */
export const overview = shared({});

export function verdict({ data, error }) {
  if (error) return ["bad", error.kind === "disconnected" ? "No connection" : "No response"];
  if (!data) return ["", "Connecting"];
  if (!data.has_quorum) return ["bad", "No quorum"];
  if (data.is_healthy) return ["good", "Healthy"];
  return data.reasons.length ? [data.leaderless ? "bad" : "warn", "Not healthy"] : ["warn", "Not fully checked"];
}

export function Health() {
  const state = useData("cluster", {}, { everyMs: route.get().page === "cluster" ? 1_000 : 4_000 });
  useEffect(() => overview.set(state), [state.data, state.error]);
  useEffect(() => () => overview.set({}), []);
  const [tone, word] = verdict(state);
  return html`<span role="status"><a class=${classes("badge dot", tone)} href=${href("cluster")}>${word}</a></span>`;
}

export function Alarm() {
  if (overview.use().data?.has_quorum !== false) return null;
  return html`
    <div class="alarm">
      <${Notice} tone="bad" title="The cluster has no quorum">
        This page shows the last known state, and changes will fail. <a href=${href("cluster")}>See which nodes to start.</a>
      <//>
    </div>
  `;
}
