import { useData } from "../../lib/api.js";
import { age, count, partitionName, rate, some } from "../../lib/format.js";
import { useMay } from "../../lib/permissions.js";
import { href } from "../../lib/route.js";
import { html, useMemo } from "../../lib/ui.js";
import { Bar, Card, Chart, Empty, Loaded, Page, Stat, Table, Tabs, Text } from "../../parts/index.js";
import { GroupState, Link, PartitionLink, atLeast } from "../topics/shared.js";
import { DeleteGroup, ResetGroup } from "./changes.js";
import { Deliveries } from "./deliveries.js";
import { Findings } from "./findings.js";
import { Owners, owners } from "./owners.js";

const TABS = { overview: "Overview", partitions: "Partitions" };
const TREND_MS = 60_000;
const TREND_MIN_MS = 15_000; // the lag jumps with each commit

export function Group({ name = "", tab }) {
  const group = useData("group", { name });
  const found = group.data;
  const explanation = useData(found ? "group/explanation" : null, { name });
  const members = useMemo(() => found && owners(found), [found]);
  const current = Object.hasOwn(TABS, tab) ? tab : "overview";
  return html`
    <${Page} title=${name} parent=${["Groups", href("groups")]} badges=${found && html`<${GroupState} state=${found.state} />`}
      actions=${found && html`<${ResetGroup} group=${found} /><${DeleteGroup} name=${name} />`}>
      <${Loaded} from=${group}>
        ${() => html`
          <${Figures} group=${found} explanation=${explanation.data} />
          <${Tabs} tabs=${TABS} current=${current} link=${(tab) => href("group", { name, tab })} />
          ${current === "partitions"
            ? html`<${Positions} group=${found} members=${members} />`
            : html`<${Findings} explanation=${explanation} members=${members} group=${found} />
                <${Charts} ...${found} /><${found.type === "share" ? Deliveries : Owners} group=${found} members=${members} />`}
        `}
      <//>
    <//>
  `;
}

function Figures({ group, explanation }) {
  const hides = !useMay()("cluster:alter");
  const waiting = group.lag > 0 ? (group.lags_s.at(-1)?.value ?? explanation?.waiting_s) : 0;
  const unknown = group.partitions.filter((one) => one.lag === null).length;
  const committed = explanation?.last_commit_s;
  const topics = new Set(group.partitions.map((one) => one.topic));
  const lagHint =
    !topics.size ? "no topic that you may see"
    : unknown ? `unknown in ${some(unknown, "partition")}`
    : hides ? "in the topics that you may see"
    : outlook(group);
  return html`
    <div class="stats">
      <${Stat} label="Lag in records" value=${topics.size ? atLeast(unknown, count(group.lag)) : "–"} hint=${lagHint} />
      <${Stat} label="Lag in time" value=${topics.size ? atLeast(unknown && waiting != null, age(waiting)) : "–"}
        hint="oldest unread record" />
      <${Stat} label="Members" value=${count(group.members.length)}
        hint=${[group.type, group.assignor].filter(Boolean).join(", ")} />
      <${Stat} label="Partitions" value=${count(group.partitions.length)} hint=${`of ${some(topics.size, "topic")}`} />
      <${Stat} label="Last commit" value=${committed == null ? "–" : `${age(committed)} ago`}
        hint=${group.coordinator !== null && `coordinator: node ${group.coordinator}`} />
    </div>
  `;
}

/** Whether the group catches up. The median slope of the last minute ignores the jumps of single commits. */
function outlook({ lag, lags, members }) {
  if (lag === "0") return "everything is read";
  const points = lags.filter((one) => one.value != null && one.time_ms > lags.at(-1).time_ms - TREND_MS);
  const spanMs = points.at(-1)?.time_ms - points[0]?.time_ms;
  if (!(spanMs >= TREND_MIN_MS)) return "measuring the trend";
  const slope = (from) => (to) => (1000 * (to.value - from.value)) / (to.time_ms - from.time_ms);
  const slopes = points.flatMap((from, index) => points.slice(index + 1).map(slope(from))).sort((a, b) => a - b);
  const change = slopes[Math.floor(slopes.length / 2)];
  if (Math.abs(change) < 0.05) return "steady";
  return change > 0 ? `grows by ${rate(change)}` : members.length ? `caught up in about ${age(lag / -change)}` : "has fallen";
}

const Charts = ({ lags, lags_s }) => html`
  <div class="columns">
    <${Card} title="Lag in records" hint="Written, and not yet committed by the group">
      <${Chart} label="Lag in records" series=${[{ label: "Lag", points: lags }]} height=${150} />
    <//>
    <${Card} title="Lag in time" hint="The age of the oldest of these records, by its timestamp">
      <${Chart} label="Lag in time" series=${[{ label: "Age", points: lags_s }]} format=${age} axis=${age} height=${150} />
    <//>
  </div>
`;

function Positions({ group, members }) {
  const most = useMemo(() => group.partitions.reduce((found, one) => Math.max(found, one.lag), 0), [group]);
  const owner = (one) => members.get(one.member)?.label;
  const next = ({ topic, partition, committed }) => href("records", { topic, partition, offset: committed });
  const columns = [
    { title: "Topic", value: (one) => one.topic, cell: (one) => html`<${Link} page="topic" name=${one.topic} />` },
    { title: "Partition", value: (one) => one.partition, cell: (one) => html`<${PartitionLink} ...${one} />` },
    { title: "Member", value: owner, cell: (one) => html`<span title=${one.member}><${Text}>${owner(one) ?? "–"}<//></span>` },
    {
      title: group.type === "share" ? "Start offset" : "Committed offset",
      number: true,
      value: (one) => one.committed,
      cell: (one) =>
        one.committed === null ? "–" : html`<a href=${next(one)} title="Show the next record">${count(one.committed)}</a>`,
    },
    { title: "End offset", number: true, value: (one) => one.end, cell: (one) => count(one.end) },
    {
      title: "Lag",
      number: true,
      value: (one) => one.lag,
      cell: (one) => html`<span class="measure"><${Bar} share=${one.lag / most} /><span>${count(one.lag)}</span></span>`,
    },
    { number: true, cell: (one) => html`<${ResetGroup} group=${group} only=${one} />` },
  ];
  const empty = html`<${Empty} title="No partitions">The group has no assignment and no offset in a topic that you may see.<//>`;
  return html`
    <${Card}>
      <${Table} label="partitions" columns=${columns} rows=${group.partitions} rowKey=${partitionName}
        filter=${(one) => `${partitionName(one)} ${owner(one) ?? ""} ${one.member ?? ""}`} empty=${empty} />
    <//>
  `;
}
