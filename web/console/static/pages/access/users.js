// Users that log in with a password.
import { ApiError, send, session, useData } from "../../lib/api.js";
import { href } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Action, Card, Empty, Field, Loaded, Notice, Table, Text } from "../../parts/index.js";

const MECHANISMS = [["", "Both"], "SCRAM-SHA-512", "SCRAM-SHA-256"];

const COLUMNS = [
  { title: "User", value: (user) => user.name, cell: (user) => html`<${Text}>${user.name}<//>` },
  { title: "Mechanisms", value: (user) => user.mechanisms.toSorted().join(", ") },
  { title: "Permissions", cell: ({ name }) => html`<a href=${href("access", { tab: "acls", user: name })}>ACLs</a>` },
  { number: true, cell: ({ name }) => html`<span class="row end"><${Changes} name=${name} /></span>` },
];

export function Users() {
  const users = useData("users", {}, { everyMs: 5_000 });
  const empty = html`<${Empty} title="No users">Create one for each person and service that logs in with a password.<//>`;
  return html`
    <${Card} title="Users" hint="They log in with a password. Users of certificates and of OAuth are not listed."
      actions=${users.data && html`<${Create} />`}>
      <${Loaded} from=${users}>
        ${(rows) => html`<${Table} label="Users" columns=${COLUMNS} rows=${rows} rowKey=${(user) => user.name} sort="User"
          filter=${(user) => user.name} empty=${empty} />`}
      <//>
    <//>
  `;
}

const passwordFields = (bind) => html`
  <${Field} label="Password" type="password" autocomplete="new-password" required ...${bind("password")} />
  <${Field} label="Repeat the password" type="password" autocomplete="new-password" required ...${bind("repeated")} />
`;

function passwordOf({ password, repeated }) {
  if (password !== repeated) throw new ApiError({ kind: "invalid", message: "the two passwords differ" });
  return password;
}

function Create() {
  const form = (bind) => html`
    <${Field} label="Name" required pattern="\\S(.*\\S)?" title="A name without blanks at its ends" ...${bind("name")} />
    ${passwordFields(bind)}
    <${Field} label="Mechanisms" type="select" options=${MECHANISMS} ...${bind("mechanism")} />
  `;
  const run = async ({ name, mechanism, ...values }) =>
    send("POST", "users", { name, password: passwordOf(values), mechanisms: mechanism ? [mechanism] : [] });
  return html`<${Action} kind="primary" needs="cluster:alter" label="Create user" form=${form} run=${run} done="The user is created" />`;
}

function Changes({ name }) {
  const own = name === session.get().user && html`<${Notice} tone="warn">This is your own user: your session will end.<//>`;
  return html`
    <${Action} small label="Change password" title=${`Change the password of ${name}`} form=${passwordFields}
      needs="cluster:alter" removal=${() => ({ logins: [name] })}
      run=${async (values) => send("PUT", "user/password", { name, password: passwordOf(values) })}
      done="The password is changed">
      <p>Clients cannot log in with the old password any more.</p>${own}
    <//>
    <${Action} small kind="danger" label="Delete" title=${`Delete the user ${name}`} typed=${name}
      needs="cluster:alter" removal=${() => ({ users: [name] })}
      run=${() => send("DELETE", "user", undefined, { name })} done=${`${name} is deleted`}>
      <p>Its clients cannot log in any more. Its ACLs and quotas stay, and apply to a later user of this name.</p>${own}
    <//>
  `;
}
