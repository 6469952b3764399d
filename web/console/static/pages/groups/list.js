import { useData } from "../../lib/api.js";
import { age, count } from "../../lib/format.js";
import { useMay } from "../../lib/permissions.js";
import { html, useMemo } from "../../lib/ui.js";
import { Card, Empty, Loaded, Page, Stat, Table } from "../../parts/index.js";
import { GroupState, Link, Links, Missing, Trend, atLeast, total } from "../topics/shared.js";

const COLUMNS = [
  { title: "Group", value: (one) => one.name, cell: (one) => html`<${Link} main page="group" name=${one.name} />` },
  { title: "State", value: (one) => one.state, cell: (one) => html`<${GroupState} state=${one.state} />` },
  {
    title: "Lag",
    number: true,
    value: (one) => one.lag,
    cell: (one) => (one.topics.length ? html`<${Trend} values=${one.trend}>${atLeast(one.is_lag_partial, count(one.lag))}<//>` : "–"),
  },
  { title: "Oldest unread", number: true, value: (one) => one.waiting_s, cell: (one) => age(one.waiting_s) },
  { title: "Members", number: true, value: (one) => one.members, cell: (one) => count(one.members) },
  { title: "Topics", value: (one) => one.topics[0], cell: (one) => html`<${Links} page="topic" names=${one.topics} />` },
  { title: "Protocol", value: (one) => one.type },
];

export function Groups() {
  const groups = useData("groups");
  const hides = !useMay()("cluster:alter");
  const waiting = useData(groups.data?.some((one) => one.lag > 0) ? "groups/waiting" : null, {}, { everyMs: 16_000 });
  const rows = useMemo(() => {
    const seconds = new Map(waiting.data?.map((one) => [one.name, one.waiting_s]));
    return groups.data?.map((one) => ({ ...one, waiting_s: one.lag > 0 ? seconds.get(one.name) : null }));
  }, [groups.data, waiting.data]);
  const empty = html`<${Empty} title="No groups">A group appears when a consumer joins it or commits an offset.<//>`;
  return html`
    <${Page} title="Groups">
      <${Loaded} from=${groups}>
        ${() => html`
          <${Sums} rows=${rows} />
          <${Card}>
            <${Table} label="groups" columns=${COLUMNS} rows=${rows} rowKey=${(one) => one.name} sort="Group" empty=${empty}
              filter=${(one) => `${one.name} ${one.topics.join(" ")}`} />
            ${hides && html`<p class="muted footnote">Lags count only the topics that you may see.</p>`}
            <${Missing} what="Ages of records" reason=${!waiting.data && waiting.error?.message} />
          <//>
        `}
      <//>
    <//>
  `;
}

function Sums({ rows }) {
  const abandoned = rows.filter((one) => one.members === 0 && one.lag > 0).length;
  return html`
    <div class="stats">
      <${Stat} label="Groups" value=${count(rows.length)} />
      <${Stat} label="Members" value=${count(total(rows.map((one) => one.members)))} />
      <${Stat} label="Unread records" value=${count(total(rows.map((one) => one.lag)))} />
      <${Stat} label="Lag, but no members" value=${count(abandoned)} tone=${abandoned > 0 && "warn"} />
    </div>
  `;
}
