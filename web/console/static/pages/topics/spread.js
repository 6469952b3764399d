// `quorumlog partitions hot`, as pictures.
import { useData } from "../../lib/api.js";
import { count, ends, short, some } from "../../lib/format.js";
import { amend } from "../../lib/route.js";
import { classes, html, useState } from "../../lib/ui.js";
import { Badge, Bar, Card, Empty, Field, Guess, Loaded, Notice, Table, Text, colour } from "../../parts/index.js";

const COLUMNS_MAX = 32; // the heaviest partitions
const COLOURED_KEYS = 5;
const JUDGED_MIN = 100; // records
const PERIODS = [["", "All records"], ["5m", "Last 5 minutes"], ["1h", "Last hour"], ["1d", "Last day"]];
const WEIGHTS = [["", "By records"], ["bytes", "By bytes"]];

const share = (value) => `${(100 * value).toFixed(value < 0.001 && value > 0 ? 2 : 1)}%`;
const keyColour = (index) => (index < COLOURED_KEYS ? colour([2, 3, 1, 4, 5][index]) : "var(--edge)");
const Key = ({ text }) =>
  text ? html`<code class="short-name" title=${text}><${Text}>${text}<//></code>` : html`<span class="muted">empty</span>`;

export function Spread({ name, since, by }) {
  const [round, setRound] = useState(0);
  return html`
    <div class="row">
      <${Field} bare label="Period" type="select" options=${PERIODS} value=${since} onValue=${(since) => amend({ since })} />
      <${Field} bare label="Weight" type="select" options=${WEIGHTS} value=${by} onValue=${(by) => amend({ by })} />
      <button type="button" onClick=${() => setRound(round + 1)}>Read a new sample</button>
    </div>
    <${Sample} key=${round} name=${name} since=${since} by=${by} />
  `;
}

function Sample({ name, since, by }) {
  const found = useData("topic/spread", { name, since, by }, { everyMs: 0 });
  const empty = html`<${Card}><${Empty} title="No records to examine">Write some, or choose a longer period.<//><//>`;
  return html`<${Loaded} from=${found}>${(data) => (data.sampled ? html`<${Report} ...${data} by=${by} />` : empty)}<//>`;
}

function Report({ by, ...report }) {
  const { partitions, verdict, proposal, proposed, records, sampled, fields } = report;
  const isJudged = sampled >= JUDGED_MIN && partitions.length > 1;
  const isHot = isJudged && partitions.some((one) => one.is_hot);
  const unit = by === "bytes" ? "bytes" : "records";
  const [headline, ...causes] = verdict.map((one) => one.replace("; see --by bytes", ""));
  const lines = (sentences) => sentences.map((one) => {
    const [observed, guess] = one.split(/ Guess: (?=[^'"]+$)/); // not within a quoted key
    return html`<p><${Text}>${observed}<//></p>${guess && html`<${Guess} text=${guess} />`}`;
  });
  return html`
    <${Notice} tone=${isHot ? "warn" : isJudged ? "good" : "info"} title=${headline}>${lines(causes)}<//>
    <div class="columns">
      <${Card} title=${`Share of the ${unit}, by partition`}
        hint=${`Sample: ${count(sampled)} of ${some(records, "record")}`}>
        <${Columns} ...${report} isHot=${isHot} weight=${(one) => (by === "bytes" ? one.bytes_share : one.share)} />
      <//>
      <${Card} title="Heaviest keys" hint=${`Share of the ${unit} in the sample, at least`}><${Keys} ...${report} /><//>
    </div>
    ${partitions.length > 1 && (isHot || fields.length > 0) &&
    html`<${Card} title=${isHot ? "A better key" : "Other keys"} hint="The fields of the JSON values, each as if it were the key">
      ${isHot && html`<${Notice} tone=${proposed.length ? "good" : "info"}>${lines(proposal)}<//>`}
      ${fields.length > 0 && html`<${Fields} ...${report} isHot=${isHot} />`}
    <//>`}
  `;
}

/** A column for each partition. Its heaviest keys are pieces of it, in their colours. */
function Columns({ partitions, keys, weight, isHot }) {
  const heaviest = partitions.toSorted((a, b) => weight(b) - weight(a)).slice(0, COLUMNS_MAX);
  const fair = 1 / partitions.length;
  const height = (value) => `${(100 * value) / Math.max(weight(heaviest[0]), fair)}%`;
  const said = (one) => `Partition ${one.partition}: ${share(weight(one))}`;
  const column = (one) => html`
    <div class=${classes("spread-column", isHot && one.is_hot && "hot")} title=${said(one)}>
      <div style=${{ height: height(weight(one)) }}>
        ${(heaviest.length <= 8 || one === heaviest[0]) && html`<b>${share(weight(one))}</b>`}
        ${keys.slice(0, COLOURED_KEYS).map((key, index) => key.partition === one.partition &&
          html`<i style=${{ height: `${Math.min(100, (100 * key.share) / weight(one))}%`, background: keyColour(index) }} />`)}
      </div>
      <span>${one.partition}</span>
    </div>
  `;
  return html`
    <div class=${classes("spread", heaviest.length > 12 && "dense")} role="img" aria-label=${heaviest.map(said).join(", ")}>
      ${heaviest.toSorted((a, b) => a.partition - b.partition).map(column)}
      <hr style=${{ bottom: height(fair) }} />
    </div>
    <p class="muted footnote">
      The dashed line is the fair share of ${share(fair)}. Colours are the heaviest keys.
      ${partitions.length > COLUMNS_MAX && ` Shown are the ${COLUMNS_MAX} heaviest of ${count(partitions.length)} partitions.`}
    </p>
  `;
}

function Keys({ keys, without_key }) {
  if (without_key === 1) return html`<${Empty} title="The records have no keys">The producer chooses their partitions.<//>`;
  if (!keys.length) return html`<${Empty} title="No key stands out">The sample has thousands of keys, and each is rare.<//>`;
  const row = (one, index) => html`
    <li style=${{ "--key": keyColour(index) }}>
      <span class="name"><i class="swatch" /><${Key} text=${one.hex ? ends(one.hex, 18) : one.key} /></span><${Bar} share=${one.share / keys[0].share} />
      <span class="number">${share(one.share)} <small class="muted">in partition ${one.partition}</small></span>
    </li>
  `;
  return html`
    <ul class="bars heavy-keys">${keys.map(row)}</ul>
    ${without_key > 0 && html`<p class="muted footnote">${share(without_key)} of the records have no key.</p>`}
  `;
}

function Fields({ fields, proposed, hot_limit, isHot }) {
  const rating = (one) =>
    one.is_key ? ["info", "the key now"]
    : proposed.includes(one.field) ? ["good", isHot ? "better key" : "also even"]
    : one.largest_partition > hot_limit ? ["warn", "uneven"]
    : [null, one.is_fit ? "possible" : "no identifier"];
  const columns = [
    { title: "Field", value: (one) => one.field, cell: (one) => html`<${Key} text=${one.field} />` },
    {
      title: "As the key",
      value: (one) => rating(one)[1],
      cell: (one) => html`<${Badge} tone=${rating(one)[0]}>${rating(one)[1]}<//>`,
    },
    {
      title: "Largest partition",
      number: true,
      value: (one) => one.largest_partition,
      cell: ({ largest_partition: value }) => html`
        <span class="measure wide">
          <${Bar} share=${value} tone=${value > hot_limit && "warn"} /><span>${share(value)}</span>
        </span>
      `,
    },
    { title: "Values", number: true, value: (one) => one.values, cell: (one) => `≈ ${short(one.values)}` },
    { title: "Heaviest value", cell: (one) => html`<${Key} text=${one.heaviest} />` },
    { title: "Its share, at least", number: true, value: (one) => one.heaviest_share, cell: (one) => share(one.heaviest_share) },
  ];
  const rank = (one) => (proposed.includes(one.field) ? 0 : one.is_key ? 1 : 2);
  return html`<${Table} label="fields" columns=${columns} rows=${fields.toSorted((a, b) => rank(a) - rank(b))} />`;
}
