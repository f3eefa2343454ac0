// The heat map: traffic by key and minute.
import { known } from './cluster.js';
import { ARROWS, byId, colour, fill, heatScale, inside, make, pen, scaleLegend } from './elements.js';
import { cut, keyText, rangeText } from './keys.js';
import { bytes, clock, rate, short } from './text.js';

const MEASURES = ['keys read', 'keys written', 'bytes read', 'bytes written'];

// The least distance between two labels of keys, in pixels.
const LABEL_GAP = 26;

let cursor = null;

const measured = () => Number(document.querySelector('[name=measure]:checked').value);
const amount = (value) => (measured() < 2 ? `${value < 10 ? Number(value.toPrecision(2)) : short(value)} ${MEASURES[measured()]}` : `${bytes(value)} ${MEASURES[measured()].slice(6)}`);
const bandCount = () => Math.max(known.heat.borders.length, 1);

// The rounds as columns: those without traffic are not told.
function columns() {
  const { heat } = known;
  const step = heat.round_s * 1000;
  const age = (round) => Math.round((heat.latest_ms - round.began_ms) / step);
  const size = Math.min(60, Math.max(15, ...heat.rounds.map((round) => age(round) + 1)));
  const list = Array.from({ length: size }, (_, at) => ({ began_ms: heat.latest_ms - (size - 1 - at) * step, rates: [] }));
  for (const round of heat.rounds) {
    const column = list[size - 1 - age(round)];
    if (column) column.rates = round.bands.map((band) => band[measured()] / heat.round_s);
  }
  return list;
}

// Each label stands below the line at which its key begins.
function drawLabels(height) {
  const every = Math.ceil((LABEL_GAP * bandCount()) / height);
  const labels = known.heat.borders.flatMap((border, band) => {
    if (band % every || (band && (bandCount() - band) * height < (LABEL_GAP / 2) * bandCount())) return [];
    const text = border ? keyText(border) : 'first key';
    const label = make('span', { title: text }, make('bdi', {}, cut(text)));
    label.style.top = `${(100 * band) / bandCount()}%`;
    return [label];
  });
  fill(byId('key-labels'), ...labels);
}

export function drawHeat() {
  const { heat } = known;
  if (!heat) return;
  byId('no-heat').hidden = heat.rounds.length > 0;
  byId('map').hidden = byId('measure').hidden = byId('heat-foot').hidden = heat.rounds.length === 0;
  const context = pen(byId('canvas'));
  if (!context) return;
  const rounds = columns();
  const scale = heatScale(rounds.flatMap((round) => round.rates));
  const x = (column) => context.pixel((column * context.width) / rounds.length);
  const y = (band) => context.pixel((band * context.height) / bandCount());
  const box = (column, band) => [x(column), y(band), x(column + 1) - x(column), y(band + 1) - y(band)];
  context.fillStyle = scale.of(0);
  context.fillRect(0, 0, context.width, context.height);
  rounds.forEach((round, column) => round.rates.forEach((value, band) => {
    context.fillStyle = scale.of(value);
    if (value) context.fillRect(...box(column, band));
  }));
  if (cursor) {
    cursor = { x: inside(cursor.x, rounds.length), y: inside(cursor.y, bandCount()) };
    context.strokeStyle = colour('ink');
    context.strokeRect(...box(cursor.x, cursor.y));
  }
  const marks = [0, 0.5, 1].map((share) => rounds[Math.round(share * (rounds.length - 1))].began_ms);
  fill(byId('times'), ...marks.map((ms) => make('span', {}, clock(ms))));
  fill(byId('heat-scale'), ...scaleLegend(scale, measured() < 2 ? rate : (value) => `${bytes(value)}/s`));
  drawLabels(context.height);
  byId('cell').textContent = cursor ? cellText(rounds) : summary(scale.most);
}

const summary = (most) => (most ? `The busiest cell: ${amount(most)} a second. Point at a cell to read it.` : 'Nothing of this kind in the last hour.');

function cellText(rounds) {
  const [round, { borders }] = [rounds[cursor.x], known.heat];
  const range = rangeText(borders[cursor.y], borders[cursor.y + 1] || '');
  const isOpen = cursor.x >= rounds.length - 2 ? ', as far as told' : '';
  return `${clock(round.began_ms)}, ${range}: ${amount(round.rates[cursor.y] || 0)} a second${isOpen}`;
}

function point(at) {
  cursor = at;
  drawHeat();
}

function follow({ offsetX, offsetY, target }) {
  point({ x: (columns().length * offsetX) / target.clientWidth, y: (bandCount() * offsetY) / target.clientHeight });
}

byId('measure').addEventListener('change', drawHeat);
byId('canvas').addEventListener('pointermove', follow);
byId('canvas').addEventListener('pointerdown', follow);
byId('canvas').addEventListener('pointerleave', () => point(null));
byId('canvas').addEventListener('keydown', (event) => {
  if (event.key === 'Escape') point(null);
  if (!ARROWS[event.key]) return;
  event.preventDefault();
  const [[right, down], from] = [ARROWS[event.key], cursor || { x: columns().length - 1, y: 0 }];
  point({ x: from.x + right, y: from.y + down });
});
