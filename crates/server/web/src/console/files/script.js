// Asks the cluster every few seconds while somebody looks, and has the view of the address drawn.
import { get, known, place, view } from './cluster.js';
import { drawCurves, refreshHistory } from './curves.js';
import { clearDetails, refreshDetails } from './details.js';
import { address, byId, soon } from './elements.js';
import { drawGrid } from './grid.js';
import { drawHeat } from './heat.js';
import { drawOverview, tellHealth } from './overview.js';
import { span } from './text.js';

const PAUSE_MS = 5000;
// The heat map and the list of all regions cost more, and are asked for less often.
const MAPS_EVERY_MS = 20000;

let [heardAt, mapsAt, shownTitle] = [null, -Infinity, null];

// An older version lacks some pages.
const ifServed = (path) => get(path).catch((error) => (error.status === 404 ? null : Promise.reject(error)));

async function ask() {
  const troubles = () => JSON.stringify(known.health?.regions);
  const before = troubles();
  known.health = await ifServed('cluster/health');
  if (known.health?.has_placement_driver === false) {
    [known.cluster, known.regions, mapsAt] = [null, null, -Infinity];
    return;
  }
  // The squares of the regions must agree with the counts.
  const wantsMaps = performance.now() - mapsAt >= MAPS_EVERY_MS || troubles() !== before;
  const [cluster, regions] = await Promise.all([ifServed(`page/cluster${wantsMaps ? '?heat' : ''}`), wantsMaps && ifServed('page/regions')]);
  if (!cluster) throw new Error('the placement driver runs on a node of an older version, without this page');
  known.cluster = cluster;
  if (!wantsMaps) return;
  [known.heat, known.regions, mapsAt] = [cluster.heat, regions, performance.now()];
  drawMaps();
}

const drawMaps = soon(() => {
  drawHeat();
  drawGrid();
});

// A part of the page names its views in `data-in`, and in `data-needs` what must be known.
function arrange() {
  for (const part of document.querySelectorAll('[data-in]')) {
    part.hidden = !part.dataset.in.split(' ').includes(view()) || known[part.dataset.needs] === null;
  }
  byId('keyspace').hidden = known.cluster?.api_version !== 'V2';
}

async function refresh() {
  if (!document.hidden) {
    try {
      await ask();
      heardAt = performance.now();
      byId('trouble').hidden = true;
      draw();
    } catch (error) {
      byId('trouble').textContent = `The cluster does not answer, and is asked again: ${error.message}`;
      byId('trouble').hidden = false;
      tellHealth('bad', 'No answer');
    }
    tellAge();
  }
  setTimeout(refresh, PAUSE_MS);
}

function draw() {
  arrange();
  drawOverview();
  refreshHistory();
  refreshDetails();
}

function navigate() {
  const title = view() === 'overview' ? '' : `${{ store: 'Store', region: 'Region', key: 'Key' }[view()]} ${place().get(view())}`;
  if (title !== shownTitle) {
    byId('title').textContent = shownTitle = title;
    document.title = title ? `${title} · Pontoon` : 'Pontoon';
    byId('title').ariaBusy = true;
    byId('notes').replaceChildren();
    clearDetails();
    window.scrollTo(0, 0);
  }
  for (const link of document.querySelectorAll('.home')) link.href = address({});
  draw();
  drawMaps();
}

function tellAge() {
  if (heardAt === null) return;
  const seconds = Math.floor((performance.now() - heardAt) / 1000);
  byId('age').textContent = seconds < 10 ? 'Live' : `As of ${span(seconds)} ago`;
}

function redraw() {
  drawMaps();
  drawCurves();
}

byId('find').addEventListener('submit', (event) => {
  event.preventDefault();
  const keyspace = byId('keyspace').value;
  location.hash = address({ key: byId('key').value, ...(keyspace && { keyspace }) });
});
window.addEventListener('hashchange', navigate);
window.addEventListener('resize', redraw);
matchMedia('(prefers-color-scheme: dark)').addEventListener('change', redraw);
setInterval(tellAge, 1000);
navigate();
refresh();
