import { useData } from "../../lib/api.js";
import { count, rate, some } from "../../lib/format.js";
import { useMay } from "../../lib/permissions.js";
import { href } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Badge, Card, Chart, Loaded, Notice, Page, Sentence, Stat, Table, Tabs } from "../../parts/index.js";
import { overview, verdict } from "../../shell/health.js";
import { Disks } from "./disks.js";
import { PartitionMap } from "./map.js";
import { Mirrors } from "./mirrors.js";
import { Operations } from "./operations.js";
import { Timeline } from "./timeline.js";

const TABS = { overview: "Overview", decisions: "Decisions", disks: "Disks", operations: "Operations", mirrors: "Mirrors" };
const VIEWS = { overview: Overview, decisions: Decisions, disks: Disks, operations: Operations, mirrors: Mirrors };
const SUBJECTS = [
  [/^(?:node|voter) (\d+)/, (id) => href("node", { id })],
  [/^mirror\b/, () => href("cluster", { tab: "mirrors" })],
  [/^subscriptions?/, () => href("subscriptions")],
];

export function Cluster({ tab, ...params }) {
  const state = overview.use();
  const isOperator = useMay()("cluster:describe");
  const current = Object.hasOwn(TABS, tab) ? tab : "overview";
  return html`
    <${Page} title="Cluster" badges=${state.data?.cluster_id && html`<${Badge}>${state.data.cluster_id}<//>`}>
      <${Loaded} from=${state}>
        ${(cluster) => html`
          <${Verdict} state=${state} />
          ${cluster.warnings.map((warning) => html`<${Notice} tone="warn"><${Linked} text=${warning} /><//>`)}
          ${isOperator && html`<${Tabs} tabs=${TABS} current=${current} />`}
          <${VIEWS[current]} ...${params} cluster=${cluster} />
        `}
      <//>
    <//>
  `;
}

/** A reason or a warning. Its subject links to the page with the details and the actions. */
function Linked({ text }) {
  const [pattern, link] = SUBJECTS.find(([pattern]) => pattern.test(text)) ?? [/^/];
  const [subject, id] = text.match(pattern);
  return html`${link && html`<a class="subject" href=${link(id)}>${subject}</a>`}<${Sentence}>${text.slice(subject.length)}<//>`;
}

function Verdict({ state }) {
  const { data: cluster, error } = state;
  const [tone, word] = verdict(state);
  if (error) return null;
  if (cluster.is_healthy) {
    const up = some(cluster.nodes.length, "node is", "nodes are");
    return html`<${Notice} tone=${tone} title=${word}>${up} up. Each partition has a leader, and all its replicas in sync.<//>`;
  }
  return html`
    <${Notice} tone=${tone} title=${cluster.has_quorum ? word : "No quorum: this is the last known state"}>
      <ul>
        ${cluster.reasons.map((reason) => html`<li><${Linked} text=${reason} /></li>`)}
        ${cluster.unchecked.map((subject) => html`<li><${Linked} text=${`not checked: ${subject}`} /></li>`)}
      </ul>
    <//>
  `;
}

function Overview({ cluster, topic, internal }) {
  const may = useMay();
  const traffic = useData("cluster/traffic");
  const up = cluster.nodes.filter((node) => node.state === "up").length;
  const latest = traffic.data?.map(({ points }) => points.at(-1)?.value).filter((value) => value != null) ?? [];
  const ofAll = `of all ${count(cluster.partitions)}`;
  const series = (nodes) => nodes.map(({ node, points }) => ({ label: `Node ${node}`, points }));
  return html`
    <div class="stats">
      <${Stat} label="Nodes up" value=${`${up} of ${cluster.nodes.length}`} tone=${up < cluster.nodes.length && "bad"} />
      <${Stat} label="Partitions" value=${count(cluster.partitions - cluster.internal_partitions)}
        hint=${cluster.internal_partitions > 0 && `and ${count(cluster.internal_partitions)} internal`} />
      <${Stat} label="Under-replicated" value=${count(cluster.under_replicated)} tone=${cluster.under_replicated > 0 && "warn"}
        hint=${ofAll} />
      <${Stat} label="Without a leader" value=${count(cluster.leaderless)} tone=${cluster.leaderless > 0 && "bad"}
        hint=${ofAll} />
      <${Stat} label="Records" value=${rate(latest.length ? latest.reduce((a, b) => a + b) : null)} />
    </div>
    <${PartitionMap} cluster=${cluster} topic=${topic} internal=${internal} />
    <div class="columns">
      <div class="stack">
        <${Card} title="Traffic" hint="Records per second, by the node that leads their partition">
          <${Loaded} from=${traffic}>${(nodes) => html`<${Chart} label="Traffic" series=${series(nodes)} format=${rate} />`}<//>
        <//>
        ${may("cluster:describe") && html`<${Quorum} cluster=${cluster} />`}
      </div>
      ${cluster.is_quorumlog && may("cluster:describe cluster:describe-configs") &&
      html`<${Timeline} title="Latest decisions" max=${6} />`}
    </div>
  `;
}

function Decisions({ topic }) {
  return html`<${Timeline} title="The controller's decisions" topic=${topic} />`;
}

function Quorum({ cluster }) {
  const members = useData(cluster.has_quorum ? "cluster/quorum" : null);
  const columns = [
    { title: "Node", value: (one) => one.id },
    { title: "Role", value: (one) => one.role },
    { title: "State", cell: (one) => html`<${Badge} tone=${one.state === "up" ? "good" : "bad"}>${one.state}<//>` },
    { title: "Entries behind", number: true, cell: (one) => count(one.entries_behind) },
  ];
  return html`
    <${Card} title="Quorum" hint="A majority of the voters must be up for elections and changes">
      ${cluster.has_quorum
        ? html`<${Loaded} from=${members}>${(rows) => html`<${Table} label="Quorum" columns=${columns} rows=${rows} />`}<//>`
        : html`<${Notice} tone="bad" title="No leader">Start the nodes that are down, or repair the network between them.<//>`}
    <//>
  `;
}
