import { ApiError, send, useData } from "../../lib/api.js";
import { bytes, partitionName, percent, some } from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Action, Card, Empty, Field, Loaded, Progress, Table } from "../../parts/index.js";

const link = ({ topic, partition }) => href("partition", { topic, partition });
const COLUMNS = [
  { title: "Partition", cell: (one) => html`<a href=${link(one)}>${partitionName(one)}</a>` },
  { title: "Nodes", cell: (one) => `${one.origin.join(", ")} → ${one.to.join(", ")}` },
];

export const Throttle = (props) => html`
  <${Field} label="Throttle" placeholder="No limit" ...${props}
    hint="How fast each node copies, such as 10MB/s. It applies until you lift the throttles." />
`;

export const CancelMove = ({ topic, partition, label = "Cancel" }) => html`
  <${Action} small needs="cluster:alter" label=${label} title=${`Cancel the move of ${topic}-${partition}`} confirm="Cancel the move"
    run=${() => send("DELETE", "moves", undefined, { topic, partition })} done="The move is cancelled">
    The partition stays on its nodes, and what was copied is deleted.
  <//>
`;

export const LiftThrottles = ({ small }) => html`
  <${Action} small=${small} label="Lift throttles" run=${() => send("DELETE", "throttles")} done="The throttles are lifted">
    Each topic without a move in progress will copy at full speed again.
  <//>
`;

export function Moves({ cluster }) {
  const moves = useData("moves", {}, { everyMs: 2_000 });
  const cancel = (one) => html`<${CancelMove} ...${one} />`;
  const copied = (one) => html`<${Progress} label=${partitionName(one)} share=${one.share}>${percent(one.share)}<//>`;
  const columns = [...COLUMNS, { title: "Copied", cell: copied }, { number: true, cell: cancel }];
  const empty = html`<${Empty} title="Nothing is moving">Move partitions to other nodes while clients use them.<//>`;
  const actions = html`<${LiftThrottles} /><${Move} cluster=${cluster} />`;
  return html`
    <${Card} title="Moves" actions=${actions}>
      <${Loaded} from=${moves}>
        ${(rows) => html`<${Table} label="Moves" columns=${columns} rows=${rows} rowKey=${partitionName} empty=${empty} />`}
      <//>
    <//>
  `;
}

export function Move({ cluster, topic = "", partitions = "" }) {
  const nodes = cluster.nodes.filter((node) => node.state === "up").map((node) => node.id);
  const request = (values) => ({ ...values, partitions: numbers(values.partitions), to: numbers(values.to) });
  const form = (bind) => html`
    <${TopicName} ...${bind("topic")} />
    <${Field} label="Partitions" placeholder="All" hint="Such as 0, 3" ...${bind("partitions")} />
    <${Field} label="To nodes" required ...${bind("to")}
      hint=${`One for each replica, of ${nodes.join(", ")}. The preferred leaders are distributed over them.`} />
    <${Throttle} ...${bind("throttle")} />
  `;
  return html`
    <${Action} wide needs="cluster:alter" label="Move partitions" confirm="Move" initial=${{ topic, partitions, to: "" }} form=${form}
      preview=${(values) => send("POST", "moves/preview", request(values))}
      shown=${(moves) => html`<${MovesPreview} moves=${moves} />`}
      run=${(values, [move]) => send("POST", "moves", request(values), { pin: move?.pin })} done="The moves have begun" />
  `;
}

function TopicName(props) {
  return html`<${Field} label="Topic" required options=${useData("topics/names", {}, { everyMs: 0 }).data} ...${props} />`;
}

export function MovesPreview({ moves, atLeast }) {
  const copied = moves.reduce((sum, one) => sum + one.copied_bytes, 0);
  const fewer = moves.filter((one) => one.to.length < one.origin.length).length;
  const columns = [
    ...COLUMNS,
    { title: "To copy", number: true, cell: (one) => bytes(one.copied_bytes) },
    moves[0]?.reason && { title: "Why", cell: (one) => one.reason },
  ];
  return html`
    <p>
      ${atLeast && "At least "}${some(moves.length, "partition")} will move, and ${bytes(copied)} will be copied.
      ${fewer > 0 && html` <strong class="bad">${some(fewer, "partition")} will have fewer replicas than now.</strong>`}
    </p>
    ${moves.length > 0 && html`<${Table} label="Planned moves" columns=${columns} rows=${moves} />`}
  `;
}

function numbers(text) {
  const words = text.split(/[\s,]+/).filter(Boolean);
  if (words.every((word) => /^\d{1,9}$/.test(word))) return words.map(Number);
  throw new ApiError({ kind: "invalid", message: `"${text}" is not a list of numbers such as 1, 2, 3` });
}
