// The settings of a topic, each with its source and the cluster's description.
import { send } from "../../lib/api.js";
import { age, bytes } from "../../lib/format.js";
import { amend } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Action, Badge, Card, Empty, Field, Loaded, Sentence, Table, Text } from "../../parts/index.js";
import { Warnings } from "./shared.js";

const ENDLESS = "9223372036854775807";
const SOURCES = { topic: "this topic", broker: "one node", static: "node's file", "all brokers": "all nodes" };

/** [text, hint]: how long a topic keeps its records. */
export function retention(settings) {
  const [policy, time, size] = ["cleanup.policy", "retention.ms", "retention.bytes"].map(
    (name) => settings.find((one) => one.name === name)?.value ?? "",
  );
  const limits = policy.includes("delete") ? [parseInt(time) >= 0 && age(time / 1000), parseInt(size) >= 0 && bytes(size)] : [];
  const [first, second] = limits.filter(Boolean);
  if (policy.includes("compact")) return ["Compacted", first ? `and deleted after ${first}` : "last record of each key"];
  return [first ?? "Forever", second ? `or ${second} a partition` : first && (limits[0] ? "then deleted" : "in each partition")];
}

/** A time or a size in its usual unit. */
function meaning(name, value) {
  if (value === ENDLESS || (value === "-1" && name.startsWith("retention."))) return "no limit";
  if (!/^\d{4,}$/.test(value ?? "")) return null;
  return name.endsWith(".ms") ? age(value / 1000) : name.endsWith(".bytes") ? bytes(value) : null;
}

const Value = ({ name, value }) => html`
  ${value ? html`<code><${Text}>${value}<//></code>`
  : html`<span class="muted">${value === "" ? "empty" : "not reported"}</span>`}
  ${meaning(name, value) && html`<small class="muted meaning">${meaning(name, value)}</small>`}
`;

// Apache Kafka describes its settings in HTML. The tags are dropped, and the rest stays text.
const described = (setting) => setting.documentation.replace(/<\/?[a-z][^>]*>/g, " ");

export const SETTING_COLUMNS = [
  {
    title: "Setting",
    wrap: true,
    value: (one) => one.name,
    cell: (one) => html`
      <strong class="mono"><${Text}>${one.name}<//></strong>
      <small class="muted described"><${Sentence}>${described(one)}<//></small>
    `,
  },
  { title: "Value", wrap: true, cell: (one) => html`<${Value} ...${one} />` },
  {
    title: "Source",
    value: (one) => (one.source === "topic" ? 0 : one.source === "default" ? 2 : 1),
    cell: (one) => html`<${Badge} tone=${one.source === "topic" && "info"}>${SOURCES[one.source] ?? one.source}<//>`,
  },
];

export function Settings({ name, settings, own }) {
  const columns = [
    ...SETTING_COLUMNS,
    { number: true, cell: (one) => !one.is_read_only && html`<${ChangeSetting} topic=${name} setting=${one} />` },
  ];
  const tools = html`
    <${Field} type="checkbox" label="Only those of this topic" value=${!!own} onValue=${(on) => amend({ own: on && "1" })} />
  `;
  const empty = html`<${Empty} title="The topic has no settings of its own">It inherits all from the cluster.<//>`;
  return html`
    <${Card}>
      <${Loaded} from=${settings}>
        ${(rows) => html`<div class="settings">
          <${Table} label="settings" columns=${columns} rows=${rows.filter((one) => !own || one.source === "topic")} sort="Source"
            rowKey=${(one) => one.name} filter=${(one) => one.name} tools=${tools} empty=${empty} />
        </div>`}
      <//>
    <//>
  `;
}

function ChangeSetting({ topic, setting }) {
  const { name, source, inherited } = setting;
  const request = (method, path) => (values, found) =>
    send(method, path, { settings: { [name]: values.inherits ? null : values.value } }, { name: topic, pin: found?.pin });
  const form = (bind, { value, inherits }) => html`
    <${Field} label="Value" ...${bind("value")} disabled=${inherits} hint=${meaning(name, value)} />
    ${source === "topic" &&
    html`<${Field} type="checkbox" label="Inherit the cluster's value" hint=${inherited} ...${bind("inherits")} />`}
  `;
  const shown = ({ changes: [change], warnings }) => html`
    <div class="before-after">
      <div><h3>Now</h3><${Value} name=${name} value=${change.old} /></div>
      <div><h3>Afterwards</h3><${Value} name=${name} value=${change.new} /></div>
    </div>
    <${Warnings} warnings=${warnings} />
  `;
  return html`
    <${Action} small label="Change" title=${`Change ${name}`} initial=${{ value: setting.value ?? "", inherits: false }}
      form=${form} preview=${request("POST", "topic/settings/preview")} shown=${shown} run=${request("PATCH", "topic/settings")}
      needs="topic:alter-configs" done=${`Changed ${name}`}>
      <p class="muted"><${Sentence}>${described(setting)}<//></p>
    <//>
  `;
}
