// The delayed records that wait in a topic.
import { useData } from "../../lib/api.js";
import { bytes, count, some, time } from "../../lib/format.js";
import { html } from "../../lib/ui.js";
import { Card, Empty, Loaded, Table } from "../../parts/index.js";
import { Missing } from "./shared.js";

const COLUMNS = [
  { title: "Due", value: (one) => one.due_ms, cell: (one) => time(one.due_ms) },
  { title: "Id", value: (one) => one.id },
  { title: "Key", value: (one) => one.key },
  { title: "Partition", number: true, value: (one) => one.partition },
  { title: "Offset", number: true, value: (one) => one.offset, cell: (one) => count(one.offset) },
  { title: "Size", number: true, value: (one) => one.bytes, cell: (one) => bytes(one.bytes) },
];

export function Delayed({ name }) {
  const found = useData("topic/delays", { name }, { everyMs: 5_000 });
  const empty = html`<${Empty} title="No record waits">A record with the header deliver-at or deliver-after-ms waits here.<//>`;
  const hint = found.data && `${some(found.data.waiting, "record")}, ${bytes(found.data.bytes)}; the next ones are listed`;
  return html`
    <${Card} title="Delayed records" hint=${hint}>
      <${Loaded} from=${found}>
        ${({ records, problem }) => problem ? html`<${Missing} what="Records" reason=${problem} />`
        : html`<${Table} label="delayed records" columns=${COLUMNS} rows=${records} empty=${empty} />`}
      <//>
    <//>
  `;
}
