// The frame around the pages: the login, the navigation, the search box and the cluster's health.
import { get, send, session } from "./lib/api.js";
import { useMay, useReadPermissions } from "./lib/permissions.js";
import { href, route } from "./lib/route.js";
import { theme, toggleTheme } from "./lib/theme.js";
import { html, render, useEffect, useErrorBoundary, useRef, useState } from "./lib/ui.js";
import { PAGES, SECTIONS } from "./pages/index.js";
import { Badge, Empty, Loaded, Notification, Page, Problem, Text, notify } from "./parts/index.js";
import { Alarm, Health } from "./shell/health.js";
import { Login } from "./shell/login.js";
import { Search } from "./shell/search.js";

const RETRY_MS = 3_000;

function App() {
  const current = session.use();
  const [error, setError] = useState();
  useEffect(() => {
    const timer = setTimeout(() => get("session").then(session.set, setError), error ? RETRY_MS : 0);
    return () => clearTimeout(timer);
  }, [error]);
  if (!current) return html`<main class="login"><${Loaded} from=${{ error }} /></main>`;
  return current.needs_login ? html`<${Login} />` : html`<${Frame} ...${current} />`;
}

function Frame({ user, is_read_only, version }) {
  const { page, params } = route.use();
  const { view, section } = Object.hasOwn(PAGES, page) ? PAGES[page] : { view: Unknown };
  const subject = JSON.stringify([page, params.name, params.subject]);
  useReadPermissions({ page, params });
  const isAtWrongStart = !useMay()("cluster:describe") && /^#?\/?$/.test(location.hash);
  useEffect(() => void (isAtWrongStart && location.replace(href("topics"))), [isAtWrongStart]);
  const main = useRef();
  useEffect(() => {
    main.current.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [subject]);
  const logOut = () => send("DELETE", "session").then(session.set, (error) => notify(`Still logged in: ${error.message}`));
  const link = ([name, label]) => html`<a href=${href(name)} aria-current=${name === section && "page"}>${label}</a>`;
  return html`
    <div class="frame">
      <header class="top">
        <button type="button" class="skip" onClick=${() => main.current.focus()}>Skip to the page</button>
        <a class="brand" href=${href("cluster")} title=${`Version ${version}`}><img src="static/icon.svg" alt="" />quorumlog</a>
        <${Search} />
        <div class="row push">
          <${Health} />
          ${is_read_only && html`<${Badge}>read-only<//>`}
          <button type="button" class="small" onClick=${toggleTheme}>${theme.use() === "dark" ? "Light" : "Dark"}</button>
          ${user && html`<button type="button" class="small" onClick=${logOut}>Log out <${Text}>${user}<//></button>`}
        </div>
      </header>
      <nav class="sections" aria-label="Pages">${Object.entries(SECTIONS).map(link)}</nav>
      <main ref=${main} tabindex="-1">
        ${page !== "cluster" && html`<${Alarm} />`}
        <${Contained} key=${subject} view=${view} params=${params} />
        <${Notification} />
      </main>
    </div>
  `;
}

/** A bug of one page leaves the navigation usable. */
function Contained({ view, params: { key, ref, children, ...params } }) {
  const [error, reset] = useErrorBoundary((error) => console.error(error));
  useEffect(() => void (error && reset()), [JSON.stringify(params)]);
  return error ? html`<${Page} title="Error"><${Problem} error=${error} /><//>` : html`<${view} ...${params} />`;
}

const Unknown = () => html`
  <${Page} title="No such page"><${Empty} title="This link leads nowhere">Choose a page, or press / to search.<//><//>
`;

document.getElementById("unloaded").remove();
render(html`<${App} />`, document.getElementById("app"));
