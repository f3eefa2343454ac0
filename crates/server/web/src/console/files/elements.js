// Builds elements. Text enters the page only through `make`, as text nodes, whatever a key or a label holds.
import { place, regionName } from './cluster.js';
import { unhex } from './keys.js';

export const byId = (id) => document.getElementById(id);

export function make(name, properties, ...children) {
  const element = Object.assign(document.createElement(name), properties);
  element.append(...children.filter((child) => child !== null));
  return element;
}

export const small = (text) => make('small', {}, text);

export function fillTable(id, rows) {
  const body = byId(id);
  const names = Array.from(body.parentElement.tHead.rows[0].cells, (cell) => cell.textContent);
  const numeric = Array.from(body.parentElement.tHead.rows[0].cells, (cell) => cell.classList.contains('n'));
  body.parentElement.hidden = rows.length === 0;
  fill(body, ...rows.map((cells) => make('tr', {}, ...cells.map((children, at) => {
    const cell = make('td', { className: numeric[at] ? 'n' : '' }, ...[children].flat());
    cell.dataset.name = names[at];
    return cell;
  }))));
}

export function bar(parts, title) {
  const pieces = parts.filter(([, share]) => share > 0).map(([name, share]) => {
    const piece = make('i', { className: name });
    piece.style.width = `${Math.min(100, 100 * share)}%`;
    return piece;
  });
  return make('div', { className: 'bar', title }, ...pieces);
}

// Replaces the children unless they are the same, so that a refresh spares the focus and the selection.
export function fill(parent, ...children) {
  const old = Array.from(parent.childNodes);
  const fresh = Array.from(make('div', {}, ...children).childNodes);
  if (old.length === fresh.length && old.every((child, at) => child.isEqualNode(fresh[at]))) return;
  const focused = parent.contains(document.activeElement) && document.activeElement.href;
  parent.replaceChildren(...fresh);
  if (focused) Array.from(parent.querySelectorAll('a')).find((link) => link.href === focused)?.focus({ preventScroll: true });
}

// The address of a view. The span of the curves stays.
export function address(fields) {
  const span = place().get('span');
  return `#${new URLSearchParams({ ...fields, ...(span && { span }) })}`;
}

export const storeLink = (id, text = `store ${id}`) => make('a', { href: address({ store: id }) }, text);
export const regionLink = (id, text = regionName(id)) => make('a', { href: address({ region: regionName(id) }) }, text);
export const dot = (tone) => make('span', { className: `dot ${tone}` });

export function facts(id, pairs) {
  fill(byId(id), ...pairs.map(([name, ...value]) => make('div', {}, make('dt', {}, name), make('dd', {}, ...value))));
}

export const colour = (name) => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();

// The colours of stores repeat after eight.
export function storeColours(stores) {
  const colours = colour('stores').split(/\s+/);
  return new Map(stores.map((store, at) => [store.id, colours[at % colours.length]]));
}

export function swatch(tone, ...children) {
  const item = make('li', {}, ...children);
  item.style.setProperty('--tone', tone);
  return item;
}

// 64 steps from idle to busiest.
export function ramp() {
  const rgb = colour('heat').split(/\s+/).map((stop) => Array.from(unhex(stop.slice(1))));
  return Array.from({ length: 64 }, (_, at) => {
    const along = (at / 63) * (rgb.length - 1);
    const from = Math.min(Math.floor(along), rgb.length - 2);
    const mixed = rgb[from].map((value, channel) => Math.round(value + (rgb[from + 1][channel] - value) * (along - from)));
    return `rgb(${mixed.join(' ')})`;
  });
}

// A logarithmic scale over the values above zero. It spans a factor of ten at least, so that noise does not look like heat.
export function heatScale(values) {
  const most = values.reduce((a, b) => Math.max(a, b), 0);
  const least = Math.max(most / 1e4, values.reduce((a, b) => (b > 0 ? Math.min(a, b) : a), most / 10));
  const colours = ramp();
  const share = (value) => Math.max(0, Math.log(value / least) / Math.log(most / least));
  return { least, most, colours, of: (value) => colours[value > 0 ? 8 + Math.floor(55 * share(value)) : 0] };
}

export function scaleLegend({ least, most, colours }, format) {
  if (!most) return [];
  const strip = make('i', { className: 'ramp' });
  strip.style.background = `linear-gradient(to right, ${colours.slice(8).join(', ')})`;
  return [make('li', { className: 'scale' }, format(least), strip, format(most))];
}

// Clears a canvas for drawing in the page's pixels. Null if the canvas is not shown.
export function pen(canvas) {
  const [width, height, scale] = [canvas.clientWidth, canvas.clientHeight, window.devicePixelRatio || 1];
  if (!width || !height) return null;
  Object.assign(canvas, { width: Math.round(width * scale), height: Math.round(height * scale) });
  const context = canvas.getContext('2d');
  context.scale(scale, scale);
  return Object.assign(context, { width, height, pixel: (length) => Math.round(length * scale) / scale });
}

export const ARROWS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };
export const inside = (at, size) => Math.min(size - 1, Math.max(0, Math.floor(at)));

// Runs `draw` once in the next frame, however often it is asked for.
export function soon(draw) {
  let isAsked = false;
  return () => {
    if (isAsked) return;
    isAsked = true;
    requestAnimationFrame(() => {
      isAsked = false;
      draw();
    });
  };
}
