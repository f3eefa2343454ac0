// What the page knows of the cluster, and how it asks. Every request goes to the node that served the page.

const ANSWER_MS = 15000;

// `cluster` and `regions` are null while no placement driver answers; `health` is null where that runs an older version.
export const known = { health: null, cluster: null, regions: null, heat: null };

// What the address shows, such as `#store=4&span=day`.
export const place = () => new URLSearchParams(location.hash.slice(1));
export const view = () => ['store', 'region', 'key'].find((name) => place().has(name)) || 'overview';
export const shownStore = () => (view() === 'store' ? Number(place().get('store')) : null);

// The id of the system region is too large for a number of JavaScript.
export const regionName = (id) => (id > Number.MAX_SAFE_INTEGER ? 'system' : String(id));
export const regionId = (name) => (name === 'system' ? '18446744073709551615' : encodeURIComponent(name));

export async function get(path) {
  const answer = await fetch(path, { signal: AbortSignal.timeout(ANSWER_MS) });
  if (answer.ok) return answer.json();
  const why = await answer.json().catch(() => null);
  throw Object.assign(new Error(typeof why === 'string' ? why : answer.statusText), { status: answer.status });
}

export const stores = () => known.cluster?.stores || known.health?.stores || [];
export const shownStores = () => stores().filter((store) => view() !== 'store' || store.id === shownStore());

// Why the store is missing. A probe knows of a dead store sooner than the heartbeats.
export const absence = (store) => known.health?.stores.find((probed) => probed.id === store.id)?.missing;
export const isWell = () => !known.health || known.health.status === 'healthy';

// A page of which each store has its own. The last answer of a store stays when the store dies.
export class OfStores {
  answers = new Map();
  #askedAt = new Map();
  #waiting = new Set();

  constructor(path, everyMs) {
    Object.assign(this, { path, everyMs });
  }

  get isBusy() {
    return this.#waiting.size > 0;
  }

  // Asks the shown stores whose answers are old. A slow store holds up no other.
  ask(then) {
    const isDue = ({ id }) => !this.#waiting.has(id) && performance.now() - (this.#askedAt.get(id) ?? -Infinity) >= this.everyMs;
    for (const { id } of shownStores().filter((store) => !absence(store) && isDue(store))) {
      this.#waiting.add(id);
      this.#askedAt.set(id, performance.now());
      get(`${this.path}store=${id}`)
        .then((answer) => this.answers.set(id, answer), () => this.#askedAt.delete(id))
        .finally(() => {
          this.#waiting.delete(id);
          then();
        });
    }
  }

  // The shown stores that have never answered, as a sentence.
  lacking(what) {
    const ids = shownStores().map((store) => store.id).filter((id) => !this.answers.has(id) && !this.#waiting.has(id));
    if (ids.length === 0) return '';
    return `No ${what} of ${ids.length === 1 ? 'store' : 'stores'} ${ids.join(', ')}: each node keeps its own, and shows them when it answers.`;
  }
}
