// @ts-check
// The key browser: a page of keys, and one key's value and versions. The address holds the state, so links and Back work.
import { ApiError, listKeys, listVersions, readValue } from './api.js';
import { place } from './cluster.js';
import { byId, make, small } from './elements.js';
import { bytes, plural, sentence } from './text.js';
import { preview } from './values.js';

const FIELDS = /** @type {const} */ (['keyspace', 'prefix', 'cursor', 'key', 'before']);

/** @typedef {Record<typeof FIELDS[number], string>} State */

/** @type {Record<string, string | undefined>} */
const ADVICE = {
  denied: 'Enter a prefix, and a keyspace if you use one, that your user may read.',
  too_old: 'Garbage collection has passed this time. Browse again to see the present.',
};

const form = /** @type {HTMLFormElement} */ (byId('find'));

/**
 * The cursor of the page before each visited page; the API's cursors lead only forward.
 * @type {Map<string, string>}
 */
const previous = new Map();

const state = () => /** @type {State} */ (Object.fromEntries(FIELDS.map((name) => [name, place().get(name) ?? ''])));

/** @param {Partial<State>} fields */
const address = (fields) => `#${new URLSearchParams(Object.entries(fields).filter(([, text]) => text))}`;

/** @param {...(string | Node)} children */
const remark = (...children) => make('p', { className: 'cell' }, ...children);

/** @param {string} timestamp */
const localTime = (timestamp) => new Date(Number(BigInt(timestamp) >> 18n)).toLocaleString([], {
  year: 'numeric', month: 'short', day: 'numeric', hour: '2-digit', minute: '2-digit', second: '2-digit', fractionalSecondDigits: 3, hourCycle: 'h23',
});

/** @param {Error} error */
function failure(error) {
  const advice = error instanceof ApiError ? ADVICE[error.code] : 'Browse again to retry.';
  return [make('p', { className: 'cell bad-text', role: 'alert' }, sentence(error.message)), ...(advice ? [remark(advice)] : [])];
}

/** @param {State} shown */
async function keyList({ keyspace, prefix, cursor }) {
  const range = { keyspace, prefix, cursor };
  const { snapshot, keys, next } = await listKeys(range);
  if (next) previous.set(next, cursor);
  const pages = Object.entries({ First: cursor ? '' : null, Previous: previous.get(cursor) ?? null, Next: next });
  const links = pages.map(([name, to]) => (to === null ? null : make('a', { id: name.toLowerCase(), href: address({ ...range, cursor: to }) }, name)));
  const rows = keys.map((key) => make('li', {}, make('a', { href: address({ ...range, key }) }, key)));
  const none = cursor || next ? 'No keys on this page.' : `No transactional keys${prefix && ' with this prefix'}.`;
  return [
    make('div', { className: 'heading' }, make('h2', {}, 'Keys'), make('nav', { ariaLabel: 'Pages' }, ...links)),
    make('ul', { className: 'list stored' }, ...rows),
    remark(keys.length ? `${plural(keys.length, 'key', 'keys')}, as of ${localTime(snapshot)}` : none),
    // A deleted key is in no list, and may still have versions.
    ...(prefix && !keys.includes(prefix) ? [remark(make('a', { href: address({ ...range, key: prefix }) }, 'Open the prefix as a key'))] : []),
  ];
}

/**
 * @param {string} name
 * @param {Uint8Array<ArrayBuffer>} value
 */
function download(name, value) {
  const href = URL.createObjectURL(new Blob([value], { type: 'application/octet-stream' }));
  make('a', { href, download: name }).click();
  URL.revokeObjectURL(href);
}

/** @param {State} shown */
async function valueView(shown) {
  if (!shown.key) return [make('p', { className: 'empty' }, 'Choose a key to see its value and its versions.')];
  const value = await readValue({ ...shown, at: shown.before && String(BigInt(shown.before) - 1n) });
  const title = make('h2', { className: 'stored' }, shown.key);
  const when = shown.before ? `just before ${localTime(shown.before)}` : 'at present';
  if (!value?.length) return [title, remark(`${value ? 'An empty value' : 'No value'}, ${when}.`)];
  const { kind, text, isCut } = preview(value);
  const summary = remark(`${kind}, ${bytes(value.length)}, ${when}.`, isCut ? ' Only the beginning is shown.' : '');
  return [
    title,
    make('div', { className: 'heading' }, summary, make('button', { onclick: () => download(shown.key, value) }, 'Download')),
    make('pre', { className: `stored ${kind.toLowerCase()}`, tabIndex: 0 }, text),
  ];
}

/** @param {State} shown */
async function versionList(shown) {
  if (!shown.key) return [];
  const { versions, more } = await listVersions(shown);
  const rows = versions.map(({ commit_ts: ts, deleted }, age) => {
    // A version is read at its last moment, since its own timestamp may be below the GC safe point.
    const link = make('a', { href: address({ ...shown, before: versions[age - 1]?.commit_ts }) }, localTime(ts));
    return make('li', { className: 'heading' }, make('span', {}, link, deleted ? ' deleted' : ''), small(ts));
  });
  return [
    make('h2', {}, 'Versions'),
    make('ul', { className: 'list' }, ...rows),
    remark(more ? `Only the newest ${versions.length} versions are listed.` : `${plural(versions.length, 'version', 'versions')} that garbage collection has left.`),
  ];
}

// Marks the links to the key and the version that are shown.
function markCurrent() {
  const here = { keys: address({ ...state(), before: '' }), versions: address(state()) };
  for (const [id, href] of Object.entries(here)) {
    for (const link of document.querySelectorAll(`#${id} li a`)) link.ariaCurrent = String(link.getAttribute('href') === href);
  }
}

/**
 * Returns the function that brings a section up to date. A late response never replaces a newer one.
 * @param {string} id
 * @param {readonly (keyof State)[]} fields The section is loaded again when one of these changes.
 * @param {(shown: State) => Promise<Node[]>} load
 */
function section(id, fields, load) {
  const element = /** @type {HTMLElement} */ (byId(id));
  let latest = { inputs: '' };
  return async (/** @type {boolean} */ isForced) => {
    const shown = state();
    const request = { inputs: JSON.stringify(fields.map((name) => shown[name])) };
    if (request.inputs === latest.inputs && !isForced) return;
    latest = request;
    element.ariaBusy = 'true';
    const children = await load(shown).catch(failure);
    if (request !== latest) return;
    element.replaceChildren(...children);
    element.ariaBusy = 'false';
    markCurrent();
  };
}

const SECTIONS = [
  section('keys', ['keyspace', 'prefix', 'cursor'], keyList),
  section('value', ['keyspace', 'key', 'before'], valueView),
  section('versions', ['keyspace', 'prefix', 'cursor', 'key'], versionList),
];

function navigate(isForced = false) {
  const { keyspace, prefix } = state();
  form.keyspace.value = keyspace;
  form.keyPrefix.value = prefix;
  for (const update of SECTIONS) void update(isForced);
}

form.addEventListener('submit', (event) => {
  event.preventDefault();
  history.pushState(null, '', address({ keyspace: form.keyspace.value, prefix: form.keyPrefix.value }));
  navigate(true);
});
window.addEventListener('hashchange', () => navigate());
navigate();
