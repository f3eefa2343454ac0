// All regions as squares, in the order of their keys.
import { known, regionName, shownStore, stores, view } from './cluster.js';
import { ARROWS, address, byId, colour, fill, heatScale, inside, make, pen, regionLink, scaleLegend, storeColours, swatch } from './elements.js';
import { bytes, count, plural, rate } from './text.js';

// The fields of a row of `page/regions`, and its states.
const [ID, STATE, LEADER, SIZE, KEYS, STORES] = [0, 1, 2, 3, 4, 5];
const STATES = [['well', 'calm'], ['under-replicated', 'warn'], ['unavailable', 'bad']];

// The squares shrink to fit this height, within these sizes.
const HEIGHT = 240;
const [SIDE_MIN, SIDE_MAX] = [3, 22];
const TROUBLED_SHOWN = 12;

let [rows, side, columns, cursor] = [[], SIDE_MAX, 1, null];

// The colour of a row, and the legend.
function colouring() {
  const by = document.querySelector('[name=colouring]:checked').value;
  if (by === 'state') {
    const tones = STATES.map(([, tone]) => colour(tone));
    const told = (name, state) => `${count(rows.filter((row) => row[STATE] === state).length)} ${name}`;
    return [(row) => tones[row[STATE]], STATES.map(([name], state) => swatch(tones[state], told(name, state)))];
  }
  if (by === 'leader') {
    const [colours, none] = [storeColours(stores()), colour('bar')];
    return [(row) => colours.get(row[LEADER]) || none, [...colours].map(([id, tone]) => swatch(tone, `store ${id}`))];
  }
  const [field, format] = by === 'size' ? [SIZE, bytes] : [KEYS, rate];
  const scale = heatScale(rows.map((row) => row[field]));
  return [(row) => scale.of(row[field]), scaleLegend(scale, format)];
}

export function drawGrid() {
  const canvas = byId('grid');
  if (!known.regions || !canvas.clientWidth) return;
  const store = shownStore();
  rows = known.regions.filter((row) => store === null || row[STORES].includes(store));
  side = Math.max(SIDE_MIN, Math.min(SIDE_MAX, Math.floor(Math.sqrt((canvas.clientWidth * HEIGHT) / rows.length))));
  columns = Math.floor(canvas.clientWidth / side);
  canvas.style.height = `${side * Math.max(1, Math.ceil(rows.length / columns))}px`;
  const [context, [tone, legend], gap] = [pen(canvas), colouring(), side > 10 ? 2 : 1];
  rows.forEach((row, at) => {
    context.fillStyle = tone(row);
    context.fillRect((at % columns) * side, Math.floor(at / columns) * side, side - gap, side - gap);
  });
  fill(byId('grid-legend'), ...legend);
  canvas.setAttribute('aria-label', `${plural(rows.length, 'region', 'regions')}; arrow keys read single ones, and Enter opens one`);
  canvas.ariaBusy = false;
  const troubled = rows.filter((row) => row[STATE]).sort((a, b) => b[STATE] - a[STATE]);
  const links = troubled.slice(0, TROUBLED_SHOWN).flatMap((row) => [' ', regionLink(row[ID])]);
  const more = troubled.length > TROUBLED_SHOWN ? ` and ${count(troubled.length - TROUBLED_SHOWN)} more` : null;
  fill(byId('troubled'), troubled.length ? make('span', {}, 'In trouble:', ...links, more) : null);
  point(cursor);
}

function point(at) {
  cursor = rows[at] ? at : null;
  byId('grid-cursor').hidden = cursor === null;
  if (cursor === null) {
    const whose = view() === 'store' ? ' with a replica on this store' : '';
    byId('grid-cell').textContent = `A square for each region${whose}, in the order of the keys, after the system region. Click one to open it.`;
    return;
  }
  const row = rows[at];
  const box = { left: (at % columns) * side - 1, top: Math.floor(at / columns) * side - 1, width: side, height: side };
  for (const [name, pixels] of Object.entries(box)) byId('grid-cursor').style[name] = `${pixels}px`;
  const leader = row[LEADER] ? `led on store ${row[LEADER]}` : 'no leader';
  byId('grid-cell').textContent =
    `Region ${regionName(row[ID])}: ${STATES[row[STATE]][0]}, ${leader}, replicas on ${row[STORES].join(', ')}; ${bytes(row[SIZE])}, keys ${rate(row[KEYS])}`;
}

const under = (event) => Math.floor(event.offsetY / side) * columns + inside(event.offsetX / side, columns);

function open(at) {
  if (rows[at]) location.hash = address({ region: regionName(rows[at][ID]) });
}

byId('colouring').addEventListener('change', drawGrid);
byId('grid').addEventListener('pointermove', (event) => point(under(event)));
byId('grid').addEventListener('pointerleave', () => point(null));
byId('grid').addEventListener('click', (event) => open(under(event)));
byId('grid').addEventListener('keydown', (event) => {
  if (event.key === 'Enter') open(cursor);
  if (!ARROWS[event.key]) return;
  event.preventDefault();
  const [right, down] = ARROWS[event.key];
  point(cursor === null ? 0 : inside(cursor + right + down * columns, rows.length));
});
