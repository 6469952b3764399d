import { useData } from "../../lib/api.js";
import { age, bytes, count, rate, some } from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Badge, Bar, Card, Chart, Empty, Loaded, Notice, Page, Problem, Stat, Table, Tabs } from "../../parts/index.js";
import { AddPartitions, DeleteTopic, EmptyTopic, Growth } from "./changes.js";
import { Delayed } from "./delayed.js";
import { Partitions, paced } from "./partitions.js";
import { Settings, retention } from "./settings.js";
import { GroupState, Link, TopicState, atLeast } from "./shared.js";
import { Spread } from "./spread.js";

const FIRST_PARTITIONS = 100;
const TABS = { overview: "Overview", hot: "Hot partitions", settings: "Settings" };

export function Topic({ name = "", tab, ...params }) {
  // The first partitions arrive equally soon for a topic of any size. Everything else is requested after them.
  const first = useData("topic/partitions", { name, limit: FIRST_PARTITIONS }, { everyMs: 0 });
  const afterwards = (path) => (first.data || first.error ? path : null);
  const topic = useData(afterwards("topic"), { name });
  const logs = useData(topic.data ? "topic/logs" : null, { name }, paced(first.data));
  const settings = useData(topic.data ? "topic/settings" : null, { name }, { everyMs: 10_000 });
  const isOn = (setting) => settings.data?.some((one) => one.name === setting && one.value === "true");
  const isTiered = isOn("remote.storage.enable");
  const tiers = useData(isTiered ? "topic/tiers" : null, { name }, { everyMs: 5_000 });
  const hasGrown = settings.data?.some((one) => one.name === "quorumlog.growth" && one.value);
  const hasDelays = tab === "delayed" || isOn("quorumlog.delay.enable");
  const tabs = hasDelays ? { ...TABS, delayed: "Delayed records" } : TABS;
  const current = Object.hasOwn(tabs, tab) ? tab : "overview";
  const summary = topic.data?.summary;
  const error = topic.data ? topic.error : (topic.error ?? first.error);
  const badges = summary && html`${summary.is_of_cluster && html`<${Badge}>internal<//>`}<${TopicState} ...${summary} />`;
  const actions = summary && html`
    <a class="button primary" href=${href("records", { topic: name })}>Records</a>
    ${!summary.is_of_cluster &&
    html`<${AddPartitions} name=${name} partitions=${summary.partitions} /><${EmptyTopic} name=${name} /><${DeleteTopic} name=${name} />`}
  `;
  return html`
    <${Page} title=${name} parent=${["Topics", href("topics")]} badges=${badges} actions=${actions}>
      ${error && html`<${Problem} error=${error} isStale=${!!topic.data} />`}
      ${(topic.data || !error) &&
      html`
        <${Figures} summary=${summary} logs=${logs.data} settings=${settings.data} />
        ${isTiered && tiers.data && html`<${Tiers} ...${tiers.data} />`}
        ${hasGrown && html`<${Growth} name=${name} />`}
        <${Tabs} tabs=${tabs} current=${current} link=${(tab) => href("topic", { name, tab })} />
        ${current === "hot" ? html`<${Spread} ...${params} name=${name} />`
        : current === "delayed" ? html`<${Delayed} name=${name} />`
        : current === "settings" ? html`<${Settings} name=${name} settings=${settings} own=${params.own} />`
        : html`<${Overview} name=${name} topic=${topic} first=${first} logs=${logs} />`}
      `}
    <//>
  `;
}

function Figures({ summary, logs, settings }) {
  const [kept, hint] = settings ? retention(settings) : ["–"];
  const lacks = (name) => logs?.[name] != null && logs.partitions.some((one) => one[name] === null);
  return html`
    <div class="stats">
      <${Stat} label="Records" value=${atLeast(lacks("records"), count(logs?.records))} hint="by their offsets" />
      <${Stat} label="Size" value=${atLeast(lacks("bytes"), bytes(logs?.bytes))} hint="of one replica" />
      <${Stat} label="Written" value=${rate(summary?.rate)} hint="records" />
      <${Stat} label="Partitions" value=${count(summary?.partitions)}
        hint=${summary && `with ${some(summary.replication_factor, "replica")} each`} />
      <${Stat} label="Retention" value=${kept} hint=${hint} />
    </div>
  `;
}

function Tiers({ local_bytes, remote_bytes, lag_bytes, lag_ms, error }) {
  return html`
    ${error && html`<${Notice} tone="warn">The upload fails, so the disks keep the records: ${error}<//>`}
    <div class="stats">
      <${Stat} label="Local" value=${bytes(local_bytes)} hint="on the leaders' disks" />
      <${Stat} label="Remote" value=${bytes(remote_bytes)} hint="in the object store" />
      <${Stat} label="Upload lag" value=${bytes(lag_bytes)} hint=${lag_bytes ? `for ${age(lag_ms / 1000)}` : "all is uploaded"} />
    </div>
  `;
}

function Overview({ name, topic, first, logs }) {
  const readers = useData(topic.data ? "topics/readers" : null, { name }, { everyMs: 5_000 });
  const series = [{ label: "Written", points: topic.data?.rates ?? [] }];
  return html`
    <div class="columns">
      <${Card} title="Records per second">
        <${Chart} label="Records per second" series=${series} format=${rate} height=${130} />
      <//>
      <${Card} title="Groups that read it"><${Loaded} from=${readers}>${(rows) => html`<${Readers} rows=${rows} />`}<//><//>
    </div>
    <${Partitions} name=${name} first=${first} logs=${logs} />
  `;
}

function Readers({ rows }) {
  const most = rows.reduce((found, one) => Math.max(found, one.lag), 0);
  const columns = [
    { title: "Group", value: (one) => one.group, cell: (one) => html`<${Link} page="group" name=${one.group} />` },
    { title: "State", value: (one) => one.state, cell: (one) => html`<${GroupState} state=${one.state} />` },
    {
      title: "Lag",
      number: true,
      value: (one) => one.lag,
      cell: (one) => html`<span class="measure"><${Bar} share=${one.lag / most} /><span>${count(one.lag)}</span></span>`,
    },
  ];
  const empty = html`<${Empty} title="No group reads this topic">A group appears when it joins or commits an offset.<//>`;
  return html`<div class="readers"><${Table} label="groups" columns=${columns} rows=${rows} sort="-Lag" empty=${empty} /></div>`;
}
