// #/records?topic=&partition=&offset=&tab=browse|search|tail
import { useData } from "../../lib/api.js";
import { count, some } from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { html, useState } from "../../lib/ui.js";
import { Badge, Card, Empty, Loaded, Page, Table, Tabs, Text } from "../../parts/index.js";
import { EmptyTopic } from "../topics/changes.js";
import { Browse } from "./browse.js";
import { Job } from "./job.js";
import { Produce } from "./produce.js";
import { OpenRecord } from "./record.js";
import { Search } from "./search.js";
import { viewOf } from "./selection.js";
import { Tail } from "./tail.js";
import { Export, Replay } from "./transfer.js";

const TABS = { browse: "Browse", search: "Search", tail: "Live tail" };
const VIEWS = { browse: Browse, search: Search, tail: Tail };

export const Records = (params) => (params.topic ? html`<${OfTopic} key=${params.topic} ...${params} />` : html`<${Choice} />`);

function OfTopic(params) {
  const { topic, partition, text, part, regex, path } = params;
  const tab = Object.hasOwn(TABS, params.tab) ? params.tab : "browse";
  const logs = useData("records/logs", { topic, partition }, { keep: true });
  const shared = { params, logs: logs.data };
  const badges = logs.data && html`<${Badge}>${some(logs.data.count, "offset")}<//>`;
  const [emptyings, setEmptyings] = useState(0); // a view keeps the records that it has read, so it must start anew
  const actions = html`
    <a class="button" href=${href("topic", { name: topic })}>Partitions and settings</a>
    ${logs.data && html`<${Export} ...${shared} /><${Replay} ...${shared} />`}
    ${logs.data && !logs.data.is_internal && html`<${Produce} ...${shared} />`}
    ${logs.data && !logs.data.is_of_cluster &&
    html`<${EmptyTopic} name=${topic} onEmptied=${() => setEmptyings((old) => old + 1)} />`}
  `;
  const link = (tab) => href("records", { topic, partition, text, part, regex, path, tab, ...viewOf(params) });
  return html`
    <${Page} title=${topic} parent=${["Records", href("records")]} badges=${badges} actions=${actions}>
      <${Job} name=${`records ${topic}`} />
      <${Tabs} tabs=${TABS} current=${tab} link=${link} />
      <${Loaded} from=${logs}>${() => html`<${VIEWS[tab]} key=${emptyings} ...${shared} />`}<//>
      ${logs.error && partition && html`<p><a href=${href("records", { topic })}>Show all partitions</a></p>`}
      ${params.open && html`<${OpenRecord} key=${params.open} topic=${topic} place=${params.open} view=${viewOf(params)} />`}
    <//>
  `;
}

function Choice() {
  const link = ({ name }) => html`<a href=${href("records", { topic: name })}><${Text}>${name}<//></a>`;
  const columns = [
    { title: "Topic", value: ({ name }) => (name.startsWith("_") ? `zzz${name}` : name), cell: link },
    { title: "Partitions", number: true, value: (one) => one.partitions, cell: (one) => count(one.partitions) },
  ];
  const empty = html`<${Empty} title="No topics">Create one on the page <a href=${href("topics")}>Topics</a>.<//>`;
  return html`
    <${Page} title="Records">
      <${Card} title="Choose a topic" hint="Reading joins no consumer group and commits nothing.">
        <${Loaded} from=${useData("records/topics", {}, { everyMs: 5_000 })}>
          ${(rows) => html`<${Table} label="topics" sort="Topic" filter=${(one) => one.name} ...${{ columns, rows, empty }} />`}
        <//>
      <//>
    <//>
  `;
}
