// `quorumlog groups explain`: each finding with a picture and a link to the next step.
import { age, count, some } from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Badge, Bars, Card, Loaded, Sentence, Text } from "../../parts/index.js";
import { Legend, Track, within } from "./track.js";

const MEMBERS_MAX = 6;
const record = ({ topic, partition, committed }) => ["Show the record", href("records", { topic, partition, offset: committed })];
const retention = ({ topic }) => ["Show the retention", href("topic", { name: topic, tab: "settings", q: "retention" })];

// The tone, the title, and the link for the partition with most lag.
const KINDS = {
  no_leader: ["bad", "No leader", ({ topic, partition }) => ["Explain the partition", href("partition", { topic, partition })]],
  deleted: ["bad", "Deleted before they were read", retention],
  ahead: ["bad", "Ahead of the log"],
  rebalance: ["warn", "Rebalancing"],
  growth: ["warn", "New partitions wait"],
  not_owned: ["warn", "Partitions without an owner"],
  transaction: ["warn", "An open transaction", () => ["Show the transactions", href("transactions")]],
  stuck: ["bad", "A member is stuck", record],
  idle_members: ["info", "Idle members"],
  slowest: ["info", "Where the lag is", ({ topic }) => ["Look for hot partitions", href("topic", { name: topic, tab: "hot" })]],
  no_members: ["warn", "Nobody reads"],
  dead_letters: ["bad", "Dead letters wait"],
  blocking_key: ["warn", "A key blocks"],
  limit: ["warn", "A limit is reached"],
  busy_member: ["warn", "Records wait for one member"],
  old_lock: ["warn", "An old lock"],
  backing_off: ["info", "Records back off"],
  failed: ["info", "Records have failed"],
  fine: ["good", "Nothing holds it back"],
};

export function Findings({ explanation, members, lags }) {
  return html`
    <${Card} title=${lags && explanation.data?.findings[0].kind !== "fine" ? "Why it lags" : "Findings"}>
      <${Loaded} from=${explanation}>
        ${({ findings }) => html`
          <ul class="findings">${findings.map((one) => html`<${Finding} finding=${one} members=${members} />`)}</ul>
        `}
      <//>
    <//>
  `;
}

function Finding({ finding, members }) {
  const [tone, title, step] = KINDS[finding.kind];
  const [label, link] = (finding.partitions.length && step?.(finding.partitions[0])) || [];
  const shortened = (text, id) => text.split(id).join(members.get(id)?.label ?? id);
  const text = finding.members.reduce(shortened, finding.text);
  return html`
    <li class=${tone}>
      <div>
        <h3>${title}</h3>
        <p><${Sentence}>${text}<//></p>
        ${link && html`<a class="button small" href=${link}>${label}</a>`}
      </div>
      <${Picture} finding=${finding} members=${members} />
    </li>
  `;
}

function Picture({ finding: { kind, partitions, partition_count, members: named }, members }) {
  const label = (one) => html`<${Text}>${one.label}<//>`;
  if (kind === "idle_members") {
    const badge = (one) => html`
      <${Badge} tone=${one.partitions.length ? "good" : "warn"}>
        ${label(one)}: ${one.partitions.length ? some(one.partitions.length, "partition") : "idle"}
      <//>
    `;
    const idleFirst = [...members.values()].toSorted((a, b) => a.partitions.length - b.partitions.length);
    return html`<div class="row">${idleFirst.slice(0, 2 * MEMBERS_MAX).map(badge)}</div>`;
  }
  if (kind === "slowest" && members.size > 1) {
    const slowest = [...members.values()].toSorted((a, b) => b.lag - a.lag).slice(0, MEMBERS_MAX);
    const item = (one) => ({ label: label(one), value: one.lag, tone: named.includes(one.id) && "warn" });
    return html`<${Bars} items=${slowest.map(item)} />`;
  }
  if (!partitions.length) return null;
  const row = (one) => html`
    <li>
      <span class="place"><span class="name"><${Text}>${one.topic}<//></span>:${one.partition}</span>
      <${Track} pieces=${pieces(one)} />
      <span class="number">${caption(kind, one)}</span>
    </li>
  `;
  return html`
    <div>
      <ul class="bars">${partitions.map(row)}</ul>
      ${partition_count > partitions.length &&
      html`<small class="muted">and ${count(partition_count - partitions.length)} more</small>`}
      <${Legend} tracks=${partitions.map(pieces)} />
    </div>
  `;
}

function pieces(log) {
  if (log.end === null) return [];
  const { start, committed, end } = log;
  const next = within(committed, log);
  const stable = within(log.stable_end ?? end, { start: next, end });
  return [["lost", committed ?? start, start], ["read", start, next], ["unread", next, stable], ["held", stable, end]];
}

function caption(kind, { start, committed, end, lag, waiting_s }) {
  if (lag === null) return "no leader";
  if (kind === "ahead") return `${count(BigInt(committed) - BigInt(end))} ahead`;
  if (kind === "deleted") return `${count(BigInt(start) - BigInt(committed))} deleted`;
  return html`${count(lag)}${waiting_s > 0 && html`<small class="muted"> for ${age(waiting_s)}</small>`}`;
}
