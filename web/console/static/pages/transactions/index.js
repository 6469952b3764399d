// The transactional ids, and the partitions on which open transactions hold readers back.
import { send, useData } from "../../lib/api.js";
import { age, count, partitionName, some } from "../../lib/format.js";
import { amend, href } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Action, Badge, Card, Empty, Facts, Field, Guess, Loaded, Notice, Page, Stat, Table, Text } from "../../parts/index.js";
import { Age, PLACE_COLUMNS, State } from "./columns.js";

const TONES = { open: "info", unknown: "warn", hanging: "bad" };
const GROUPS_MAX = 5;

const link = (name) => html`<a href=${href("transaction", { name })}><${Text}>${name}<//></a>`;

const ID_COLUMNS = [
  { title: "Transactional id", value: (one) => one.name, cell: (one) => link(one.name) },
  { title: "State", value: (one) => one.state, cell: (one) => html`<${State} state=${one.state} />` },
  { title: "Age and timeout", value: (one) => one.age_s, cell: (one) => html`<${Age} ...${one} />` },
  { title: "Partitions", number: true, value: (one) => one.partition_count, cell: (one) => count(one.partition_count) },
  { title: "Producer id", number: true, value: (one) => one.producer_id },
  { title: "Coordinator", number: true, value: (one) => one.coordinator },
];

const OPEN_COLUMNS = [
  PLACE_COLUMNS[0],
  { title: "Status", value: (one) => one.status, cell: ({ status }) => html`<${Badge} tone=${TONES[status]}>${status}<//>` },
  { title: "Transaction", value: (one) => one.name, cell: (one) => (one.name ? link(one.name) : `producer ${one.producer_id}`) },
  ...PLACE_COLUMNS.slice(1),
  { title: "Idle", number: true, value: (one) => one.idle_s, cell: (one) => age(one.idle_s) },
  { number: true, cell: (one) => one.status !== "open" && html`<${Abort} ...${one} />` },
];

export function Transactions({ state = "" }) {
  const ids = useData("transactions");
  const open = useData("transactions/open", {}, { everyMs: 5_000 });
  const hanging = open.data?.transactions.filter((one) => one.status === "hanging");
  const ages = ids.data?.map((one) => one.age_s).filter((one) => one != null);
  const places = open.data && new Set(open.data.transactions.map(partitionName));
  return html`
    <${Page} title="Transactions">
      ${hanging?.length > 0 && html`<${Hanging} transactions=${hanging} />`}
      <div class="stats">
        <${Stat} label="Open" value=${count(ages?.length)} />
        <${Stat} label="Oldest" value=${age(ages?.length ? ages.reduce((a, b) => Math.max(a, b)) : null)} />
        <${Stat} label="Partitions held back" value=${count(places?.size)} />
        <${Stat} label="Hanging" value=${count(hanging?.length)} tone=${hanging?.length > 0 && "bad"} />
      </div>
      <${Card} title="Where readers wait" hint="Readers of committed records stop where the first open transaction begins.">
        <${Loaded} from=${open}>${(data) => html`<${Open} ...${data} />`}<//>
      <//>
      <${Card} title="Transactional ids"><${Loaded} from=${ids}>${(rows) => html`<${Ids} rows=${rows} state=${state} />`}<//><//>
    <//>
  `;
}

function Ids({ rows, state }) {
  const states = [...new Set([state, ...rows.map((one) => one.state)])].filter(Boolean).sort();
  const tools = html`<${Field} bare label="Only the state" type="select" options=${[["", "All states"], ...states]} value=${state}
    onValue=${(state) => amend({ state })} />`;
  const empty = rows.length
    ? html`<${Empty} title="None in this state">Choose another state.<//>`
    : html`<${Empty} title="No transactional ids">
        A producer with a <code>transactional.id</code> appears here, if your user may describe that id.
      <//>`;
  return html`
    <${Table} label="Transactional ids" columns=${ID_COLUMNS} rows=${rows.filter((one) => !state || one.state === state)}
      rowKey=${(one) => one.name} sort="-Age and timeout" filter=${(one) => `${one.name} ${one.producer_id}`} tools=${tools}
      empty=${empty} />
  `;
}

const Open = ({ transactions, unexamined, reason }) => html`
  ${unexamined > 0 &&
  html`<${Notice} tone="warn" title=${`${some(unexamined, "partition")} could not be examined`}><${Text}>${reason}<//><//>`}
  <${Table} label="Open transactions of partitions" columns=${OPEN_COLUMNS} rows=${transactions} sort="-Idle"
    rowKey=${(one) => `${partitionName(one)}:${one.start_offset}`}
    empty=${html`<${Empty} title="No open transaction was found">None holds back readers of the examined partitions.<//>`} />
  ${transactions.some((one) => one.status === "unknown") &&
  html`<p class="muted">
    Unknown: it has just ended, or your user may not describe its id, or it hangs. After 20 idle minutes it counts as hanging.
  </p>`}
`;

const groupLinks = (groups) => [
  groups.slice(0, GROUPS_MAX).map((name, index) =>
    html`${index > 0 && ", "}<a href=${href("group", { name })}><${Text}>${name}<//></a>`),
  groups.length > GROUPS_MAX && ` and ${groups.length - GROUPS_MAX} more`,
];

const Hanging = ({ transactions }) => html`
  <${Notice} tone="bad" title=${some(transactions.length, "transaction seems to hang", "transactions seem to hang")}>
    It has been idle for at least 20 minutes, and no coordinator names it to your user.
    <${Guess} text="No coordinator will end it, and readers of committed records wait until it is aborted." />
    <ul>
      ${transactions.slice(0, GROUPS_MAX).map(({ topic, partition, start_offset, groups }) => html`<li>
        <${Text}>${topic}-${partition}<//> from offset ${count(start_offset)}
        ${groups.length > 0 && html`. Groups that have not passed it: ${groupLinks(groups)}`}
      </li>`)}
    </ul>
  <//>
`;

function Abort({ topic, partition, start_offset, producer_id, producer_epoch, held_back, idle_s, groups }) {
  const facts = [
    ["Producer id", `${producer_id}, epoch ${producer_epoch}`],
    ["Begins at offset", count(start_offset)],
    ["Idle for", age(idle_s)],
    ["Offsets held back", count(held_back)],
    groups.length > 0 && ["Groups before it", groupLinks(groups)],
  ];
  return html`
    <${Action} small kind="danger" label="Abort" title=${`Abort the transaction on ${topic}-${partition}`}
      typed=${`${topic}-${partition}`} run=${() => send("POST", "transactions/abort", { topic, partition, start_offset })}
      done="The transaction is aborted">
      <div class="stack">
        <${Facts} items=${facts} />
        <${Notice} tone="warn">
          Its records on this partition are discarded permanently, even if other partitions have committed it. If your user may not
          describe all transactional ids, it may still be running.
        <//>
      </div>
    <//>
  `;
}
