// Taking nodes out of service, and the balance of their load.
import { send, useData } from "../../lib/api.js";
import { bytes, count, some } from "../../lib/format.js";
import { html, useRef } from "../../lib/ui.js";
import { Action, Bars, Card, Loaded, Notice, Progress, Sentence, Table, Text } from "../../parts/index.js";
import { NodeBadges, NodeLink } from "./map.js";
import { Moves, MovesPreview, Throttle } from "./moves.js";

const OPERATOR = "cluster:alter cluster:alter-configs";
const LOADS = [
  ["Replicas", "replicas", count],
  ["Preferred leaders", "leaders", count],
  ["Disk", "disk_bytes", bytes],
  ["Traffic", "traffic_bytes_per_s", (value) => `${bytes(value)}/s`],
];

export function Operations({ cluster }) {
  const badges = (node) => html`<span class="row"><${NodeBadges} node=${node} controller=${cluster.controller} /></span>`;
  const columns = [
    { title: "Node", value: (node) => node.id, cell: (node) => html`<${NodeLink} id=${node.id} />` },
    { title: "Address", cell: (node) => html`<${Text}>${node.address}${node.rack && ` (${node.rack})`}<//>` },
    { title: "State", cell: badges },
    { title: "Leads", number: true, value: (node) => node.leads, cell: (node) => count(node.leads) },
    { title: "Replicas", number: true, cell: (node) => html`<${Replicas} node=${node} />` },
    cluster.is_quorumlog && { number: true, cell: (node) => html`<span class="row end"><${Service} node=${node} /></span>` },
  ];
  return html`
    <${Card} title="Nodes" hint="Drain a node before maintenance. Decommission one that leaves permanently.">
      <${Table} label="Nodes" columns=${columns} rows=${cluster.nodes} rowKey=${(node) => node.id} />
    <//>
    <${Moves} cluster=${cluster} />
    ${cluster.is_quorumlog && html`<${Balance} />`}
  `;
}

/** The share of a work that is done, from the most that was left while the page was open. */
function useShareDone(left, isRunning) {
  const most = useRef(0);
  most.current = isRunning ? Math.max(most.current, left) : 0;
  return most.current ? 1 - left / most.current : 1;
}

function Replicas({ node }) {
  const isLeaving = node.service === "decommissioned";
  const share = useShareDone(node.replicas, isLeaving);
  if (!isLeaving) return count(node.replicas);
  return html`<${Progress} label=${`Decommission of node ${node.id}`} share=${share}>${count(node.replicas)} left<//>`;
}

const listed = (tone, title, lines) =>
  lines.length > 0 &&
  html`<${Notice} tone=${tone} title=${title}><ul>${lines.map((line) => html`<li><${Sentence}>${line}<//></li>`)}</ul><//>`;

export function Service({ node: { id, service } }) {
  const change = (service) => ({
    preview: (values) => send("POST", "node/preview", { node: id, service, ...values }),
    run: (values, found) => send("PUT", "node", { node: id, service, ...values }, { pin: found?.pin }),
    done: `Node ${id} is ${service}`,
    needs: OPERATOR,
  });
  const shown = (sentence) => (found) => html`
    <p>${sentence(found)}</p>
    ${found.kept > 0 &&
    html`<${Notice} tone="warn">It keeps ${some(found.kept, "leadership")}: no other replica is in sync and in service.<//>`}
    ${listed("bad", "These topics of tenants lose a replica, because too few nodes remain", found.shrinking)}
    ${listed("warn", "Do not stop it yet", found.needed_for)}
    ${listed("info", "If you stop it now", found.warnings)}
  `;
  const drained = ({ leads, kept }) => `${some(leads - kept, "leadership")} will move to other nodes. No data moves.`;
  const emptied = ({ replicas, shrinking }) =>
    `${some(replicas, "replica")} will move to other nodes${shrinking.length ? " or be dropped" : ""}, a few at a time.`;
  return html`
    ${service === "in service"
      ? html`<${Action} key="drain" small label="Drain" title=${`Drain node ${id}`}
          ...${change("drained")} shown=${shown(drained)} />`
      : html`<${Action} key="return" small label="Return to service" title=${`Return node ${id} to service`}
          ...${change("in service")} preview=${null}>
          It will lead the partitions of which it is the preferred replica. Replicas that have moved away do not return.
        <//>`}
    ${service !== "decommissioned" &&
    html`<${Action} small kind="danger" label="Decommission" title=${`Decommission node ${id}`} ...${change("decommissioned")}
      form=${(bind) => html`<${Throttle} ...${bind("throttle")} />`} shown=${shown(emptied)} />`}
  `;
}

function Balance() {
  const plan = useData("balance", {}, { everyMs: 5_000 });
  const shown = (found) => html`
    <${MovesPreview} atLeast=${!found.is_complete}
      moves=${found.moves.map((one) => ({ ...one, origin: one.replicas, to: one.target }))} />
  `;
  const actions = plan.data?.is_running
    ? html`<${Action} key="stop" kind="danger" label="Stop the balance" needs=${OPERATOR}
        run=${() => send("DELETE", "balance")} done="The balance is off">
        Its moves in progress are cancelled. What has moved stays.
      <//>`
    : html`<${Action} key="start" wide kind="primary" label="Balance" needs=${OPERATOR} disabled=${!plan.data?.moves.length}
        form=${(bind) => html`<${Throttle} ...${bind("throttle")} />`} shown=${shown}
        preview=${(values) => send("POST", "balance/preview", values)}
        run=${(values) => send("POST", "balance", values)} done="The balance has begun" />`;
  return html`
    <${Card} title="Balance" hint="The load of each node: now, and after a balance" actions=${actions}>
      <${Loaded} from=${plan}>${(data) => html`<${Plan} ...${data} />`}<//>
    <//>
  `;
}

function Plan({ before, after, moves, moving, is_running, waits_for }) {
  const left = moves.length + moving.length;
  const share = useShareDone(left, is_running);
  const bars = (field, format) =>
    before.map((old, index) => {
      const [now, then] = [old, after[index] ?? old].map((load) => format(load[field]));
      return { label: `Node ${old.node_id}`, value: old[field], text: now === then ? now : `${now} → ${then}` };
    });
  const known = LOADS.filter(([, field]) => before.some((load) => load[field])); // the nodes report sizes only now and then
  return html`
    <div class="stack">
      ${waits_for && html`<${Notice} tone="warn" title="Nothing can move now"><${Sentence}>${waits_for}<//><//>`}
      ${is_running && html`<${Progress} label="Balance" share=${share}>${some(left, "move")} left<//>`}
      ${!is_running && !waits_for &&
      html`<p>${left ? `${some(left, "move")} would even out the load.` : "The load is even."}</p>`}
      <div class="columns narrow">
        ${known.map(([title, field, format]) => html`<div><h3>${title}</h3><${Bars} items=${bars(field, format)} /></div>`)}
      </div>
    </div>
  `;
}
