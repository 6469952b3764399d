import { useData } from "../../lib/api.js";
import { bytes, count, rate } from "../../lib/format.js";
import { amend } from "../../lib/route.js";
import { html, useMemo } from "../../lib/ui.js";
import { Badge, Card, Empty, Field, Loaded, Page, Stat, Table } from "../../parts/index.js";
import { CreateTopic } from "./changes.js";
import { Link, Links, Missing, TopicState, Trend, grouped, total } from "./shared.js";

const COLUMNS = [
  {
    title: "Topic",
    value: (one) => one.name,
    cell: (one) => html`
      <span class="row">
        <${Link} main page="topic" name=${one.name} />
        ${one.is_of_cluster && html`<${Badge}>internal<//>`}<${TopicState} ...${one} />
      </span>
    `,
  },
  { title: "Size", number: true, value: (one) => one.bytes, cell: (one) => bytes(one.bytes) },
  {
    title: "Records/s",
    number: true,
    value: (one) => one.rate,
    cell: (one) => html`<${Trend} values=${one.trend}>${rate(one.rate)}<//>`,
  },
  { title: "Largest lag", number: true, value: (one) => one.lag, cell: (one) => count(one.lag) },
  {
    title: "Groups",
    value: (one) => one.groups?.length,
    cell: (one) => one.groups && html`<${Links} page="group" names=${one.groups} />`,
  },
  { title: "Partitions", number: true, value: (one) => one.partitions, cell: (one) => count(one.partitions) },
  {
    title: "Replicas",
    number: true,
    value: (one) => one.fewest_replicas,
    cell: (one) => [...new Set([one.fewest_replicas, one.replication_factor])].join(" to "),
  },
];

export function Topics({ internal }) {
  const topics = useData("topics");
  const sizes = useData(topics.data ? "topics/sizes" : null, {}, { everyMs: 5_000 });
  const readers = useData(topics.data ? "topics/readers" : null, {}, { everyMs: 5_000 });
  const rows = useMemo(
    () => joined(topics.data?.filter((one) => internal || !one.is_of_cluster) ?? [], sizes.data, readers.data),
    [topics.data, sizes.data, readers.data, internal],
  );
  const tools = html`
    <${Field} type="checkbox" label="Show internal topics" value=${!!internal}
      onValue=${(on) => amend({ internal: on && "1" })} />
  `;
  const empty = html`<${Empty} title="No topics">Create one. Topics that your user may not describe are not listed.<//>`;
  return html`
    <${Page} title="Topics" actions=${html`<${CreateTopic} />`}>
      <${Loaded} from=${topics}>
        ${() => html`
          <${Sums} rows=${rows} hasSizes=${!!sizes.data} />
          <${Card}>
            <${Table} label="topics" columns=${COLUMNS} rows=${rows} rowKey=${(one) => one.name} sort="Topic" tools=${tools}
              filter=${(one) => one.name} empty=${empty} />
            <${Missing} what="Sizes" reason=${!sizes.data && sizes.error?.message} />
            <${Missing} what="Groups" reason=${!readers.data && readers.error?.message} />
          <//>
        `}
      <//>
    <//>
  `;
}

function Sums({ rows, hasSizes }) {
  const sum = (name) => (hasSizes ? total(rows.map((one) => one[name])) : null);
  const rates = rows.map((one) => one.rate).filter((one) => one != null);
  return html`
    <div class="stats">
      <${Stat} label="Topics" value=${count(rows.length)} />
      <${Stat} label="Partitions" value=${count(total(rows.map((one) => one.partitions)))} />
      <${Stat} label="Size" value=${bytes(sum("bytes"))} />
      <${Stat} label="Size with replicas" value=${bytes(sum("disk_bytes"))} />
      <${Stat} label="Records written" value=${rate(rates.length ? rates.reduce((a, b) => a + b) : null)} />
    </div>
  `;
}

function joined(topics, sizes = [], readers) {
  const [sizeOf, readersOf] = [sizes, readers ?? []].map((rows) => grouped(rows, (one) => one.topic));
  return topics.map((topic) => {
    const groups = readersOf.get(topic.name)?.toSorted((a, b) => b.lag - a.lag) ?? [];
    return { ...topic, ...sizeOf.get(topic.name)?.[0], groups: readers && groups.map((one) => one.group), lag: groups[0]?.lag };
  });
}
