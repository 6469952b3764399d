// One subject: its versions, their differences, and its next version.
import { get, send, useData } from "../../lib/api.js";
import { some } from "../../lib/format.js";
import { amend, go, href } from "../../lib/route.js";
import { html } from "../../lib/ui.js";
import { Action, Badge, Card, Facts, Field, Loaded, Notice, Page, Tabs, Text } from "../../parts/index.js";
import { Diff } from "./diff.js";
import { Editor } from "./editor.js";
import { ChangeLevel, Level } from "./level.js";
import { Source, TYPES, numbered } from "./source.js";

const TABS = { text: "Schema", diff: "Differences", new: "Check or register" };
const NAMED_MAX = 20;

export function Schema({ subject = "", version, tab, old }) {
  const found = useData("schema", { subject, version }, { everyMs: 5_000, keep: true });
  const { data } = found;
  const current = Object.hasOwn(TABS, tab) ? tab : "text";
  const badges = data && html`
    <${Badge}>${TYPES[data.type] ?? data.type}<//>
    ${data.deleted.length === data.versions.length && html`<${Badge} tone="warn">deleted<//>`}
  `;
  const shown = (schema) => html`
    <${Tabs} tabs=${TABS} current=${current} />
    ${current === "text" ? html`<${Version} schema=${schema} />`
    : current === "diff" ? html`<${Diff} schema=${schema} old=${old} />`
    : html`<${Editor} from=${schema} />`}
  `;
  return html`
    <${Page} title=${subject} parent=${["Schemas", href("schemas")]} badges=${badges}
      actions=${data && html`<${Delete} schema=${data} />`}>
      <${Loaded} from=${found}>${shown}<//>
    <//>
  `;
}

function Version({ schema }) {
  const { subject, version, id, text, references, referenced_by, versions, deleted, level, is_own_level } = schema;
  const options = versions.toReversed().map((one) => [one, `Version ${one}${deleted.includes(one) ? " (deleted)" : ""}`]);
  const actions = html`
    <${Field} bare label="Version" type="select" options=${options} value=${version} onValue=${(version) => amend({ version })} />
    <${Delete} schema=${schema} version=${version} />
  `;
  const facts = [
    ["Id in records", id],
    ["Versions", `${versions.length - deleted.length}${deleted.length ? `, and ${deleted.length} deleted` : ""}`],
    ["Refers to", references.length ? html`<${Places} places=${references} />` : "no other schema"],
    ["Used by", referenced_by.length ? html`<${Places} places=${referenced_by} />` : "no other schema"],
  ];
  return html`
    <div class="schema">
      <${Card} title=${`Version ${version}`} actions=${actions}>
        ${deleted.includes(version) &&
        html`<${Notice} tone="warn">This version is deleted. Records with its id can still be read.<//>`}
        <${Source} label="Text of the schema" lines=${numbered(text)} />
      <//>
      <div class="stack">
        <${Card} title="Facts"><${Facts} items=${facts} /><//>
        <${Card} title="Compatibility" hint=${is_own_level ? "This subject's own level" : "The general level"}
          actions=${html`<${ChangeLevel} subject=${subject} level=${level} isOwn=${is_own_level} />`}>
          <${Level} level=${level} />
        <//>
      </div>
    </div>
  `;
}

const Places = ({ places }) =>
  places.map(({ name, subject, version }) => html`
    <div>
      <a href=${href("schema", { subject, version })}><${Text}>${subject}<//>, version ${version}</a>
      ${name && html`<div class="muted">as <${Text}>${name}<//></div>`}
    </div>
  `);

/** One `version`, or the whole subject. What is deleted already can only be deleted permanently. */
function Delete({ schema: { subject, versions, deleted }, version }) {
  const isDeleted = (version ? [version] : versions).every((one) => deleted.includes(one));
  const params = ({ permanent }) => ({ subject, version, permanent });
  async function run(values, plan) {
    const previewed = version && plan.versions[0].version; // the page may show a newer one by now
    const last = Math.max(...plan.versions.map((one) => one.version));
    const gone = await send("DELETE", "schema", undefined, { ...params(values), version: previewed, last });
    if (!version || (values.permanent && versions.length === 1)) go("schemas");
    else amend({ version: "", old: "" });
    return gone;
  }
  const form = (bind) => html`<${Field} type="checkbox" label="Delete permanently" disabled=${isDeleted} ...${bind("permanent")} />`;
  const shown = ({ versions, referenced_by }, { permanent }) => html`
    <p>
      This deletes ${some(versions.length, "version")}:${" "}
      ${versions.slice(0, NAMED_MAX).map((one) => `${one.version} (id ${one.id})`).join(", ")}${versions[NAMED_MAX] && ", …"}
    </p>
    ${permanent
      ? html`<${Notice} tone="bad">Records with these ids become unreadable, unless another subject has the same schemas.<//>`
      : html`<p>Records with these ids can still be read.</p>`}
    ${referenced_by.length > 0 &&
    html`<${Notice} tone="warn" title="Delete the schemas that refer to it first"><${Places} places=${referenced_by} /><//>`}
  `;
  return html`
    <${Action} kind="danger" label=${version ? "Delete version" : "Delete subject"}
      title=${`Delete ${version ? `version ${version} of ` : ""}${subject}`} initial=${{ permanent: isDeleted }} form=${form}
      preview=${(values) => get("schema/deletion", params(values))} shown=${shown}
      removal=${() => ({ subjects: [subject] })} typed=${version ? undefined : subject}
      run=${run} done=${(gone) => `${some(gone.length, "version")} deleted`} />
  `;
}
