// `quorumlog cluster explain`, as a picture.
import { get, send, useData } from "../../lib/api.js";
import { some } from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { classes, html } from "../../lib/ui.js";
import { Action, Badge, Card, Finding, Loaded, Notice, Page, Step } from "../../parts/index.js";
import { overview } from "../../shell/health.js";
import { NodeLink, Role, roleOf } from "./map.js";
import { CancelMove, LiftThrottles, Move } from "./moves.js";
import { Timeline } from "./timeline.js";

export function Partition({ topic = "", partition = "0" }) {
  const found = useData("partition", { topic, partition });
  const cluster = overview.use().data;
  const actions = html`
    <a class="button" href=${href("records", { topic, partition })}>Records</a>
    ${found.data && cluster && html`<${Move} cluster=${cluster} topic=${topic} partitions=${partition} />`}
  `;
  return html`
    <${Page} title=${`${topic}-${partition}`} parent=${[topic, href("topic", { name: topic })]} actions=${actions}>
      <${Loaded} from=${found}>${(data) => html`<${Explanation} ...${data} />`}<//>
      ${cluster?.is_quorumlog && html`<${Timeline} title="Decisions about it" topic=${topic} partition=${partition} />`}
    <//>
  `;
}

function Explanation({ placement, nodes, behind, moving_to, min_in_sync, findings }) {
  const { replicas, in_sync } = placement;
  const actions = ({ kind, advice, nodes: named }) => html`
    ${named.map((id) => html`<${Step} to=${href("node", { id })}>Show node ${id}<//>`)}
    ${kind === "not_preferred" && html`<${Elect} ...${placement} />`}
    ${kind === "unclean_election" && html`<${Elect} ...${placement} isUnclean />`}
    ${kind === "move_waits" && html`<${CancelMove} ...${placement} label="Cancel the move" />`}
    ${kind === "throttled" && advice && html`<${LiftThrottles} small />`}
  `;
  const finding = (one) => html`<${Finding} key=${one.kind + one.nodes} ...${one} actions=${actions(one)} />`;
  const replica = (node, index) => html`
    <div class=${classes("node", nodes[node] !== "up" && "absent")}>
      <div class="row">
        <h3><${NodeLink} id=${node} /></h3>
        <${Badge} tone=${nodes[node] === "up" ? "good" : "bad"}>${nodes[node] ?? "unknown"}<//>
        ${index === 0 && html`<${Badge}>preferred<//>`}
        ${moving_to && !moving_to.includes(node) && html`<${Badge} tone="info">moves away<//>`}
      </div>
      <${Role} role=${roleOf(placement, node)} />
      ${Number(behind[node]) > 0 && html`<small class="muted">${some(behind[node], "record")} behind</small>`}
    </div>
  `;
  return html`
    <${Card} title="Findings"><ul class="findings">${findings.map(finding)}</ul><//>
    <${Card} title="Replicas" hint=${`${in_sync.length} of ${replicas.length} are in sync; acks=all needs ${min_in_sync}`}>
      <div class="map">${replicas.map(replica)}</div>
    <//>
  `;
}

function Elect({ topic, partition, isUnclean = false }) {
  const name = `${topic}-${partition}`;
  function shown({ placement: { leader, replicas }, nodes }) {
    const candidates = (isUnclean ? replicas : replicas.slice(0, 1)).filter((node) => nodes[node] === "up");
    return html`
      <div class="before-after">
        <div><h3>Leader now</h3>${leader === null ? "None" : `Node ${leader}`}</div>
        <div><h3>Afterwards</h3>${candidates.length ? `Node ${candidates.join(" or ")}` : "No candidate is up"}</div>
      </div>
      ${isUnclean &&
      html`<${Notice} tone="bad" title="Acknowledged records can be lost">
        The records that the new leader lacks are lost permanently, even if the other nodes return.
      <//>`}
    `;
  }
  return html`
    <${Action} small needs="cluster:alter"
      kind=${isUnclean && "danger"} label=${isUnclean ? "Elect an incomplete replica" : "Elect the preferred leader"}
      title=${`Elect a leader of ${name}`} confirm="Elect" typed=${isUnclean ? name : undefined}
      preview=${() => get("partition", { topic, partition })} shown=${shown} done=${`${name} has a new leader`}
      run=${() => send("POST", "partition/election", { topic, partition, is_unclean: isUnclean })} />
  `;
}
