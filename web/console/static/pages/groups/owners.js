// Who owns what: a box for each member, with a tile for each of its partitions. A fuller tile has more lag.
import { count, some } from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { classes, html } from "../../lib/ui.js";
import { Badge, Card, Text } from "../../parts/index.js";
import { Link, grouped, total } from "../topics/shared.js";

const MEMBERS_MAX = 24; // those with most lag, and so for topics and tiles
const TOPICS_MAX = 6;
const TILES_MAX = 48;

/** A Map by id of the members, each with a short unique `label`, its `partitions` and its `lag`. */
export function owners({ members, partitions }) {
  const owned = grouped(partitions, (one) => one.member);
  const name = (member) => member.instance || member.client || "member";
  const namesakes = grouped(members, name);
  const entry = (member) => {
    const label = namesakes.get(name(member)).length > 1 ? `${name(member)} …${member.id.slice(-6)}` : name(member);
    const partitions = owned.get(member.id) ?? [];
    return [member.id, { ...member, label, partitions, lag: total(partitions.map((one) => one.lag)) }];
  };
  return new Map(members.map(entry));
}

/** At most `max` rows, in their order: those with most lag. */
export function worst(rows, max) {
  const chosen = new Set(rows.toSorted((a, b) => b.lag - a.lag).slice(0, max));
  return rows.filter((one) => chosen.has(one));
}

export function Owners({ group, members }) {
  const free = group.partitions.filter((one) => one.member === null);
  const most = group.partitions.reduce((found, one) => Math.max(found, one.lag), 1);
  if (!free.length && !members.size) return null;
  return html`
    <${Card} title="Who owns what" hint="A tile is a partition. The fuller it is, the more of the lag it has.">
      <div class="owners">
        ${free.length > 0 &&
        html`<${Owner} label="Nobody" partitions=${free} lag=${total(free.map((one) => one.lag))} most=${most} />`}
        ${worst([...members.values()], MEMBERS_MAX).map((one) => html`<${Owner} key=${one.id} ...${one} most=${most} />`)}
      </div>
      ${members.size > MEMBERS_MAX &&
      html`<p class="muted footnote">Shown are the ${MEMBERS_MAX} members with most lag. The tab Partitions has all.</p>`}
    <//>
  `;
}

function Owner({ id, label, host, partitions, standby = [], lag, most }) {
  const topics = [...grouped(worst(partitions, TILES_MAX), (one) => one.topic)].slice(0, TOPICS_MAX);
  const hidden = partitions.length - topics.flatMap(([, tiles]) => tiles).length;
  return html`
    <div class=${classes("owner", !id && "nobody")}>
      <div class="owner-head">
        <h3 title=${id}><${Text}>${label}<//></h3>
        ${partitions.length ? html`<span class="number"><span class="muted">lag </span><b>${count(lag)}</b></span>`
        : standby.length ? html`<${Badge}>standby<//>` : html`<${Badge} tone="warn">idle<//>`}
      </div>
      <small class="muted">
        ${host && html`<${Text}>${host.replace(/^\//, "")}<//>, `}${some(partitions.length, "partition")}
      </small>
      ${standby.length > 0 && html`<small class="muted">standby for ${some(standby.length, "partition")}</small>`}
      ${topics.map(([name, tiles]) => html`
        <${Link} page="topic" name=${name} />
        <div class="tiles">${tiles.map((one) => html`<${Tile} ...${one} most=${most} />`)}</div>
      `)}
      ${hidden > 0 && html`<small class="muted">and ${count(hidden)} more</small>`}
    </div>
  `;
}

function Tile({ topic, partition, committed, lag, most }) {
  const label = `${topic}-${partition}, ${lag === null ? "no leader" : `lag ${count(lag)}`}`;
  const link = lag === null ? href("partition", { topic, partition }) : href("records", { topic, partition, offset: committed });
  return html`
    <a class=${classes("tile", lag === null && "leaderless")} href=${link} title=${label} aria-label=${label}
      style=${{ "--full": `${lag > 0 ? Math.max(6, (100 * lag) / most) : 0}%` }}>${partition}</a>
  `;
}
