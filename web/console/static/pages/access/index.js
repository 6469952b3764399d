// Who can log in, what each user may do, and how much.
import { href } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Page, Tabs } from "../../parts/index.js";
import { Acls } from "./acls.js";
import { Explain } from "./explain.js";
import { Quotas } from "./quotas.js";
import { Tenants } from "./tenants.js";
import { Users } from "./users.js";

const TABS = { users: "Users", acls: "ACLs", explain: "Explain", quotas: "Quotas", tenants: "Tenants" };
const VIEWS = { users: Users, acls: Acls, explain: Explain, quotas: Quotas, tenants: Tenants };

export function Access({ tab, ...params }) {
  const current = Object.hasOwn(TABS, tab) ? tab : "users";
  return html`
    <${Page} title="Access">
      <${Tabs} tabs=${TABS} current=${current} link=${(tab) => href("access", { tab })} />
      <${VIEWS[current]} ...${params} />
    <//>
  `;
}
