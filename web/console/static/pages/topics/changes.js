// Create a topic, add partitions, empty a topic, delete a topic.
import { ApiError, get, send, useData } from "../../lib/api.js";
import { count, some } from "../../lib/format.js";
import { go } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Action, Field, Notice, Text } from "../../parts/index.js";
import { Link, Warnings } from "./shared.js";

const READERS_MAX = 10;
const RETENTIONS = [
  ["", "The cluster's default"],
  ["retention.ms=3600000", "1 hour"],
  ["retention.ms=86400000", "1 day"],
  ["retention.ms=604800000", "7 days"],
  ["retention.ms=2592000000", "30 days"],
  ["retention.ms=-1", "Forever"],
  ["cleanup.policy=compact", "The last record of each key"],
];

/** Of lines NAME=VALUE. */
function settingsIn(text) {
  const found = new Map();
  for (const line of text.split("\n").filter((one) => one.trim())) {
    const [, name, value] = line.match(/^\s*([^=\s]+)\s*=(.*)$/) ?? [];
    const message = !name ? `"${line}" is no setting: write NAME=VALUE` : found.has(name) && `${name} is set twice`;
    if (message) throw new ApiError({ kind: "invalid", message });
    found.set(name, value.trim());
  }
  return Object.fromEntries(found);
}

export function CreateTopic() {
  const body = ({ name, partitions, replicas, retention, settings }) => ({
    name: name.trim(),
    partitions: Number(partitions) || null,
    replication_factor: Number(replicas) || null,
    settings: settingsIn(`${retention}\n${settings}`),
  });
  const form = (bind) => html`
    <${Field} label="Name" required hint="Letters, digits, dots, hyphens and underscores" ...${bind("name")} />
    <div class="pair">
      <${Field} label="Partitions" type="number" min="1" placeholder="Default" ...${bind("partitions")} />
      <${Field} label="Replicas" type="number" min="1" placeholder="Default" ...${bind("replicas")} />
    </div>
    <${Field} label="Keep records" type="select" options=${RETENTIONS} ...${bind("retention")} />
    <${Field} label="More settings" type="textarea" rows="2" hint="One NAME=VALUE in each line" ...${bind("settings")} />
  `;
  const shown = ({ partitions, replication_factor, warnings }) => html`
    <${Notice} tone="good" title="The cluster accepts this topic">
      It gets ${some(partitions, "partition")} with ${some(replication_factor, "replica")} each.
    <//>
    <${Warnings} warnings=${warnings} />
  `;
  async function run(values) {
    await send("POST", "topics", body(values));
    go("topic", { name: body(values).name });
  }
  return html`
    <${Action} label="Create topic" confirm="Create" kind="primary" initial=${{ name: "", retention: "", settings: "" }}
      form=${form} preview=${async (values) => send("POST", "topics/preview", body(values))} shown=${shown} run=${run}
      done=${(_, { name }) => `Created ${name}`} />
  `;
}

export function AddPartitions({ name, partitions }) {
  const request = (path) => ({ ordered, count }, found) =>
    send("POST", `topic/${ordered ? "growth" : "partitions"}${path}`, { count: Number(count) }, { name, pin: found?.pin });
  const form = (bind) => html`
    <${Field} label="Partitions afterwards" type="number" required min=${partitions + 1} hint=${`Now: ${count(partitions)}`}
      ...${bind("count")} />
    <${Field} label="Keep the order of each key" type="checkbox" ...${bind("ordered")} />
  `;
  const shown = (result) => html`
    <div class="before-after">
      <div><h3>Now</h3>${some(partitions, "partition")}</div>
      <div><h3>Afterwards</h3>${some(result.partitions, "partition")}</div>
    </div>
    <${Warnings} warnings=${result.warnings} />
  `;
  return html`
    <${Action} needs="topic:alter" label="Add partitions" initial=${{ count: partitions + 1 }} form=${form} shown=${shown}
      preview=${request("/preview")} run=${request("")}
      done=${(result) => `${name} has ${some(result.partitions, "partition")}`} />
  `;
}

export function Growth({ name }) {
  const { data } = useData("topic/growth", { name }, { everyMs: 5_000 });
  const group = (one) => html`
    <li><${Link} page="group" name=${one.group} />: ${some(one.partitions.length, "partition")}, after ${some(one.records, "record")}</li>
  `;
  return html`
    ${data?.is_open &&
    html`<${Notice} tone="warn" title="No group gets the new partitions until the growth is finished">
      <${Action} needs="topic:alter-configs" label="Finish growth" run=${() => send("POST", "topic/growth/finish", {}, { name })} done="Finished">
        All producers must know the new partitions by now. Most need five minutes, or a restart.
      <//>
    <//>`}
    ${data?.groups.length > 0 &&
    html`<${Notice} title="Groups that wait for new partitions"><ul>${data.groups.slice(0, READERS_MAX).map(group)}</ul><//>`}
  `;
}

/** The preview at `path`, with the groups that read the topic; null if they are not known. */
async function withReaders(path, name) {
  const readers = get("topics/readers", { name }).catch(() => null);
  return { ...(await get(path, { name })), readers: await readers };
}

function Readers({ readers }) {
  const reader = (one) => html`
    <li><${Link} page="group" name=${one.group} />: ${some(one.members, "member")}, ${some(one.lag, "unread record")}</li>
  `;
  return html`
    ${!readers && html`<${Notice} tone="warn">It is not known whether groups read this topic.<//>`}
    ${readers?.length > 0 &&
    html`<${Notice} tone="warn" title=${`Read by ${some(readers.length, "group")}`}>
      <ul>${readers.slice(0, READERS_MAX).map(reader)}</ul>
    <//>`}
  `;
}

export function EmptyTopic({ name, onEmptied }) {
  const shown = ({ records, ends, warnings, readers }) => html`
    <${Notice} tone="bad" title=${`Up to ${some(records, "record")} in ${some(Object.keys(ends).length, "partition")}`}>
      These records of <${Text}>${name}<//> are deleted. They cannot be restored without a backup. The topic and its settings stay.
    <//>
    <${Warnings} warnings=${warnings} />
    <${Readers} readers=${readers} />
  `;
  const run = (_, { id, ends }) => send("POST", "topic/emptying", { id, ends }, { name }).finally(onEmptied);
  return html`
    <${Action} label="Empty" title=${`Empty topic ${name}`} confirm="Delete records" kind="danger" shown=${shown} typed=${name}
      needs="topic:delete" preview=${() => withReaders("topic/emptying", name)} removal=${() => ({ topics: [name] })} run=${run}
      done=${`Emptied ${name}`} />
  `;
}

export function DeleteTopic({ name }) {
  const preview = () => withReaders("topic/removal", name);
  const shown = ({ records, partitions, leaderless, readers }) => html`
    <${Notice} tone="bad" title=${`Up to ${some(records, "record")} in ${some(partitions - leaderless, "partition")}`}>
      ${leaderless > 0 && `${some(leaderless, "partition")} could not be counted, because no leader responds. `}
      All records of <${Text}>${name}<//> are deleted. They cannot be restored without a backup.
    <//>
    <${Readers} readers=${readers} />
  `;
  const run = (_, { id }) => send("DELETE", "topic", undefined, { name, topic_id: id }).then(() => go("topics"));
  return html`
    <${Action} label="Delete" title=${`Delete topic ${name}`} confirm="Delete topic" kind="danger" preview=${preview}
      needs="topic:delete" removal=${() => ({ topics: [name] })} shown=${shown} typed=${name} run=${run} done=${`Deleted ${name}`} />
  `;
}
