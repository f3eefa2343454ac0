// Draws what page/cluster tells, every few seconds while somebody looks. All text of users goes into the page as text.
'use strict';

const PAUSE_MS = 5000;
const HEAT_EVERY_MS = 20000;
const ANSWER_MS = 15000;
const MEASURES = ['keys read', 'keys written', 'bytes read', 'bytes written'];
const PARTS = [
  ['queue', 'queue'], ['latch', 'latch'], ['lock', 'lock'], ['engine', 'reading'], ['disk', 'log to disk'],
  ['raft', 'replicas'], ['apply', 'applying'], ['rest', 'elsewhere'],
];

const byId = (id) => document.getElementById(id);
let state = null;
let health = null;
let heat = null;
let heatAt = -Infinity;
let heardAt = null;
let cursor = null;

// ---- Text ----

const count = (number) => Math.round(number).toLocaleString('en');

function short(number) {
  if (number < 10000) return count(number);
  const unit = number < 1e6 ? ['k', 1e3] : number < 1e9 ? ['M', 1e6] : ['G', 1e9];
  return (number / unit[1]).toPrecision(3).replace(/\.?0+$/, (zeros) => (zeros.startsWith('.') ? '' : zeros)) + unit[0];
}

function bytes(number) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let unit = 0;
  for (; number >= 1000 && unit < units.length - 1; unit++) number /= 1024;
  return `${unit === 0 || number >= 100 ? Math.round(number) : number.toFixed(1)} ${units[unit]}`;
}

function span(seconds) {
  const [m, h, d] = [60, 3600, 86400];
  if (seconds < 2 * m) return `${Math.round(seconds)} s`;
  if (seconds < 2 * h) return `${Math.round(seconds / m)} min`;
  if (seconds < 2 * d) return `${Math.round(seconds / h)} h`;
  return `${Math.round(seconds / d)} days`;
}

const millis = (ms) => (ms < 10 ? `${ms.toFixed(1)} ms` : ms < 1000 ? `${count(ms)} ms` : `${(ms / 1000).toFixed(1)} s`);
const clock = (ms, options) => new Date(ms).toLocaleTimeString([], { hour: '2-digit', minute: '2-digit', hourCycle: 'h23', ...options });
const plural = (number, one, many) => `${count(number)} ${number === 1 ? one : many}`;

// ---- Keys ----

const unhex = (hex) => Uint8Array.from(hex.match(/../g) || [], (byte) => parseInt(byte, 16));

// Keys of transactions lie in groups of nine bytes: eight of the key, and 255 less the bytes that fill the last one.
function ungrouped(key) {
  if (key.length === 0 || key.length % 9 !== 0) return key;
  const plain = [];
  for (let at = 0; at < key.length; at += 9) {
    const filled = 255 - key[at + 8];
    const isLast = at + 9 === key.length;
    if (filled > 8 || (filled > 0 && !isLast)) return key;
    const group = key.subarray(at, at + 8);
    if (group.subarray(8 - filled).some((byte) => byte !== 0)) return key;
    plain.push(...group.subarray(0, 8 - filled));
  }
  return Uint8Array.from(plain);
}

// A whole number as TiDB writes it into keys: 0x80 and seven bytes more.
function whole(key, at) {
  if (key.length < at + 8 || key[at] !== 0x80) return null;
  return key.subarray(at + 1, at + 8).reduce((sum, byte) => sum * 256 + byte, 0);
}

function keyText(hex) {
  if (!/^[0-9A-F]*$/.test(hex)) return hex === '?' ? 'hidden' : hex;
  let key = ungrouped(unhex(hex));
  let before = '';
  if (state && state.api_version === 'V2' && key.length >= 4 && (key[0] === 0x72 || key[0] === 0x78)) {
    before = `keyspace ${key[1] * 65536 + key[2] * 256 + key[3]}: `;
    key = key.subarray(4);
  }
  const table = key[0] === 0x74 ? whole(key, 1) : null;
  if (table !== null) {
    const kind = String.fromCharCode(...key.subarray(9, 11));
    const id = whole(key, 11);
    if (key.length === 9) return `${before}table ${table}`;
    if (kind === '_r') return `${before}table ${table}${id === null ? '' : `, row ${id}`}`;
    if (kind === '_i') return `${before}table ${table}${id === null ? '' : `, index ${id}`}`;
  }
  const letter = (byte) =>
    byte >= 0x20 && byte < 0x7f && byte !== 0x5c ? String.fromCharCode(byte) : `\\x${byte.toString(16).padStart(2, '0')}`;
  return before + Array.from(key, letter).join('');
}

const cut = (text) => (text.length <= 42 ? text : `${text.slice(0, 24)}…${text.slice(-16)}`);

function rangeText(start, end) {
  if (!start && !end) return 'all keys';
  if (!start) return `up to ${cut(keyText(end))}`;
  if (!end) return `from ${cut(keyText(start))} on`;
  const [first, last] = [keyText(start), keyText(end)];
  const keyspace = (first.match(/^keyspace \d+: /) || [''])[0];
  return `${cut(first)} … ${cut(last.startsWith(keyspace) ? last.slice(keyspace.length) : last)}`;
}

// ---- Elements ----

function make(name, properties, ...children) {
  const element = Object.assign(document.createElement(name), properties);
  element.append(...children.filter((child) => child !== null));
  return element;
}

const small = (text) => make('small', {}, text);

function fillTable(id, rows) {
  const body = byId(id);
  const names = Array.from(body.parentElement.tHead.rows[0].cells, (cell) => cell.textContent);
  const numeric = Array.from(body.parentElement.tHead.rows[0].cells, (cell) => cell.classList.contains('n'));
  body.parentElement.hidden = rows.length === 0;
  body.replaceChildren(...rows.map((cells) => make('tr', {}, ...cells.map((children, at) => {
    const cell = make('td', { className: numeric[at] ? 'n' : '' }, ...[children].flat());
    cell.dataset.name = names[at];
    return cell;
  }))));
}

function bar(parts, title) {
  const pieces = parts.filter(([, share]) => share > 0).map(([name, share]) => {
    const piece = make('i', { className: name });
    piece.style.width = `${Math.min(100, 100 * share)}%`;
    return piece;
  });
  return make('div', { className: 'bar', title }, ...pieces);
}

// ---- Parts of the page ----

const isLow = (store) => store.capacity > 0 && store.available < 0.2 * store.capacity;
const isDiskSlow = (store) => store.slow_score >= 80;

// Why the store is missing. A probe knows of a dead store sooner than the heartbeats.
const absence = (store) => ((health && health.stores.find((probed) => probed.id === store.id)) || {}).missing;
const isWell = () => !health || health.status === 'healthy';

function troubleOf(store) {
  if (absence(store)) return 'bad';
  if (store.state !== 'Up') return store.state === 'Offline' ? 'warn' : 'bad';
  return isLow(store) || isDiskSlow(store) ? 'warn' : 'good';
}

function drawHealth() {
  const { stores } = state;
  const bad = stores.filter((store) => troubleOf(store) === 'bad');
  const warn = stores.filter((store) => troubleOf(store) === 'warn');
  const names = (some) => `${some.length === 1 ? 'store' : 'stores'} ${some.map((store) => store.id).join(', ')}`;
  let [tone, text] = ['good', stores.length === 1 ? 'The store is up' : `All ${stores.length} stores are up`];
  if (warn.length) [tone, text] = ['warn', `${plural(warn.length, 'store needs', 'stores need')} a look: ${names(warn)}`];
  if (bad.length) [tone, text] = ['bad', `${bad.length} of ${plural(stores.length, 'store is', 'stores are')} silent: ${names(bad)}`];
  if (!isWell() && tone === 'good') [tone, text] = ['warn', 'Some regions have too few replicas'];
  if (health && health.status === 'unavailable') [tone, text] = ['bad', `Unavailable: ${health.problems[0]}`];
  if (!stores.length) [tone, text] = ['warn', 'The cluster has no store yet'];
  tellHealth(tone, text);
}

function tellHealth(tone, text) {
  byId('health').firstElementChild.className = `dot ${tone}`;
  const said = byId('health').lastElementChild;
  if (said.textContent !== text) said.textContent = text;
}

function drawProblems() {
  byId('problems').hidden = isWell();
  if (isWell()) return;
  const lines = [...health.problems, ...health.advice.map((line) => `Advice: ${line}`)];
  // A screen reader announces every change of an alert.
  if (byId('problems').textContent !== lines.join('')) byId('problems').replaceChildren(...lines.map((line) => make('li', {}, line)));
}

// Without a placement driver only the surviving node's probes are known.
function drawSurvivor() {
  tellHealth('bad', `Unavailable: ${health.problems[0]}`);
  byId('no-orders').hidden = true;
  fillTable('store-rows', health.stores.map((store) => [
    [make('b', {}, String(store.id)), small(store.address)],
    [make('span', {}, make('span', { className: `dot ${store.missing ? 'bad' : 'good'}` }), store.missing ? 'Missing' : 'Answers'), small(store.missing || '')],
    ...Array(7).fill('–'),
  ]));
}

function drawFigures() {
  const troubled = health ? [[health.regions.unavailable, 'unavailable'], [health.regions.under_replicated, 'under-replicated']] : [];
  const regions = troubled.filter(([number]) => number).map(([number, state]) => `${count(number)} ${state}`).join(', ') || null;
  const sum = (of) => state.stores.reduce((all, store) => all + of(store), 0);
  const [capacity, available] = [sum((store) => store.capacity), sum((store) => store.available)];
  const rate = (at) => sum((store) => store.rate[at]);
  const figures = [
    ['Data on disk', bytes(sum((store) => store.used)), null],
    ['Free', bytes(available), `of ${bytes(capacity)}`],
    ['Regions', count(state.region_count), regions],
    ['Keys read', `${short(rate(0))}/s`, `${bytes(rate(2))}/s`],
    ['Keys written', `${short(rate(1))}/s`, `${bytes(rate(3))}/s`],
  ];
  byId('figures').replaceChildren(...figures.map(([name, value, more]) =>
    make('div', {}, make('dt', {}, name), make('dd', {}, value, more && small(` ${more}`)))));
}

function stateCell(store) {
  let text = store.state;
  if (store.state === 'Offline') text = 'Being removed';
  else if (store.state !== 'Up') text = store.silent_s === null ? 'Not heard yet' : `Silent for ${span(store.silent_s)}`;
  else if (absence(store)) text = 'Missing';
  else if (isLow(store)) text = 'Disk nearly full';
  else if (isDiskSlow(store)) text = 'Disk is slow';
  const why = (store.reasons || []).slice(0, 3).map(small);
  return [make('span', {}, make('span', { className: `dot ${troubleOf(store)}` }), text), ...why];
}

function drawStores() {
  fillTable('store-rows', state.stores.map((store) => {
    const full = store.capacity ? 1 - store.available / store.capacity : 0;
    const space = bar([['fill', full]], `${Math.round(100 * full)} % of the disk is full`);
    if (isLow(store)) space.classList.add('full');
    const labels = store.labels.map(([name, value]) => `${name} ${value}`).join(', ');
    const behind = store.catching_up && troubleOf(store) !== 'bad' ? small(`${count(store.catching_up)} catching up`) : null;
    const started = store.started_s && store.state === 'Up' && !absence(store) ? span(state.now_ms / 1000 - store.started_s) : '–';
    return [
      [make('b', {}, String(store.id)), small(store.address)],
      stateCell(store),
      [space, small(`${bytes(store.available)} of ${bytes(store.capacity)} free, data ${bytes(store.used)}`)],
      behind ? [make('span', {}, count(store.regions)), behind] : count(store.regions),
      count(store.leaders),
      `${short(store.rate[0])}/s`,
      `${short(store.rate[1])}/s`,
      labels || '–',
      started,
    ];
  }));
}

function drawRegions() {
  const slowest = (id) => Math.max(0, ...state.slow.filter((one) => one.region === id).map((one) => one.took_ms));
  byId('no-regions').hidden = state.regions.length > 0;
  fillTable('region-rows', state.regions.map((region) => [
    make('b', {}, String(region.id)),
    make('span', { title: `${keyText(region.start)} … ${keyText(region.end)}` }, rangeText(region.start, region.end)),
    region.leader === null ? 'nobody yet' : make('span', {}, `store ${region.leader}`, small(`replicas on ${region.stores.join(', ')}`)),
    region.size ? bytes(region.size) : '–',
    [make('span', {}, `${short(region.rate[0])}/s`), small(`${bytes(region.rate[2])}/s`)],
    [make('span', {}, `${short(region.rate[1])}/s`), small(`${bytes(region.rate[3])}/s`)],
    slowest(region.id) ? millis(slowest(region.id)) : '–',
  ]));
}

function drawSlow() {
  byId('no-slow').hidden = state.slow.length > 0;
  byId('legend').hidden = state.slow.length === 0;
  fillTable('slow-rows', state.slow.map((one) => {
    const known = PARTS.filter(([name]) => one.parts[name] > 0);
    const rest = one.took_ms - known.reduce((sum, [name]) => sum + one.parts[name], 0);
    const parts = [...known.map(([name, title]) => [name, title, one.parts[name]]), ['rest', 'elsewhere', rest]];
    const told = parts.filter(([, , ms]) => ms >= one.took_ms / 50).map(([, title, ms]) => `${title} ${millis(ms)}`);
    const where = known.length
      ? [bar(parts.map(([name, , ms]) => [name, ms / one.took_ms]), told.join(', ')), small(told.join(', '))]
      : 'not told by this kind of request';
    return [
      clock(one.ended_ms, { second: '2-digit' }),
      [make('b', {}, one.call.replace(/^kv_/, '').replaceAll('_', ' '))],
      one.key ? make('span', { title: keyText(one.key) }, cut(keyText(one.key))) : '–',
      [make('span', {}, one.region ? String(one.region) : '–'), small(`on store ${one.store}`)],
      millis(one.took_ms),
      where,
    ];
  }));
}

function drawOrders() {
  const item = (order) => make('li', {}, `Region ${order.region}: ${order.what}`,
    small([order.why, order.detail, order.status === 'RUNNING' ? '' : (order.status || '').toLowerCase()].filter(Boolean).join(' · ')));
  const isSettled = isWell() && state.stores.every((store) => store.state === 'Up');
  byId('no-orders').textContent = `Nothing is being moved${isSettled ? ': replicas and leaders are where they should be.' : '.'}`;
  byId('no-orders').hidden = state.orders.length > 0;
  byId('order-rows').replaceChildren(...state.orders.map(item));
  byId('done-title').hidden = state.done.length === 0;
  byId('done-rows').replaceChildren(...state.done.map(item));
}

function drawVersions() {
  const { safe_point_ms: safe, life_time_s: life, held_by: holder } = state.gc;
  const ago = span((state.now_ms - safe) / 1000);
  byId('gc-text').textContent = safe
    ? `Versions that were overwritten more than ${ago} ago (before ${clock(safe)}) are collected.`
    : 'No version has been collected yet.';
  const kept = life === null ? '' : `Versions are kept for ${span(life)}. `;
  byId('gc-why').textContent = holder ? `${kept}The safe point waits for ${holder}.` : `${kept}Nothing else holds the safe point back.`;
}

// ---- The heat map ----

function colours() {
  const stops = getComputedStyle(document.documentElement).getPropertyValue('--heat').trim().split(/\s+/);
  const rgb = stops.map((stop) => Array.from(unhex(stop.slice(1))));
  return Array.from({ length: 64 }, (_, at) => {
    const place = (at / 63) * (rgb.length - 1);
    const from = Math.min(Math.floor(place), rgb.length - 2);
    const mixed = rgb[from].map((value, channel) => Math.round(value + (rgb[from + 1][channel] - value) * (place - from)));
    return `rgb(${mixed.join(' ')})`;
  });
}

// The rounds as columns: those without traffic are not told.
function columns() {
  const step = heat.round_s * 1000;
  const age = (round) => Math.round((heat.latest_ms - round.began_ms) / step);
  const size = Math.min(60, Math.max(15, ...heat.rounds.map((round) => age(round) + 1)));
  const list = Array.from({ length: size }, (_, at) => ({ began_ms: heat.latest_ms - (size - 1 - at) * step, bands: null }));
  for (const round of heat.rounds) {
    const column = list[size - 1 - age(round)];
    if (column) column.bands = round.bands;
  }
  return list;
}

function drawHeat() {
  if (!heat) return;
  byId('no-heat').hidden = heat.rounds.length > 0;
  byId('map').hidden = byId('measure').hidden = byId('cell').hidden = heat.rounds.length === 0;
  const canvas = byId('canvas');
  const scale = window.devicePixelRatio || 1;
  const [width, height] = [Math.round(canvas.clientWidth * scale), Math.round(canvas.clientHeight * scale)];
  if (!width || !height) return;
  Object.assign(canvas, { width, height });
  const [rounds, bands, measure] = [columns(), Math.max(heat.borders.length, 1), measured()];
  const pen = canvas.getContext('2d');
  const ramp = colours();
  const most = Math.max(0, ...rounds.flatMap((round) => (round.bands || []).map((band) => band[measure])));
  pen.fillStyle = ramp[0];
  pen.fillRect(0, 0, width, height);
  rounds.forEach((round, x) => (round.bands || []).forEach((band, y) => {
    if (!band[measure]) return;
    // Each step of colour is as many times more.
    pen.fillStyle = ramp[8 + Math.floor((55 * Math.log1p(band[measure])) / Math.log1p(most))];
    const [left, top] = [Math.floor((x * width) / rounds.length), Math.floor((y * height) / bands)];
    pen.fillRect(left, top, Math.ceil(width / rounds.length), Math.ceil(height / bands));
  }));
  if (cursor) {
    pen.strokeStyle = getComputedStyle(document.body).color;
    pen.lineWidth = scale;
    pen.strokeRect((cursor.x * width) / rounds.length, (cursor.y * height) / bands, width / rounds.length, Math.max(height / bands, 3 * scale));
  }
  const marks = [0, 0.5, 1].map((share) => rounds[Math.round(share * (rounds.length - 1))].began_ms);
  byId('times').replaceChildren(...marks.map((ms) => make('span', {}, clock(ms))));
  tellCell(rounds, most);
}

const measured = () => Number(document.querySelector('[name=measure]:checked').value);
const amount = (value) => (measured() < 2 ? `${short(value)} ${MEASURES[measured()]}` : `${bytes(value)} ${MEASURES[measured()].slice(6)}`);

function tellCell(rounds, most) {
  const cell = byId('cell');
  if (!cursor) {
    cell.textContent = most
      ? `The busiest cell: ${amount(most / heat.round_s)} a second. Point at a cell to read it.`
      : 'Nothing of this kind in the last hour.';
    return;
  }
  const round = rounds[cursor.x];
  const value = round.bands ? round.bands[cursor.y][measured()] / heat.round_s : 0;
  const range = rangeText(heat.borders[cursor.y], heat.borders[cursor.y + 1] || '');
  const isOpen = cursor.x >= rounds.length - 2 ? ', as far as told' : '';
  cell.textContent = `${clock(round.began_ms)}, ${range}: ${amount(value)} a second${isOpen}`;
}

function pointAt(event) {
  if (!heat) return;
  const box = byId('canvas').getBoundingClientRect();
  const place = (share, size) => Math.min(size - 1, Math.max(0, Math.floor(share * size)));
  cursor = {
    x: place((event.clientX - box.left) / box.width, columns().length),
    y: place((event.clientY - box.top) / box.height, Math.max(heat.borders.length, 1)),
  };
  drawHeat();
}

function moveCursor(event) {
  const step = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[event.key];
  if (!heat || (!step && event.key !== 'Escape')) return;
  event.preventDefault();
  const [width, height] = [columns().length, Math.max(heat.borders.length, 1)];
  const from = cursor || { x: width - 1, y: 0 };
  const inside = (at, size) => Math.min(size - 1, Math.max(0, at));
  cursor = step ? { x: inside(from.x + step[0], width), y: inside(from.y + step[1], height) } : null;
  drawHeat();
}

// ---- Asking ----

// Null where the placement driver runs an older version.
async function askHealth() {
  health = null;
  const answer = await fetch('cluster/health', { signal: AbortSignal.timeout(ANSWER_MS) });
  if (answer.ok) health = await answer.json();
}

async function ask() {
  const wantsHeat = performance.now() - heatAt >= HEAT_EVERY_MS;
  const answer = await fetch(`page/cluster${wantsHeat ? '?heat' : ''}`, { signal: AbortSignal.timeout(ANSWER_MS) });
  if (answer.status === 404) throw new Error('the placement driver runs on a node of an older version, without this page');
  const told = await answer.json();
  if (!answer.ok) throw new Error(typeof told === 'string' ? told : answer.statusText);
  state = told;
  heardAt = performance.now();
  if (told.heat) {
    heat = told.heat;
    heatAt = heardAt;
  }
}

function draw() {
  for (const part of [drawHealth, drawFigures, drawStores, drawRegions, drawSlow, drawOrders, drawVersions]) part();
  byId('about').textContent = `Pontoon ${state.version} · cluster ${state.cluster} · placement driver on ${state.led_by}`;
}

async function refresh() {
  if (!document.hidden) {
    try {
      const before = heat;
      await askHealth();
      drawProblems();
      if (health && !health.has_placement_driver) {
        drawSurvivor();
      } else {
        await ask();
        draw();
        if (heat !== before) drawHeat();
      }
      byId('trouble').hidden = true;
    } catch (error) {
      byId('trouble').textContent = `The cluster does not answer, and is asked again: ${error.message}`;
      byId('trouble').hidden = false;
      tellHealth('bad', 'No answer');
    }
  }
  setTimeout(refresh, PAUSE_MS);
}

function tellAge() {
  if (heardAt === null) return;
  const seconds = Math.floor((performance.now() - heardAt) / 1000);
  byId('age').textContent = seconds < 10 ? 'Live' : `As of ${span(seconds)} ago`;
}

byId('legend').append(...PARTS.map(([name, title]) => make('li', { className: name }, title)));
byId('measure').addEventListener('change', drawHeat);
byId('canvas').addEventListener('pointermove', pointAt);
byId('canvas').addEventListener('pointerdown', pointAt);
byId('canvas').addEventListener('pointerleave', () => { cursor = null; drawHeat(); });
byId('canvas').addEventListener('keydown', moveCursor);
window.addEventListener('resize', drawHeat);
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', drawHeat);
setInterval(tellAge, 1000);
refresh();
