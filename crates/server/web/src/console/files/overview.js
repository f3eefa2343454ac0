// The figures, tables and lists of the cluster.
import { absence, isWell, known, place, regionName, shownStore, shownStores, stores, view } from './cluster.js';
import { bar, byId, dot, facts, fill, fillTable, make, regionLink, small, storeLink } from './elements.js';
import { cut, keyText, rangeText, requestKeyText } from './keys.js';
import { bytes, clock, count, millis, plural, sentence, short, span } from './text.js';

const PARTS = [
  ['queue', 'queue'], ['latch', 'latch'], ['lock', 'lock'], ['engine', 'reading'], ['disk', 'log to disk'],
  ['raft', 'replicas'], ['apply', 'applying'], ['rest', 'elsewhere'],
];

// Rows of a long table until all are asked for.
const ROWS_SHOWN = 5;

const isLow = (store) => store.capacity > 0 && store.available < 0.2 * store.capacity;
const isDiskSlow = (store) => store.slow_score >= 80;

function troubleOf(store) {
  if (absence(store)) return 'bad';
  if (store.state !== 'Up') return store.state === 'Offline' ? 'warn' : 'bad';
  const isDamaged = known.health?.repairs?.some((repair) => repair.store_id === store.id);
  return isLow(store) || isDiskSlow(store) || isDamaged ? 'warn' : 'good';
}

function verdict() {
  const { health } = known;
  if (health?.status === 'unavailable') return ['bad', `Unavailable: ${health.problems[0]}`];
  const all = stores().length;
  const [bad, warn] = ['bad', 'warn'].map((tone) => stores().filter((store) => troubleOf(store) === tone));
  const names = (some) => `${some.length === 1 ? 'store' : 'stores'} ${some.map((store) => store.id).join(', ')}`;
  if (!all) return ['warn', 'The cluster has no store yet'];
  if (bad.length) return ['bad', `${bad.length} of ${plural(all, 'store', 'stores')} ${bad.length === 1 ? 'is' : 'are'} missing: ${names(bad)}`];
  if (warn.length) return ['warn', `${plural(warn.length, 'store needs', 'stores need')} a look: ${names(warn)}`];
  if (!isWell()) return ['warn', sentence(health.problems[0])];
  return ['good', all === 1 ? 'The store is up' : `All ${all} stores are up`];
}

export const tellHealth = (tone, text) => fill(byId('health'), dot(tone), text);

function drawProblems() {
  byId('problems').hidden = isWell();
  if (isWell()) return;
  const lines = [...known.health.problems.map(sentence), ...known.health.advice.map((line) => `Advice: ${line}`)];
  fill(byId('problems'), ...lines.map((line) => make('li', {}, line)));
}

// Without a placement driver only the surviving node's probes are known.
function drawSurvivor() {
  fillTable('store-rows', shownStores().map((store) => [
    [make('b', {}, storeLink(store.id, `Store ${store.id}`)), small(store.address)],
    [make('span', {}, dot(store.missing ? 'bad' : 'good'), store.missing ? 'Missing' : 'Answers'), small(store.missing || '')],
    ...Array(8).fill('–'),
  ]));
  byId('about').textContent = `Seen from ${known.health.seen_from}, without a placement driver`;
}

function drawFigures() {
  const troubled = (number, tone) => (number === undefined ? '–' : make('span', { className: number ? `${tone}-text` : '' }, count(number)));
  const sum = (of) => stores().filter((store) => !absence(store)).reduce((all, store) => all + of(store), 0);
  const more = (text) => small(` ${text}`);
  const rate = (at) => sum((store) => store.rate[at]);
  facts('figures', [
    ['Regions', count(known.cluster.region_count), more('+ system region')],
    ['Unavailable', troubled(known.health?.regions.unavailable, 'bad')],
    ['Under-replicated', troubled(known.health?.regions.under_replicated, 'warn')],
    ['Data on disk', bytes(sum((store) => store.used))],
    ['Free', bytes(sum((store) => store.available)), more(`of ${bytes(sum((store) => store.capacity))}`)],
    ['Keys read', `${short(rate(0))}/s`, more(`${bytes(rate(2))}/s`)],
    ['Keys written', `${short(rate(1))}/s`, more(`${bytes(rate(3))}/s`)],
    ...(known.cluster.backup ? [backupFigure(known.cluster.backup)] : []),
  ]);
}

function backupFigure({ checkpoint_ms: checkpoint, lacks_full_backup: lacksFull, trouble }) {
  const age = `${span(Math.max(0, known.cluster.now_ms - checkpoint) / 1000)} ago`;
  const text = make('span', { className: trouble || lacksFull ? 'warn-text' : '' }, lacksFull ? 'Not yet' : age);
  return ['Restorable point', text, small(trouble ? ` ${trouble}` : '')];
}

function stateCell(store) {
  let text = store.state;
  if (store.state === 'Offline') text = 'Being removed';
  else if (store.state !== 'Up') text = store.silent_s === null ? 'Not heard yet' : `Silent for ${span(store.silent_s)}`;
  else if (absence(store)) text = 'Missing';
  else if (isLow(store)) text = 'Disk nearly full';
  else if (isDiskSlow(store)) text = 'Disk is slow';
  return make('span', { className: 'whole' }, dot(troubleOf(store)), text);
}

function drawStores() {
  const releases = new Set(stores().map((store) => store.release));
  fillTable('store-rows', shownStores().map((store) => {
    const full = store.capacity ? 1 - store.available / store.capacity : 0;
    const space = bar([['fill', full]], `${Math.round(100 * full)} % of the disk is full`);
    if (isLow(store)) space.classList.add('full');
    const isThere = troubleOf(store) !== 'bad';
    const behind = store.catching_up && isThere ? small(`${count(store.catching_up)} catching up`) : null;
    return [
      [make('b', {}, storeLink(store.id, `Store ${store.id}`)), small(store.address)],
      stateCell(store),
      [space, small(`${bytes(store.available)} of ${bytes(store.capacity)} free, data ${bytes(store.used)}`)],
      [make('span', {}, count(store.regions)), behind],
      count(store.leaders),
      isThere ? `${short(store.rate[0])}/s` : '–',
      isThere ? `${short(store.rate[1])}/s` : '–',
      store.labels.map(([name, value]) => `${name} ${value}`).join(', ') || '–',
      make('span', { className: releases.size > 1 ? 'warn-text' : '' }, store.release || store.version),
      store.started_s && isThere ? span(Math.max(0, known.cluster.now_ms / 1000 - store.started_s)) : '–',
    ];
  }));
}

// The first rows, or all if the box with this id is checked.
function some(rows, id) {
  byId(id).parentElement.hidden = rows.length <= ROWS_SHOWN;
  return byId(id).checked ? rows : rows.slice(0, ROWS_SHOWN);
}

function drawRegions() {
  const { regions, slow } = known.cluster;
  const slowest = (id) => Math.max(0, ...slow.filter((one) => one.region === id).map((one) => one.took_ms));
  byId('no-regions').hidden = regions.length > 0;
  fillTable('region-rows', some(regions, 'all-regions').map((region) => [
    make('b', {}, regionLink(region.id)),
    make('span', { title: `${keyText(region.start)} … ${keyText(region.end)}` }, rangeText(region.start, region.end)),
    region.leader === null ? 'nobody yet' : make('span', {}, storeLink(region.leader), small(`replicas on ${region.stores.join(', ')}`)),
    region.size ? bytes(region.size) : '–',
    [make('span', {}, `${short(region.rate[0])}/s`), small(`${bytes(region.rate[2])}/s`)],
    [make('span', {}, `${short(region.rate[1])}/s`), small(`${bytes(region.rate[3])}/s`)],
    slowest(region.id) ? millis(slowest(region.id)) : '–',
  ]));
}

function drawSlow() {
  const isShown = { store: (one) => one.store === shownStore(), region: (one) => regionName(one.region) === place().get('region') };
  const slow = known.cluster.slow.filter(isShown[view()] || Boolean);
  byId('no-slow').textContent = known.cluster.slow.length ? 'None of the slowest requests of the cluster was here.' : 'No request took longer than 5 ms.';
  byId('no-slow').hidden = slow.length > 0;
  byId('legend').hidden = slow.length === 0;
  fillTable('slow-rows', some(slow, 'all-slow').map((one) => {
    const timed = PARTS.filter(([name]) => one.parts[name] > 0);
    const rest = one.took_ms - timed.reduce((sum, [name]) => sum + one.parts[name], 0);
    const parts = [...timed.map(([name, title]) => [name, title, one.parts[name]]), ['rest', 'elsewhere', rest]];
    const told = parts.filter(([, , ms]) => ms >= one.took_ms / 50).map(([, title, ms]) => `${title} ${millis(ms)}`);
    const where = timed.length
      ? [bar(parts.map(([name, , ms]) => [name, ms / one.took_ms]), told.join(', ')), small(told.join(', '))]
      : small('no stage of this request was timed');
    return [
      clock(one.ended_ms, { second: '2-digit' }),
      make('b', {}, one.call.replace(/^kv_/, '').replaceAll('_', ' ')),
      one.key ? make('span', { title: requestKeyText(one) }, cut(requestKeyText(one))) : '–',
      [make('span', {}, one.region ? regionLink(one.region) : '–'), small(`on store ${one.store}`)],
      millis(one.took_ms),
      where,
    ];
  }));
}

function drawOrders() {
  const { orders, done } = known.cluster;
  const item = (order) => make('li', {}, regionLink(order.region, `Region ${regionName(order.region)}`), `: ${order.what}`,
    small([order.why, order.detail, order.status === 'RUNNING' ? '' : (order.status || '').toLowerCase()].filter(Boolean).join(' · ')));
  const isSettled = isWell() && stores().every((store) => store.state === 'Up');
  byId('no-orders').textContent = `Nothing is being moved${isSettled ? ': replicas and leaders are where they should be.' : '.'}`;
  byId('no-orders').hidden = orders.length > 0;
  fill(byId('order-rows'), ...orders.map(item));
  byId('done-title').hidden = done.length === 0;
  fill(byId('done-rows'), ...done.map(item));
}

function drawVersions() {
  const { safe_point_ms: safe, life_time_s: life, held_by: holder } = known.cluster.gc;
  const ago = span((known.cluster.now_ms - safe) / 1000);
  byId('gc-text').textContent = safe
    ? `Versions that were overwritten more than ${ago} ago (before ${clock(safe)}) are collected.`
    : 'No version has been collected yet.';
  const kept = life === null ? '' : `Versions are kept for ${span(life)}. `;
  byId('gc-why').textContent = holder ? `${kept}The safe point waits for ${holder}.` : `${kept}Nothing else holds the safe point back.`;
}

export function drawOverview() {
  const { cluster, health } = known;
  if (!cluster && !health) return;
  tellHealth(...verdict());
  drawProblems();
  if (!cluster) {
    drawSurvivor();
    return;
  }
  for (const part of [drawFigures, drawStores, drawRegions, drawSlow, drawOrders, drawVersions]) part();
  byId('about').textContent = `Pontoon ${cluster.version} · cluster ${cluster.cluster} · placement driver on ${cluster.led_by}`;
}

byId('legend').append(...PARTS.map(([name, title]) => make('li', { className: name }, title)));
for (const id of ['all-regions', 'all-slow']) byId(id).addEventListener('change', drawOverview);
