// An ACL in a table, and what the cluster does with ACLs.
import { html } from "../../lib/ui.js";
import { Badge, Loaded, Notice, Sentence, Text } from "../../parts/index.js";

function Resource({ resource_type, resource_name, is_prefix }) {
  if (resource_type === "cluster") return "cluster";
  const name = resource_name === "*" && !is_prefix ? html`<${Badge}>all<//>` : html`<${Text}>${resource_name}<//>`;
  return html`<span class="muted">${resource_type}</span> ${name} ${is_prefix && html`<${Badge}>prefix<//>`}`;
}

/** For rows of { rule, sentence, problem }. */
export const COLUMNS = [
  {
    title: "User",
    value: ({ rule }) => rule.principal,
    cell: ({ rule }) => (rule.principal === "User:*" ? html`<${Badge}>everybody<//>` : html`<${Text}>${rule.principal}<//>`),
  },
  {
    title: "Permission",
    value: ({ rule }) => rule.permission,
    cell: ({ rule }) => html`<${Badge} tone=${rule.permission === "allow" ? "good" : "bad"}>${rule.permission}<//>`,
  },
  { title: "Operation", value: ({ rule }) => rule.operation },
  {
    title: "Resource",
    value: ({ rule }) => `${rule.resource_type} ${rule.resource_name}`,
    cell: ({ rule }) => html`<${Resource} ...${rule} />`,
  },
  {
    title: "From",
    value: ({ rule }) => rule.host,
    cell: ({ rule }) => html`<${Text}>${rule.host === "*" ? "anywhere" : rule.host}<//>`,
  },
];

export const keyOf = ({ rule }) => JSON.stringify(rule);

/** As `Loaded`, for the route `acls`. It says so if the cluster ignores ACLs, or has none. */
export function WithAuthorizer({ from, children }) {
  const shown = (data) => {
    if (!data.has_authorizer) return html`<${Ignored} title="This cluster has no authorizer" advice=${OF_KAFKA} />`;
    const isIgnored = data.policy?.is_enforced === false;
    return [isIgnored && html`<${Ignored} title="This cluster does not enforce ACLs" advice=${OF_NODES} />`, children(data)];
  };
  return html`<${Loaded} from=${from}>${shown}<//>`;
}

const OF_KAFKA = "To use ACLs, set `authorizer.class.name` on each broker and controller.";
const OF_NODES = "To enforce them, give each node a listener that authenticates, and `super_users`.";

const Ignored = ({ title, advice }) => html`
  <${Notice} tone="warn" title=${title}>Every client may do everything. <${Sentence}>${advice}<//><//>
`;
