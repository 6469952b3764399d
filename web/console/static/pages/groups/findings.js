// `quorumlog groups explain`: each finding with a picture and a link to the next step.
import { age, count, partitionName, some } from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Badge, Bars, Card, Finding, Loaded, Step, Text } from "../../parts/index.js";
import { ChangeGroup, ResetGroup } from "./changes.js";
import { Legend, Track, within } from "./track.js";

const MEMBERS_MAX = 6;
const link = (label, page, params) => html`<${Step} to=${href(page, params)}>${label}<//>`;
const record = ({ first: { topic, partition, committed }, offset }) =>
  link("Show the record", "records", { topic, partition, offset: offset ?? committed });
const hot = ({ first }) => link("Look for hot partitions", "topic", { name: first.topic, tab: "hot" });
const retention = ({ first }) => link("Show the retention", "topic", { name: first.topic, tab: "settings", q: "retention" });
const explain = ({ first: { topic, partition } }) => link("Explain the partition", "partition", { topic, partition });
const reset = ({ group, first }) => html`<${ResetGroup} group=${group} only=${first} label=${`Reset ${partitionName(first)}`} />`;
const change = (value) => ({ group, setting }) => html`<${ChangeGroup} name=${group.name} setting=${setting} value=${value} />`;

// The title, and the actions. They get the finding with its `group`, and with the `first` partition, which has most lag.
const KINDS = {
  no_leader: ["No leader responds", explain],
  deleted: ["Deleted before the group finished", retention],
  ahead: ["Ahead of the log", reset],
  rebalance: ["Rebalancing"],
  growth: ["New partitions wait", ({ first }) => link("Show the growth", "topic", { name: first.topic })],
  not_ready: ["The topics of the application are not ready"],
  not_owned: ["Partitions without an owner"],
  transaction: ["An open transaction", () => link("Show the transactions", "transactions")],
  stuck: ["No progress", record],
  busy: ["A member works elsewhere"],
  starting: ["No progress yet"],
  no_commit: ["Nothing is committed"],
  idle_members: ["Idle members"],
  slowest: ["Where the lag is", hot],
  no_members: ["No members"],
  dead_letters: ["Dead-letter records wait", ({ topic }) => topic && link("Show the dead-letter topic", "topic", { name: topic })],
  blocking_key: ["A key blocks", record],
  limit: ["A limit is reached", change("")],
  hung_workers: ["Workers hang"],
  paused: ["The group is paused"],
  busy_member: ["Records wait for one member", change("all")],
  old_lock: ["An old lock", record],
  backing_off: ["Records back off"],
  failed: ["Records have failed", ({ topic }) => topic && link("Show the dead-letter records", "letters", { topic })],
  fine: ["No problem is visible"],
};

export function Findings({ explanation, group, members }) {
  function item(finding) {
    const [title, actions] = KINDS[finding.kind];
    const shortened = (text, id) => text.split(`ember ${id}`).join(`ember ${members.get(id)?.label ?? id}`); // or Member
    return html`
      <${Finding} key=${finding.kind} ...${finding} title=${title} observed=${finding.members.reduce(shortened, finding.observed)}
        actions=${actions?.({ ...finding, group, first: finding.partitions[0] })}>
        <${Picture} finding=${finding} members=${members} />
      <//>
    `;
  }
  return html`
    <${Card} title="Findings">
      <${Loaded} from=${explanation}>${({ findings }) => html`<ul class="findings">${findings.map(item)}</ul>`}<//>
    <//>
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
    const lagging = [...members.values()].toSorted((a, b) => b.lag - a.lag).slice(0, MEMBERS_MAX);
    const item = (one) => ({ label: label(one), value: one.lag, tone: named.includes(one.id) && "warn" });
    return html`<${Bars} items=${lagging.map(item)} />`;
  }
  if (!partitions.length) return null;
  const row = (one) => html`
    <li>
      <span class="place"><span class="name"><${Text}>${one.topic}<//></span>-${one.partition}</span>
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
  if (kind === "deleted" && BigInt(start) > BigInt(committed ?? start)) return `${count(BigInt(start) - BigInt(committed))} deleted`;
  return html`${count(lag)}${waiting_s > 0 && html`<small class="muted"> for ${age(waiting_s)}</small>`}`;
}
