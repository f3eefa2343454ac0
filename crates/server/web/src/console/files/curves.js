// The curves of the stores, and their events.
import { OfStores, known, place, shownStores, stores, view } from './cluster.js';
import { ARROWS, byId, colour, dot, fill, make, pen, small, soon, storeColours, storeLink, swatch } from './elements.js';
import { bytes, clock, count, millis, moment, percent, rate, sentence } from './text.js';

const sum = (values) => values.reduce((a, b) => a + b, 0);
const max = (values) => Math.max(...values);

// `floor` is the lowest top of the axis, and `total` makes one figure of the stores' values.
const CHARTS = [
  { title: 'Reads', curve: 'reads_per_s', format: rate, floor: 2, total: sum },
  { title: 'Read latency, p99', curve: 'read_p99_ms', median: 'read_p50_ms', format: millis, floor: 0.2, total: max },
  { title: 'Writes', curve: 'writes_per_s', format: rate, floor: 2, total: sum },
  { title: 'Write latency, p99', curve: 'write_p99_ms', median: 'write_p50_ms', format: millis, floor: 0.2, total: max },
  { title: 'Errors', curve: 'errors_per_s', format: rate, floor: 2, total: sum },
  { title: 'Conflicts', curve: 'conflicts_per_s', format: rate, floor: 2, total: sum },
  { title: 'Retries', curve: 'retries_per_s', format: rate, floor: 2, total: sum },
  { title: 'Log sync, p99', curve: 'log_p99_ms', format: millis, floor: 0.2, total: max },
  { title: 'Troubled regions', states: { unavailable: 'bad', under_replicated: 'warn' }, format: count, floor: 2, total: sum },
  { title: 'Processor, of a core', curve: 'cores', format: percent, floor: 0.1, total: max },
  { title: 'Memory', curve: 'memory_bytes', format: bytes, floor: 2 ** 20, total: max },
  { title: 'Data', curve: 'data_bytes', format: bytes, floor: 2 ** 20, total: sum },
  { title: 'Disk in use', curve: 'disk_share', format: percent, floor: 1, total: max },
];

const HOUR = new OfStores('history/curves?span=hour&', 9000);
const DAY = new OfStores('history/curves?span=day&', 59000);
const EVENTS = new OfStores('history/events?', 9000);

// Seconds that are shown, between two points, and between two marks of the axis.
const SPANS = {
  '10min': { seconds: 600, step: 10, mark: 180, source: HOUR },
  hour: { seconds: 3600, step: 10, mark: 900, source: HOUR },
  '6h': { seconds: 21600, step: 60, mark: 7200, source: DAY },
  day: { seconds: 86400, step: 60, mark: 21600, source: DAY },
};

// The room of the axes' labels, in pixels.
const [LEFT, TOP, BOTTOM] = [54, 6, 18];
const EVENTS_SHOWN = 8;

const spanName = () => (Object.hasOwn(SPANS, place().get('span')) ? place().get('span') : 'hour');
const span = () => SPANS[spanName()];

// The time at the right edge, by the nodes' clocks, and the time under the pointer.
let end = 0;
let cursor = null;

function lines({ curve, median, states }) {
  const colours = storeColours(stores());
  const answers = shownStores().map(({ id }) => [id, span().source.answers.get(id)]).filter(([, answer]) => answer);
  if (!states) {
    return answers.map(([id, { times_s: times, curves }]) =>
      ({ name: `store ${id}`, tone: colours.get(id), times, values: curves[curve] || [], medians: curves[median] }));
  }
  // Only the node of the placement driver has these, and that may change.
  return Object.entries(states).map(([state, tone]) => {
    const points = answers.flatMap(([, { times_s: times, curves }]) => times.map((time, at) => [time, curves[`${state}_regions`][at]]));
    const counted = [...new Map(points.filter(([, value]) => value !== null))].sort(([a], [b]) => a - b);
    return { name: state.replace('_', '-'), tone: colour(tone), times: counted.map(([time]) => time), values: counted.map(([, value]) => value) };
  });
}

// A round number from `value` up, whose half is round too.
function roundUp(value, format) {
  const unit = format === bytes ? 1024 ** Math.floor(Math.log(value) / Math.log(1024)) : 1;
  const power = unit * 10 ** Math.floor(Math.log10(value / unit));
  return power * [1, 2, 4, 6, 8, 10].find((factor) => factor * power >= value * 0.9999);
}

function drawAxes(context, chart, top, x, y) {
  Object.assign(context, { font: '11px system-ui, sans-serif', textBaseline: 'middle', textAlign: 'right' });
  const [line, soft] = [colour('line'), colour('soft')];
  for (const value of [0, top / 2, top]) {
    context.fillStyle = line;
    context.fillRect(LEFT, Math.round(y(value)), context.width - LEFT, 1);
    context.fillStyle = soft;
    context.fillText(value ? chart.format(value).replace('.0 ', ' ') : '0', LEFT - 6, y(value));
  }
  context.textAlign = 'center';
  const { seconds, mark } = span();
  const zone = 60 * new Date(end * 1000).getTimezoneOffset();
  for (let time = Math.floor((end - zone) / mark) * mark + zone; time > end - seconds; time -= mark) {
    if (x(time) < context.width - 16) context.fillText(clock(time * 1000), x(time), context.height - 6);
  }
}

// A line breaks where a node did not run, or had nothing to measure.
function drawLine(context, { times, tone }, values, x, y) {
  const { seconds, step } = span();
  let last = -Infinity;
  context.beginPath();
  times.forEach((time, at) => {
    if (time < end - seconds || typeof values[at] !== 'number') return;
    if (time - last > step) context.moveTo(x(time) - 1.5, y(values[at]));
    context.lineTo(x(time), y(values[at]));
    last = time;
  });
  Object.assign(context, { strokeStyle: tone, lineWidth: seconds / step > 400 ? 1 : 1.5, lineJoin: 'round', lineCap: 'round' });
  context.stroke();
}

function drawChart(chart) {
  const context = pen(chart.canvas);
  if (!context) return;
  const { seconds, step } = span();
  chart.lines = lines(chart);
  const shown = chart.lines.flatMap(({ times, values }) => values.filter((value, at) => value !== null && times[at] >= end - seconds));
  const most = shown.reduce((a, b) => Math.max(a, b), 0);
  const top = roundUp(Math.max(most, chart.floor), chart.format);
  const x = (time) => LEFT + (context.width - LEFT - 1) * (1 - (end - time) / seconds);
  const y = (value) => TOP + (context.height - TOP - BOTTOM) * (1 - value / top);
  drawAxes(context, chart, top, x, y);
  for (const line of chart.lines) {
    drawLine(context, line, line.values, x, y);
    if (!line.medians || view() !== 'store') continue;
    context.globalAlpha = 0.4;
    drawLine(context, line, line.medians, x, y);
    context.globalAlpha = 1;
  }
  const latest = chart.lines.filter(({ times }) => times.at(-1) >= end - 2 * step).map(({ values }) => values.at(-1)).filter((value) => typeof value === 'number');
  chart.figure.textContent = latest.length ? chart.format(chart.total(latest)) : '–';
  chart.canvas.setAttribute('aria-label', `${chart.title}: ${count(shown.length)} points, at most ${chart.format(most)}`);
}

export const drawCurves = soon(() => {
  const { source, step } = span();
  const clocks = [...source.answers.values()].map((answer) => answer.now_s);
  end = Math.floor((clocks.length ? max(clocks) : (known.cluster?.now_ms ?? Date.now()) / 1000) / step) * step;
  document.querySelector(`[name=span][value="${spanName()}"]`).checked = true;
  const colours = storeColours(stores());
  fill(byId('curve-legend'), ...shownStores().map(({ id }) => swatch(colours.get(id), storeLink(id))));
  CHARTS.forEach(drawChart);
  byId('no-curves').textContent = source.lacking('curves');
  byId('charts').ariaBusy = source.isBusy || stores().length === 0;
});

// All charts mark the time, and the chart under the pointer tells its values.
function point(chart, time) {
  const { seconds, step } = span();
  cursor = time === null ? null : Math.min(end, Math.max(end - seconds, Math.round(time / step) * step));
  byId('charts').classList.toggle('pointed', cursor !== null);
  byId('readout').hidden = cursor === null;
  if (cursor === null) return;
  const share = 1 - (end - cursor) / seconds;
  byId('charts').style.setProperty('--cursor', `calc(${LEFT}px + (100% - ${LEFT + 1}px) * ${share})`);
  const told = (chart.lines || []).map(({ name, tone, times, values, medians }) => {
    const at = times.indexOf(cursor);
    if (typeof values[at] !== 'number') return swatch(tone, `${name}: –`);
    return swatch(tone, `${name}: ${chart.format(values[at])}${medians ? `, median ${chart.format(medians[at])}` : ''}`);
  });
  byId('readout').replaceChildren(make('li', { className: 'scale' }, moment(cursor * 1000)), ...told);
  chart.canvas.after(byId('readout'));
}

function drawEvents() {
  const events = shownStores().flatMap(({ id }) => (EVENTS.answers.get(id)?.events || []).map((event) => ({ ...event, id })));
  events.reverse().sort((a, b) => b.at_ms - a.at_ms);
  const tones = { error: 'bad', warning: 'warn' };
  const item = (event) => make('li', {}, make('time', {}, moment(event.at_ms)),
    make('span', {}, dot(tones[event.level] || ''), sentence(event.text)), make('small', {}, storeLink(event.id, `on store ${event.id}`)));
  fill(byId('event-rows'), ...events.slice(0, byId('all-events').checked ? Infinity : EVENTS_SHOWN).map(item));
  byId('all-events').parentElement.hidden = events.length <= EVENTS_SHOWN;
  fill(byId('no-events'), small(EVENTS.lacking('events')));
}

export function refreshHistory() {
  if (!['overview', 'store'].includes(view())) return;
  span().source.ask(drawCurves);
  EVENTS.ask(drawEvents);
  drawCurves();
  drawEvents();
}

for (const chart of CHARTS) {
  chart.figure = make('b', {});
  chart.canvas = make('canvas', { tabIndex: 0, role: 'img' });
  const caption = make('figcaption', {}, chart.title, chart.figure);
  byId('charts').append(make('figure', {}, caption, make('div', { className: 'plot' }, chart.canvas)));
  const follow = (event) => point(chart, end - span().seconds * (1 - (event.offsetX - LEFT) / (chart.canvas.clientWidth - LEFT)));
  for (const name of ['pointermove', 'pointerdown']) chart.canvas.addEventListener(name, follow);
  for (const name of ['pointerleave', 'blur']) chart.canvas.addEventListener(name, () => point(chart, null));
  chart.canvas.addEventListener('keydown', (event) => {
    if (!ARROWS[event.key]?.[0]) return;
    event.preventDefault();
    point(chart, (cursor ?? end) + ARROWS[event.key][0] * span().step * (event.shiftKey ? 10 : 1));
  });
}
byId('all-events').addEventListener('change', drawEvents);
byId('span').addEventListener('change', (event) => {
  const changed = place();
  changed.set('span', event.target.value);
  location.replace(`#${changed}`);
});
