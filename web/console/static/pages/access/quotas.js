// How much users, clients and addresses may use.
import { send, useData } from "../../lib/api.js";
import { bytes, count } from "../../lib/format.js";
import { html } from "../../lib/ui.js";
import { Action, Badge, Card, Empty, Field, Loaded, Table, Text } from "../../parts/index.js";

const OF_ADDRESSES = "connection_creation_rate";
const exact = (value) => (/^\d+$/.test(value) ? count(value) : value);
const byteRate = (value) => html`${exact(value)} B/s <span class="muted">(${bytes(value)}/s)</span>`;
const KEYS = { // what it limits, an example, and its format
  producer_byte_rate: ["Bytes produced per second", "10MB/s", byteRate],
  consumer_byte_rate: ["Bytes fetched per second", "20MB/s", byteRate],
  request_percentage: ["Share of one CPU core's time", "50%", (value) => `${value}%`],
  controller_mutation_rate: ["Partitions created or deleted per second", "10", (value) => `${value}/s`],
  [OF_ADDRESSES]: ["New connections per second", "100", (value) => `${value}/s`],
};
const KINDS = { user: "User", "client-id": "Client id", ip: "Address" };
const SCOPES = [["", "Does not matter"], ["one", "This one"], ["each", "Each without a quota of its own"]];

const part = ([kind, title]) => ({
  title,
  value: ({ entity }) => (kind in entity ? (entity[kind] ?? "") : null),
  cell: ({ entity }) => (entity[kind] === null ? html`<${Badge}>each<//>` : html`<${Text}>${entity[kind] ?? "–"}<//>`),
});

const COLUMNS = [
  ...Object.entries(KINDS).map(part),
  { title: "Quota", value: (quota) => quota.key },
  { title: "Limit", number: true, value: (one) => Number(one.value), cell: ({ key, value }) => KEYS[key]?.[2](value) ?? value },
  { number: true, cell: (quota) => html`<span class="row end"><${Changes} ...${{ quota }} /></span>` },
];

export function Quotas() {
  const quotas = useData("quotas", {}, { everyMs: 5_000 });
  const empty = html`<${Empty} title="No quotas">Each client may use as much as it can. Set a quota to limit one.<//>`;
  return html`
    <${Card} title="Quotas" hint="Each node applies them separately, and slows down a client that exceeds one."
      actions=${quotas.data && html`<${Create} />`}>
      <${Loaded} from=${quotas}>
        ${(rows) => html`<${Table} label="Quotas" columns=${COLUMNS} rows=${rows} sort="User" empty=${empty}
          rowKey=${({ entity, key }) => JSON.stringify([entity, key])} filter=${titleOf} />`}
      <//>
    <//>
  `;
}

function titleOf({ entity, key }) {
  const parts = Object.entries(entity).map(([kind, name]) => [(KINDS[kind] ?? kind).toLowerCase(), name]);
  return `${key} of ${parts.map(([word, name]) => (name === null ? `each ${word}` : `${word} ${name}`)).join(", ")}`;
}

const limitField = (bind, key) => html`
  <${Field} label="Limit" required hint=${KEYS[key] && `${KEYS[key][0]}, such as ${KEYS[key][1]}`} ...${bind("value")} />
`;

const kindsOf = (key) => (key === OF_ADDRESSES ? ["ip"] : ["user", "client-id"]);

function Create() {
  const scope = (bind, values, kind) => html`
    <${Field} key=${kind} label=${KINDS[kind]} type="select" options=${SCOPES.slice(kind === "ip" ? 1 : 0)}
      ...${bind(`${kind} scope`)} />
    ${values[`${kind} scope`] === "one" &&
    html`<${Field} key=${`${kind} name`} label=${kind === "ip" ? "IP address" : `Name of the ${KINDS[kind].toLowerCase()}`}
      required ...${bind(kind)} />`}
  `;
  const form = (bind, values) => html`
    <${Field} label="Quota" type="select" options=${Object.keys(KEYS)} ...${bind("key")} />
    ${limitField(bind, values.key)}
    ${kindsOf(values.key).map((kind) => scope(bind, values, kind))}
    <${Field} type="checkbox" label="As written" hint="Accept a name that looks like a mistake." ...${bind("as_written")} />
  `;
  function run({ key, value, as_written, ...values }) {
    const kinds = kindsOf(key).filter((kind) => values[`${kind} scope`]);
    const entity = Object.fromEntries(kinds.map((kind) => [kind, values[`${kind} scope`] === "one" ? values[kind] : null]));
    return send("PUT", "quota", { entity, key, value, as_written });
  }
  return html`
    <${Action} needs="cluster:alter-configs"
      kind="primary" label="Set quota" form=${form} run=${run} done=${(quota) => `${titleOf(quota)} is ${quota.value}`}
      initial=${{ key: "producer_byte_rate", "user scope": "one", "ip scope": "one" }} />
  `;
}

function Changes({ quota }) {
  const { entity, key, value } = quota;
  return html`
    <${Action} needs="cluster:alter-configs"
      small label="Change" title=${`Change ${titleOf(quota)}`} initial=${{ value }}
      form=${(bind) => limitField(bind, key)}
      run=${({ value }) => send("PUT", "quota", { entity, key, value, as_written: true })} done="The quota is changed" />
    <${Action} needs="cluster:alter-configs"
      small kind="danger" label="Delete" title=${`Delete ${titleOf(quota)}`} done="The quota is deleted"
      run=${() => send("POST", "quota/delete", { entity, key })}>
      A more general quota then applies. Without one, there is no limit.
    <//>
  `;
}
