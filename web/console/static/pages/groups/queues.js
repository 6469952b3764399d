// The job queues. A queue's workers and running jobs are on the page of its share group.
import { useData } from "../../lib/api.js";
import { count } from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Badge, Card, Empty, Loaded, Page, Table, Text } from "../../parts/index.js";
import { Link } from "../topics/shared.js";

const number = (title, field) => ({ title, number: true, value: (queue) => queue[field], cell: (queue) => count(queue[field]) });
const workers = (queue) =>
  !queue.workers && Number(queue.waiting) > 0 ? html`<${Badge} tone="warn">no workers<//>` : count(queue.workers);
const waiting = (queue) => `${queue.is_estimate ? "up to " : ""}${count(queue.waiting)}`;
const letters = ({ dead_letters: topic }) => topic && html`<a href=${href("letters", { topic })}><${Text}>${topic}<//></a>`;
const COLUMNS = [
  { title: "Queue", value: (queue) => queue.name, cell: (queue) => html`<${Link} main page="group" name=${queue.name} />` },
  { ...number("Workers", "workers"), cell: workers },
  { ...number("Waiting", "waiting"), cell: waiting },
  number("Running", "running"),
  number("Backing off", "backing_off"),
  number("Total accepted", "accepted"),
  number("Total dead", "dead"),
  { title: "Jobs", value: (queue) => queue.name, cell: ({ name }) => html`<a href=${href("records", { topic: name })}>Browse</a>` },
  { title: "Dead letters", value: (queue) => queue.dead_letters, cell: letters },
];

export function Queues() {
  const empty = html`<${Empty} title="No queues"><code>quorumlog queues create NAME</code> creates a job queue.<//>`;
  const name = (queue) => queue.name;
  return html`
    <${Page} title="Queues">
      <${Loaded} from=${useData("queues")}>
        ${(rows) => html`
          <${Card}><${Table} label="queues" columns=${COLUMNS} rows=${rows} rowKey=${name} filter=${name} empty=${empty} /><//>
        `}
      <//>
    <//>
  `;
}
