// Reset the offsets of a group, change a setting, delete a group.
import { get, send } from "../../lib/api.js";
import { count, some } from "../../lib/format.js";
import { go } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Action, Field, Notice, Table, Text } from "../../parts/index.js";
import { Legend, Track, within } from "./track.js";

// The label of each goal; the field for its value; the value as `quorumlog groups reset --to` takes it.
const GOALS = {
  earliest: ["The first record"],
  latest: ["The end"],
  time: [
    "A time",
    { label: "Time", type: "datetime-local", step: 1, max: "9999-01-01T00:00", hint: "In this browser's time zone" },
    (text) => new Date(text).toISOString(),
  ],
  age: ["Some time ago", { label: "Age", pattern: "[0-9.]+ ?(ms|s|m|min|h|d)", hint: "Such as 90s, 15m, 2h or 1d" }],
  offset: ["An offset", { label: "Offset", pattern: "[0-9]{1,18}", hint: "The next record to read" }],
  shift: ["Back or forward", { label: "Records", pattern: "[+\\-][0-9]{1,18}", hint: "-100 goes back, +1 skips a record" }],
};

const InUse = ({ members }) =>
  members.length > 0 &&
  html`<${Notice} tone="warn" title=${`The group has ${some(members.length, "member")}`}>Stop its consumers first.<//>`;

/** With `only`, a button for the row of that partition. */
export function ResetGroup({ group, only, label = only ? "Reset" : "Reset offsets" }) {
  const { name } = group;
  const initial = { goal: "earliest", value: "", topic: only?.topic ?? "", partitions: String(only?.partition ?? "") };
  const form = (bind, values, set) => html`<${ResetForm} group=${group} bind=${bind} values=${values} set=${set} />`;
  async function preview({ goal, value, topic, partitions }) {
    const [, field, asText = String] = GOALS[goal];
    const targets = topic ? [{ topic, partitions: partitions.match(/\d+/g)?.map(Number) ?? [] }] : [];
    return send("POST", "group/reset/preview", { to: field ? asText(value) : goal, targets }, { name });
  }
  const offset = ({ topic, partition, committed, new: next }) => ({ topic, partition, committed, new: next });
  const run = (_, { offsets }) => send("POST", "group/reset", { offsets: offsets.map(offset) }, { name });
  return html`
    <${Action} wide small=${!!only} needs="group:read" label=${label} title=${`Reset the offsets of ${name}`}
      confirm="Commit these offsets" initial=${initial} form=${form} preview=${preview} run=${run}
      shown=${(result) => html`<${ResetPreview} ...${result} />`} done=${`Reset the offsets of ${name}`} />
  `;
}

function ResetForm({ group, bind, values, set }) {
  const topics = [...new Set(group.partitions.map((one) => one.topic))];
  const [, field] = GOALS[values.goal];
  return html`
    <${InUse} members=${group.members} />
    <div class="pair">
      <${Field} label="Topic" options=${topics} placeholder="All" hint="All: those with committed offsets"
        ...${bind("topic")} />
      <${Field} label="Partitions" placeholder="All" pattern=" *[0-9]{1,9}( *, *[0-9]{1,9})* *" hint="Such as 0, 3"
        disabled=${!values.topic} ...${bind("partitions")} />
      <${Field} label="Continue at" type="select" options=${Object.entries(GOALS).map(([goal, [label]]) => [goal, label])}
        value=${values.goal} onValue=${(goal) => set({ goal, value: "" })} />
      ${field && html`<${Field} key=${values.goal} required ...${field} ...${bind("value")} />`}
    </div>
  `;
}

function pieces(row) {
  const old = within(row.committed, row);
  const [kind, low, high] = BigInt(row.new) < BigInt(old) ? ["again", row.new, old] : ["skipped", old, row.new];
  return [["read", row.start, low], [kind, low, high], ["unread", high, row.end]];
}

const change = (row) => BigInt(row.new) - BigInt(row.committed ?? row.start);

const COLUMNS = [
  { title: "Partition", cell: (one) => html`<${Text}>${one.topic}<//>-${one.partition}` },
  { title: "Now", number: true, cell: (one) => count(one.committed) },
  { title: "Afterwards", number: true, cell: (one) => html`<b>${count(one.new)}</b>` },
  { title: "Change", number: true, cell: (one) => `${change(one) > 0n ? "+" : ""}${count(change(one))}` },
  { title: "Log", cell: (one) => html`<${Track} pieces=${pieces(one)} />` },
];

const ResetPreview = ({ offsets, repeated, skipped }) => html`
  ${repeated > 0 && html`<${Notice} title=${`The group reads ${some(repeated, "record")} again`} />`}
  ${skipped > 0 && html`<${Notice} tone="warn" title=${`The group skips ${some(skipped, "record")}`}>It never reads them.<//>`}
  ${repeated === "0" && skipped === "0" && html`<${Notice} title="No record is skipped or read again" />`}
  <div class="reset-offsets">
    <${Table} label="new offsets" columns=${COLUMNS} rows=${offsets} /><${Legend} tracks=${offsets.map(pieces)} />
  </div>
`;

export function ChangeGroup({ name, setting, value }) {
  const request = (method, path) => (values, found) => send(method, path, { setting, ...values }, { name, pin: found?.pin });
  const shown = (change) => html`
    <div class="before-after">
      <div><h3>Now</h3><code><${Text}>${change.old}<//></code></div>
      <div><h3>Afterwards</h3><code><${Text}>${change.new}<//></code></div>
    </div>
  `;
  return html`
    <${Action} small label="Change the setting" title=${`Change ${setting}`} confirm="Change" initial=${{ value }}
      needs="group:alter-configs" form=${(bind) => html`<${Field} label="Value" required ...${bind("value")} />`} shown=${shown}
      preview=${request("POST", "group/setting/preview")} run=${request("PUT", "group/setting")} done=${`Changed ${setting}`} />
  `;
}

export function DeleteGroup({ name }) {
  const preview = () => get("group/removal", { name });
  const shown = ({ partitions, topics }) => html`
    <${Notice} tone="bad" title=${`${some(partitions, "committed offset")} in ${some(topics, "topic")}`}>
      They are deleted with the group. The records stay. A consumer that joins again starts where its auto.offset.reset says.
    <//>
  `;
  const run = (_, { pin }) => send("DELETE", "group", undefined, { name, pin }).then(() => go("groups"));
  return html`
    <${Action} label="Delete" title=${`Delete group ${name}`} confirm="Delete group" kind="danger" preview=${preview}
      needs="group:delete" removal=${() => ({ groups: [name] })} shown=${shown} run=${run} done=${`Deleted ${name}`} />
  `;
}
