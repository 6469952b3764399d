// Teams with their own prefix, users and limits.
import { send, useData } from "../../lib/api.js";
import { bytes, count } from "../../lib/format.js";
import { html } from "../../lib/ui.js";
import { Action, Badge, Card, Empty, Field, Loaded, Table, Text } from "../../parts/index.js";

const MANAGER = "cluster:alter cluster:alter-configs";
const LIMITS = {
  "partitions.max": "Partitions",
  "stored.bytes.max": "Stored bytes, such as 50GB",
  "retention.ms.max": "Retention, such as 7d",
  producer_byte_rate: "Produced to each node, such as 10MB/s",
  consumer_byte_rate: "Fetched from each node",
  "replication.factor.min": "Fewest replicas",
  "replication.factor.max": "Most replicas",
  "schemas.max": "Schema versions",
  "groups.per.node.max": "Groups on each node",
  "transactional.ids.per.node.max": "Transactional ids on each node",
  "connections.per.node.max": "Connections to each node",
};

const used = (title, field, key, shown) => ({
  title, number: true, value: (one) => Number(one[field]),
  cell: ({ [field]: now, limits: { [key]: most } }) => html`
    ${most && now !== null && Number(now) >= most && html`<${Badge} tone="warn">full<//>`} ${shown(now)}${most && ` of ${shown(most)}`}`,
});
const lines = (texts) => texts.map((text) => html`<div><${Text}>${text}<//></div>`);
const COLUMNS = [
  { title: "Tenant", value: (one) => one.name },
  { title: "Prefix", value: (one) => one.prefix },
  { title: "Users", cell: (one) => lines(one.users) },
  used("Partitions", "partitions", "partitions.max", count),
  used("Stored", "stored_bytes", "stored.bytes.max", bytes),
  { title: "Limits and defaults", cell: (one) => lines(Object.entries({ ...one.limits, ...one.defaults }).map((pair) => pair.join("="))) },
  { number: true, cell: (one) => html`<span class="row end"><${Changes} ...${one} /></span>` },
];

const fields = (bind) => html`
  <${Field} label="Users, separated by semicolons" ...${bind("users")} />
  <${Field} type="checkbox" label="As written" hint="Accept a name that looks like a mistake." ...${bind("as_written")} />
  <div class="limits">
    ${Object.entries(LIMITS).map(([key, label]) => html`<${Field} label=${label} placeholder="No limit" ...${bind(key)} />`)}
  </div>
`;
const usersOf = ({ users = "" }) => users.split(";").map((user) => user.trim()).filter(Boolean);
// Only the limits that the person has changed: others may have changed the rest, and nodes of an older version do not know all.
function limitsOf(values, old = {}) {
  const changed = Object.keys(LIMITS).filter((key) => (values[key] ?? "") !== (old[key] ?? ""));
  return Object.fromEntries(changed.map((key) => [key, values[key] || null]));
}

export function Tenants() {
  const tenants = useData("tenants", {}, { everyMs: 5_000 });
  const form = (bind) => html`
    <${Field} label="Name" required ...${bind("name")} />
    <${Field} label="Prefix" placeholder="The name and a dot" ...${bind("prefix")} />${fields(bind)}
  `;
  const removal = ({ name, prefix, ...values }) => ({ tenant: { name, prefix, added_users: usersOf(values) } });
  const run = ({ name, prefix, as_written, ...values }) =>
    send("POST", "tenants", { name, prefix: prefix || null, as_written, users: usersOf(values), limits: limitsOf(values) });
  return html`
    <${Card} title="Tenants" hint="Their users manage the topics, groups and subjects with their prefix, and see no others."
      actions=${tenants.data && html`<${Action} wide kind="primary" label="Create tenant" form=${form} removal=${removal}
        needs=${MANAGER} run=${run} done="The tenant is created" />`}>
      <${Loaded} from=${tenants}>
        ${(rows) => html`<${Table} label="Tenants" columns=${COLUMNS} rows=${rows} rowKey=${(one) => one.name} sort="Tenant"
          empty=${html`<${Empty} title="No tenants">Create one for each team that shares this cluster.<//>`} />`}
      <//>
    <//>
  `;
}

/** A dialog keeps its `initial` values, so it refers to the tenant as it was when the dialog was opened. */
function Changes({ name, users, limits, pin }) {
  function change(values) {
    const [wanted, old] = [usersOf(values), values.old.users];
    return { name, added_users: wanted.filter((one) => !old.includes(one)), removed_users: old.filter((one) => !wanted.includes(one)) };
  }
  const run = (values) =>
    send("PUT", "tenant", { ...change(values), limits: limitsOf(values, values.old.limits), as_written: values.as_written });
  return html`
    <${Action} small wide label="Change" needs="cluster:alter-configs" title=${`Change ${name}`} form=${fields}
      initial=${{ ...limits, users: users.join("; "), old: { users, limits } }}
      removal=${(values) => ({ tenant: change(values) })} run=${run} done=${`${name} is changed`} />
    <${Action} small kind="danger" label="Delete" title=${`Delete the tenant ${name}`} typed=${name} initial=${{ pin }}
      needs=${MANAGER} removal=${() => ({ tenant: { name, is_deleted: true } })}
      run=${({ pin }) => send("DELETE", "tenant", undefined, { name, pin })} done=${`${name} is deleted`}>
      <p>Its topics stay, without limits. Its users can still log in, and do what the ACLs allow.</p>
    <//>
  `;
}
