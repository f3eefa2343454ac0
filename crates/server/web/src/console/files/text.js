// Numbers and times as people read them.

export const count = (number) => Math.round(number).toLocaleString('en');

export function short(number) {
  if (number < 10000) return count(number);
  const unit = number < 1e6 ? ['k', 1e3] : number < 1e9 ? ['M', 1e6] : ['G', 1e9];
  return (number / unit[1]).toPrecision(3).replace(/\.?0+$/, (zeros) => (zeros.startsWith('.') ? '' : zeros)) + unit[0];
}

export function bytes(number) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let unit = 0;
  for (; number >= 1000 && unit < units.length - 1; unit++) number /= 1024;
  return `${unit === 0 || number >= 100 ? Math.round(number) : number.toFixed(1)} ${units[unit]}`;
}

export function span(seconds) {
  const [m, h, d] = [60, 3600, 86400];
  if (seconds < 2 * m) return `${Math.round(seconds)} s`;
  if (seconds < 2 * h) return `${Math.round(seconds / m)} min`;
  if (seconds < 2 * d) return `${Math.round(seconds / h)} h`;
  return `${Math.round(seconds / d)} days`;
}

export function millis(ms) {
  if (ms < 10) return `${Number(ms.toPrecision(2))} ms`;
  return ms < 1000 ? `${count(ms)} ms` : `${(ms / 1000).toFixed(1)} s`;
}

export const clock = (ms, options) => new Date(ms).toLocaleTimeString([], { hour: '2-digit', minute: '2-digit', hourCycle: 'h23', ...options });
export const plural = (number, one, many) => `${count(number)} ${number === 1 ? one : many}`;
export const rate = (number) => `${number > 0 && number < 10 ? Number(number.toPrecision(2)) : short(number)}/s`;
export const percent = (share) => `${Number((100 * share).toPrecision(share < 1 ? 2 : 3))} %`;
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1);

// With the date, unless that is today's.
export function moment(ms) {
  const isToday = new Date(ms).toDateString() === new Date().toDateString();
  const day = isToday ? '' : `${new Date(ms).toLocaleDateString([], { month: 'short', day: 'numeric' })} `;
  return day + clock(ms, { second: '2-digit' });
}
