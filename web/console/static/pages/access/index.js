// Who can log in, what each user may do, and how much.
import { useMay } from "../../lib/permissions.js";
import { href } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Page, Tabs } from "../../parts/index.js";
import { Acls } from "./acls.js";
import { Explain } from "./explain.js";
import { Quotas } from "./quotas.js";
import { Tenants } from "./tenants.js";
import { Users } from "./users.js";

const TABS = { users: "Users", acls: "ACLs", explain: "Explain", quotas: "Quotas", tenants: "Tenants" };
const NEEDS = { users: "cluster:describe", acls: "cluster:describe", explain: "cluster:describe", quotas: "cluster:describe-configs" };
const VIEWS = { users: Users, acls: Acls, explain: Explain, quotas: Quotas, tenants: Tenants };

export function Access({ tab, ...params }) {
  const may = useMay();
  const tabs = Object.fromEntries(Object.entries(TABS).filter(([name]) => name === tab || may(NEEDS[name])));
  const current = Object.hasOwn(TABS, tab) ? tab : Object.keys(tabs)[0];
  return html`
    <${Page} title="Access">
      <${Tabs} tabs=${tabs} current=${current} link=${(tab) => href("access", { tab })} />
      <${VIEWS[current]} ...${params} />
    <//>
  `;
}
