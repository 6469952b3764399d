// One transactional id, and the partitions of its open transaction.
import { get, send, useData } from "../../lib/api.js";
import { age, partitionName, some } from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Action, Card, Empty, Facts, Loaded, Notice, Page, Table } from "../../parts/index.js";
import { Age, PLACE_COLUMNS, State } from "./columns.js";

const MEANINGS = {
  Empty: "The producer has begun no transaction yet.",
  Ongoing: "The producer has neither committed nor aborted. At the timeout, the coordinator aborts the transaction.",
  PrepareCommit: "The commit is decided. The coordinator is writing a marker to each partition.",
  PrepareAbort: "The abort is decided. The coordinator is writing a marker to each partition.",
  PrepareEpochFence: "The coordinator is fencing the producer, and will abort the transaction.",
  CompleteCommit: "The last transaction is committed.",
  CompleteAbort: "The last transaction is aborted.",
  Dead: "The id has expired.",
};

export function Transaction({ name = "" }) {
  const found = useData("transaction", { name });
  const { data } = found;
  return html`
    <${Page} title=${name} parent=${["Transactions", href("transactions")]}
      badges=${data && html`<${State} state=${data.state} />`}
      actions=${data && html`<${Fence} name=${name} disabled=${data.state !== "Ongoing"} />`}>
      <${Loaded} from=${found}>${(one) => html`<${Details} ...${one} />`}<//>
    <//>
  `;
}

const Partitions = ({ partitions }) => html`
  <${Table} label="Partitions" columns=${PLACE_COLUMNS} rows=${partitions} rowKey=${partitionName}
    empty=${html`<${Empty} title="No partitions">Only an open transaction has some.<//>`} />
`;

function Details({ state, producer_id, producer_epoch, coordinator, age_s, timeout_s, partitions }) {
  const facts = [
    age_s == null ? ["Timeout", age(timeout_s)] : ["Age and timeout", html`<${Age} ...${{ age_s, timeout_s }} />`],
    ["Producer id", producer_id],
    ["Producer epoch", producer_epoch],
    ["Coordinator", `Node ${coordinator}`],
  ];
  return html`
    <${Card} title="Transaction" hint=${MEANINGS[state]}><${Facts} items=${facts} /><//>
    <${Card} title="Partitions" hint="Readers of committed records wait at these offsets until the transaction ends.">
      <${Partitions} partitions=${partitions} />
    <//>
  `;
}

function Fence({ name, disabled }) {
  const shown = ({ partitions }) => html`
    <p>The records of the open transaction are discarded on ${some(partitions.length, "partition")}.</p>
    ${partitions.length > 0 && html`<${Partitions} partitions=${partitions} />`}
    <${Notice} tone="warn">The producer is fenced: it gets a fatal error, and its application must create a new one.<//>
  `;
  return html`
    <${Action} kind="danger" label="Abort transaction" title=${`Abort the transaction of ${name}`} disabled=${disabled}
      preview=${() => get("transaction", { name })} shown=${shown}
      run=${(_, { pin }) => send("POST", "transaction/fence", { name }, { pin })} done="The producer is fenced" />
  `;
}
