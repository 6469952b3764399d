import { compare, count } from "../lib/format.js";
import { amend, route } from "../lib/route.js";
import { classes, html, useEffect, useMemo, useState } from "../lib/ui.js";
import { Field } from "./field.js";
import { Empty } from "./states.js";

const ROW_PX = 40; // as in style.css
const ALL_DRAWN_MAX = 60;
const WINDOW = 48; // rows that are drawn of a longer table
const STEP = 8;

/**
 * A table that can be sorted and filtered. A long one draws only the rows in view, all of one height.
 *
 *   label      its name, for screen readers
 *   columns    { title, value: (row) => what is sorted, cell: (row) => what is shown (default: the value), number, wrap }
 *   rowKey     (row) => an id
 *   sort       the title of the column that sorts at first; with "-" before it, descending
 *   filter     (row) => the text in which the filter searches. The filter is the link's parameter `q`.
 *   tools      more fields beside the filter
 *   empty      what stands in the place of a table without rows
 *   drawsAll   for rows of different heights
 *   onVisible  gets the rows that are drawn, when the person scrolls
 */
export function Table(props) {
  const { label, rows, rowKey, sort = "", filter, tools, empty, onVisible } = props;
  const [order, setOrder] = useState(sort);
  const [first, setFirst] = useState(0);
  const wanted = (filter && route.get().params.q) || "";
  const columns = useMemo(() => props.columns.filter(Boolean), [props]);
  const chosen = useMemo(() => arranged(rows, columns, order, filter, wanted), [rows, order, wanted]);
  const isLong = !props.drawsAll && chosen.length > ALL_DRAWN_MAX;
  const start = isLong ? Math.min(first, chosen.length - WINDOW) : 0;
  const drawn = isLong ? chosen.slice(start, start + WINDOW) : chosen;
  useEffect(() => void onVisible?.(drawn), [start, chosen]);
  const onScroll = ({ currentTarget }) => setFirst(Math.max(0, (Math.floor(currentTarget.scrollTop / ROW_PX / STEP) - 1) * STEP));
  const gap = (size) => size > 0 && html`<tr aria-hidden="true" style=${{ height: `${size * ROW_PX}px` }} />`;
  const row = (one, index) => html`
    <${Row} key=${rowKey?.(one) ?? start + index} row=${one} index=${start + index} columns=${columns} />
  `;
  return html`
    ${(filter || tools) &&
    html`<div class="row tools">
      ${filter && html`<${Field} bare label=${`Filter ${label}`} type="search" placeholder="Filter" value=${wanted}
        onValue=${(q) => amend({ q })} />`}
      ${tools}
      <span class="muted push">${wanted && `${count(chosen.length)} of `}${count(rows.length)}</span>
    </div>`}
    ${!rows.length ? (empty ?? html`<${Empty} title="Nothing here" />`)
    : !chosen.length ? html`<${Empty} title="Nothing matches">Change or clear the filter.<//>`
    : html`<div class=${classes("table", isLong && "long")} tabindex="0" role="group" aria-label=${label} onScroll=${onScroll}>
        <table aria-label=${label} aria-rowcount=${chosen.length + 1}>
          <thead><tr aria-rowindex="1">${columns.map((one) => heading(one, order, setOrder))}</tr></thead>
          <tbody>${gap(start)}${drawn.map(row)}${gap(chosen.length - start - drawn.length)}</tbody>
        </table>
      </div>`}
  `;
}

/** Scrolling does not render the rows again that stay. */
function Row({ row, index, columns }) {
  const cell = (column) => html`<td class=${alignment(column)}>${(column.cell ?? column.value)(row)}</td>`;
  return useMemo(() => html`<tr aria-rowindex=${index + 2}>${columns.map(cell)}</tr>`, [row, index, columns]);
}

const alignment = (column) => classes(column.number && "number", column.wrap && "wrap", !column.title && "actions");

function heading(column, order, setOrder) {
  const { title, value, number } = column;
  const direction = { [title]: "ascending", [`-${title}`]: "descending" }[order];
  const isDescending = direction ? direction === "ascending" : number;
  return html`
    <th scope="col" class=${alignment(column)} aria-sort=${title && direction}>
      ${!title ? html`<span class="unseen">Actions</span>`
      : value ? html`<button type="button" onClick=${() => setOrder(isDescending ? `-${title}` : title)}>${title}</button>`
      : title}
    </th>
  `;
}

function arranged(rows, columns, order, filter, wanted) {
  const words = wanted.toLowerCase().split(/\s+/).filter(Boolean);
  const matches = (row) => words.every((word) => String(filter(row)).toLowerCase().includes(word));
  const found = words.length ? rows.filter(matches) : rows;
  const value = order && columns.find(({ title }) => title === order.replace(/^-/, ""))?.value;
  const sign = order.startsWith("-") ? -1 : 1;
  return value ? found.toSorted((a, b) => sign * compare(value(a), value(b))) : found;
}
