// One store, one region, or the place of one key. Each of them works without a placement driver, as far as the nodes know.
import { absence, get, known, place, regionId, regionName, stores, view } from './cluster.js';
import { address, bar, byId, dot, facts, fill, fillTable, make, regionLink, small, storeLink } from './elements.js';
import { grouped, hex, keyText, rangeText } from './keys.js';
import { typedKey } from './readable.js';
import { bytes, count, sentence } from './text.js';

// The first byte of keys in API V2.
const MODES = { raw: 0x72, transactional: 0x78 };

const failure = (error) => ({ failure: error.message, status: error.status });
const reasons = (why) => (why.failure ? [] : [why.summary, ...why.reasons]).map(sentence);
const ofStore = (id, path) => (absence({ id }) ? Promise.resolve({ failure: absence({ id }) }) : get(`${path}?store=${id}`).catch(failure));
const ofDriver = (path) => (known.cluster ? get(`pd/api/${path}`).catch(failure) : Promise.resolve({ failure: 'there is no placement driver' }));

// Each of the following asks, and returns the function that draws the answers, which returns the notes below the title.

async function askStore(name) {
  const id = Number(name);
  if (!stores().some((store) => store.id === id)) return () => ['The cluster has no such store.'];
  const [memory, why] = await Promise.all([ofStore(id, 'debug/memory'), ofDriver(`v1/store/${id}/why`)]);
  return () => {
    if (memory.failure) return why.failure ? [sentence(memory.failure)] : reasons(why);
    byId('memory').hidden = false;
    const limit = memory.limit_bytes ? `, of a limit of ${bytes(memory.limit_bytes)}` : '';
    byId('memory-sum').textContent = `${bytes(memory.resident_bytes)} in use${limit}${memory.refuses_calls ? ': calls are refused' : ''}.`;
    fillTable('owner-rows', memory.owners.sort((a, b) => b.bytes - a.bytes).map((owner) => [
      make('b', {}, sentence(owner.name.replace('_', ' '))), bytes(owner.bytes), bar([['fill', owner.bytes / memory.resident_bytes]], ''), small(owner.about),
    ]));
    for (const format of ['svg', 'pprof']) byId(`profile-${format}`).href = `debug/pprof/profile?seconds=10&format=${format}&store=${id}`;
    return reasons(why);
  };
}

function replicaRow(peer, replica) {
  const store = make('b', {}, storeLink(peer.store_id, `Store ${peer.store_id}`));
  if (replica.failure) return [store, [make('span', {}, dot('bad'), replica.status === 404 ? 'No replica' : 'No answer'), small(replica.failure)], ...Array(6).fill('–')];
  const role = replica.leader?.id === replica.peer.id ? 'Leader' : replica.peer.role;
  const state = make('span', {}, dot(replica.activity === 'Serving' && replica.leader ? 'good' : 'warn'), replica.activity);
  const note = replica.leader ? replica.quiet && 'asleep' : 'knows no leader';
  return [store, [state, note ? small(note) : null], role, ...[replica.term, replica.last, replica.committed, replica.applied].map(count), bytes(replica.log_bytes)];
}

async function askRegion(name) {
  const id = regionId(name);
  const [told, why] = await Promise.all([ofDriver(`v1/region/id/${id}`), ofDriver(`v1/region/id/${id}/why`)]);
  if ([400, 404].includes(told.status)) return () => ['The cluster has no such region. It may have been merged into a neighbour.'];
  const asked = told.peers?.map((peer) => peer.store_id) || stores().map((store) => store.id);
  const replicas = new Map(await Promise.all(asked.map(async (store) => [store, await ofStore(store, `region/${id}`)])));
  const region = told.failure ? [...replicas.values()].find((replica) => !replica.failure) : told;
  if (!region) return () => [`No store that answers has a replica, and ${told.failure}.`];
  return () => {
    byId('replicas').hidden = false;
    const border = (key, none) => (key ? [keyText(key), small(key)] : [none]);
    const borders = [['From', ...border(region.start_key, 'the first key')], ['Up to', ...border(region.end_key, 'the last key')]];
    facts('region-facts', [
      ...(name === 'system' ? [['Holds', 'the placement driver and the keys of etcd']] : borders),
      ['Size', region.approximate_size ? `about ${bytes(region.approximate_size * 2 ** 20)}` : '–', small(region.approximate_keys ? `${count(region.approximate_keys)} keys` : '')],
      ['Epoch', `range ${region.epoch.version}, members ${region.epoch.conf_ver}`],
    ]);
    fillTable('replica-rows', region.peers.map((peer) => replicaRow(peer, replicas.get(peer.store_id) || { failure: 'its address is not known' })));
    return reasons(why);
  };
}

// Hex digits sort as their bytes do.
async function holder(key) {
  const holds = (region) => regionName(region.id) !== 'system' && region.start_key <= key && (!region.end_key || key < region.end_key);
  if (known.cluster) return ofDriver(`v1/region/key/${key}?format=hex`);
  return known.health?.replicas?.find(holds) || { failure: 'there is no placement driver, and this node has no replica with the key' };
}

// A client of transactions encodes its keys, and in API V2 each client puts its mode and keyspace in front.
async function askKey(text) {
  const key = typedKey(text);
  const isV2 = (known.cluster || await get('status').catch(failure)).api_version === 'V2';
  const name = place().get('keyspace');
  const keyspace = isV2 && name ? await ofDriver(`v2/keyspaces/${encodeURIComponent(name)}`) : { id: 0 };
  if (keyspace.failure) return () => [`No keyspace ${name}: ${keyspace.failure}`];
  const stored = (mode) => {
    if (isV2) return grouped([MODES[mode], ...[16, 8, 0].map((bits) => (keyspace.id >> bits) & 255), ...key]);
    return mode === 'raw' ? key : grouped(key);
  };
  const found = await Promise.all(Object.keys(MODES).map(async (mode) => [mode, await holder(hex(stored(mode)))]));
  return () => {
    byId('holders').hidden = false;
    byId('browse').href = `keys#${new URLSearchParams({ prefix: text, key: text, ...(name && { keyspace: name }) })}`;
    fillTable('holder-rows', found.map(([mode, region]) => [`a ${mode} key`, ...(region.failure ? ['–', region.failure, '–', '–'] : [
      make('b', {}, regionLink(region.id)),
      rangeText(region.start_key, region.end_key),
      region.leader ? storeLink(region.leader.store_id) : 'nobody',
      region.peers.map((peer) => peer.store_id).join(', '),
    ])]));
    if (!/^\d+$/.test(text)) return [];
    const isStore = stores().some((store) => store.id === Number(text));
    if (!isStore && !known.regions?.some(([id]) => id === Number(text))) return [];
    const kind = isStore ? 'store' : 'region';
    return [make('span', {}, 'There is also ', make('a', { href: address({ [kind]: text }) }, `${kind} ${text}`), '.')];
  };
}

export function clearDetails() {
  for (const id of ['memory', 'replicas', 'holders']) byId(id).hidden = true;
}

export async function refreshDetails() {
  const [shown, hash] = [view(), location.hash];
  if (shown === 'overview' || !(known.cluster || known.health)) return;
  const draw = await { store: askStore, region: askRegion, key: askKey }[shown](place().get(shown));
  if (hash !== location.hash) return;
  clearDetails();
  fill(byId('notes'), ...draw().map((note) => make('li', {}, note)));
  byId('title').ariaBusy = false;
}
