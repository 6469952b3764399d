// The list of ACLs, and their deletion.
import { send, useData } from "../../lib/api.js";
import { some } from "../../lib/format.js";
import { amend } from "../../lib/route.js";
import { html, useMemo } from "../../lib/ui.js";
import { Action, Card, Empty, Facts, Field, Notice, Table, Text } from "../../parts/index.js";
import { Grant } from "./grant.js";
import { COLUMNS, WithAuthorizer, keyOf } from "./rules.js";

const PROBLEMS_MAX = 5;

export function Acls(params) {
  const found = useData("acls", {}, { everyMs: 5_000 });
  return html`<${WithAuthorizer} from=${found}>${(data) => html`<${List} params=${params} ...${data} />`}<//>`;
}

function List({ params: { user = "", type = "", q = "" }, acls, policy, operations }) {
  const rows = useMemo(() => selected(acls, user, type, q), [acls, user, type, q]);
  const users = [...new Set([user, ...acls.map(({ rule }) => nameOf(rule))])].filter(Boolean);
  const tools = html`
    <${Field} bare label="Filter ACLs" type="search" placeholder="Filter" value=${q} onValue=${(q) => amend({ q })} />
    <${Field} bare label="Only the user" type="select" options=${[["", "All users"], ...users]} value=${user}
      onValue=${(user) => amend({ user })} />
    <${Field} bare label="Only the type" type="select" options=${[["", "All resources"], ...Object.keys(operations)]}
      value=${type} onValue=${(type) => amend({ type })} />
  `;
  const actions = html`
    ${(user || type || q) && rows.length > 1 && html`<${Revoke} label=${`Remove these ${rows.length}`} acls=${rows} />`}
    <${Grant} user=${user} users=${users} operations=${operations} />
  `;
  const empty = acls.length
    ? html`<${Empty} title="Nothing matches">Change the filters, or add ACLs. Those of everybody (*) apply to each user.<//>`
    : html`<${Empty} title="No ACLs">Add some for each producer and consumer.<//>`;
  const remove = { number: true, cell: (acl) => html`<${Revoke} small label="Remove" acls=${[acl]} />` };
  return html`
    <${Doubtful} acls=${acls.filter((acl) => acl.problem)} />
    <${Card} title="ACLs" hint="A user may do what an ACL allows, unless another one denies it." actions=${actions}>
      <${Table} label="ACLs" columns=${[...COLUMNS, remove]} rows=${rows} rowKey=${keyOf} tools=${tools} empty=${empty} />
    <//>
    ${policy?.is_enforced && html`<${Policy} ...${policy} />`}
  `;
}

const nameOf = (rule) => rule.principal.replace(/^User:/, "");

/** The table does not filter, because the rows in it can be removed together. */
function selected(acls, user, type, q) {
  const words = q.toLowerCase().split(/\s+/);
  const has = ({ is_prefix, ...rule }) => words.every((word) => Object.values(rule).join(" ").toLowerCase().includes(word));
  return acls.filter(({ rule }) => (!user || nameOf(rule) === user) && (!type || rule.resource_type === type) && has(rule));
}

/** It deletes the ACLs that it has shown, even if the list changes meanwhile. */
function Revoke({ acls, ...button }) {
  const shown = (chosen) => html`
    <${Table} label="ACLs to remove" columns=${COLUMNS} rows=${chosen} rowKey=${keyOf} />
    ${chosen.some(({ rule }) => rule.permission === "deny") &&
    html`<${Notice} tone="warn">Without an ACL that denies, those that allow apply again.<//>`}
  `;
  return html`
    <${Action} wide kind="danger" title="Remove ACLs" confirm="Remove" ...${button} preview=${async () => acls} shown=${shown}
      needs="cluster:alter" removal=${(_, chosen) => ({ acls: chosen.map((one) => one.rule) })}
      run=${(_, chosen) => send("POST", "acls/delete", { acls: chosen.map((one) => one.rule) })}
      done=${(gone) => `${some(gone.length, "ACL")} removed`}>
      This takes effect at once, also for clients that are connected.
    <//>
  `;
}

const Doubtful = ({ acls }) =>
  acls.length > 0 && html`
    <${Notice} tone="warn" title=${`${some(acls.length, "ACL")} may never apply`}>
      <ul>${acls.slice(0, PROBLEMS_MAX).map((acl) => html`<li><${Text}>${acl.sentence}: ${acl.problem}<//></li>`)}</ul>
    <//>
  `;

function Policy({ super_users, allow_without_acl }) {
  const facts = [
    ["Super users", html`<${Text}>${super_users.join(", ") || "none"}<//>`],
    ["A resource without any ACL", allow_without_acl ? "is open to everybody" : "is closed"],
  ];
  return html`<${Card} title="Settings of the nodes" hint="No ACL applies to a super user."><${Facts} items=${facts} /><//>`;
}
