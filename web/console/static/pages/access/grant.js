// New ACLs: for a producer, a consumer or a reader, or for single operations.
import { send } from "../../lib/api.js";
import { some } from "../../lib/format.js";
import { html } from "../../lib/ui.js";
import { Action, Field, Notice, Table, Text } from "../../parts/index.js";
import { COLUMNS, keyOf } from "./rules.js";

const ROLES = [["producer", "A producer"], ["consumer", "A consumer"], ["reader", "A reader, who may only read"], ["", "Chosen operations"]];
const ALL = "* means all.";

export function Grant({ user, users, operations }) {
  const form = (bind, values, set) => html`
    <div class="columns narrow">
      <${Field} label="User" required options=${users} hint="* means everybody." ...${bind("user")} />
      <${Field} label="Permissions of" type="select" options=${ROLES} ...${bind("role")} />
      ${values.role ? roleFields(bind, values) : resourceFields(bind, values, set, operations)}
    </div>
    ${!values.role && operationFields(values, set, operations)}
    <div class="columns narrow">
      <div class="stack">
        <${Field} type="checkbox" label="Prefix" hint="For all names that begin like these." ...${bind("is_prefix")} />
        <${Field} type="checkbox" label="Deny" hint="This overrides each ACL that allows." ...${bind("deny")} />
      </div>
      <div class="stack">
        <${Field} label="From the address" placeholder="anywhere" ...${bind("host")} />
        <${Field} type="checkbox" label="As written" hint="Accept a name that looks like a mistake." ...${bind("as_written")} />
      </div>
    </div>
  `;
  return html`
    <${Action} wide kind="primary" label="Add ACLs" form=${form} initial=${{ user, role: "producer", type: "topic", chosen: [] }}
      needs="cluster:alter" preview=${(values) => send("POST", "acls/preview", bodyOf(values))} shown=${shown} removal=${removal}
      run=${(values) => send("POST", "acls", bodyOf(values))} done=${(plan) => `${some(plan.new.length, "ACL")} added`} />
  `;
}

const roleFields = (bind, { role }) => html`
  <${Field} label="Topic" required hint=${ALL} ...${bind("topic")} />
  ${role === "consumer" && html`<${Field} label="Group" required hint="Its own: it can reset the offsets." ...${bind("group")} />`}
  ${role === "producer" &&
  html`<${Field} label="Transactional id" hint="Only if it uses transactions." ...${bind("transactional")} />`}
`;

const resourceFields = (bind, { type }, set, operations) => html`
  <${Field} label="Type of resource" type="select" options=${Object.keys(operations)} value=${type}
    onValue=${(type) => set({ type, chosen: [] })} />
  ${type !== "cluster" && html`<${Field} label="Name" required hint=${ALL} ...${bind("name")} />`}
`;

function operationFields({ type, chosen }, set, operations) {
  const box = (word) => html`
    <${Field} key=${word} type="checkbox" label=${word} value=${chosen.includes(word)}
      onValue=${(isOn) => set({ chosen: isOn ? [...chosen, word] : chosen.filter((one) => one !== word) })} />
  `;
  return html`<div class="row operations" role="group" aria-label="Operations">${[...operations[type], "all"].map(box)}</div>`;
}

function bodyOf({ user, role, topic, group, transactional, type, name, chosen, host, ...flags }) {
  const common = { user, host: host || "*", ...flags };
  if (!role) return { ...common, resources: [{ type, name }], operations: chosen };
  const other = { consumer: { type: "group", name: group }, producer: { type: "transactional-id", name: transactional } }[role];
  return { ...common, role, resources: [{ type: "topic", name: topic }, ...(other?.name ? [other] : [])] };
}

const removal = ({ deny }, plan) => deny && { new_acls: plan.new.map((one) => one.rule) };

const shown = (plan) => html`
  ${plan.new.length > 0 && html`<${Table} label="New ACLs" columns=${COLUMNS} rows=${plan.new} rowKey=${keyOf} />`}
  ${plan.existing.length > 0 &&
  html`<${Notice} title="These exist already">
    <ul>${plan.existing.map((acl) => html`<li><${Text}>${acl.sentence}<//></li>`)}</ul>
  <//>`}
  ${plan.warnings.map((text) => html`<${Notice} tone="warn">Note that <${Text}>${text}<//>.<//>`)}
`;
