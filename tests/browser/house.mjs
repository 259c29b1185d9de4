// Scenes with many sensors on one machine. Each needs `{ alone: true }`, and returns its gateway.
import { eventually } from './fleet.mjs';
import { post } from './network.mjs';

const MINUTE = 60_000, HOUR = 60 * MINUTE, DAY = 24 * HOUR;

// Stores rows of a time in milliseconds, the values of `tags`, and the values of the fields.
// `units` has a key for each field.
async function store(gateway, stream, tags, units, rows) {
  for (let first = 0; first < rows.length; first += 1000) {
    const answer = await post(gateway.port, '/v1/readings', {
      stream, tags, columns: ['time', ...tags, ...Object.keys(units)], precision: 'ms',
      units: Object.fromEntries(Object.entries(units).filter(([, unit]) => unit)),
      rows: rows.slice(first, first + 1000),
    });
    if (!answer.stored) throw new Error(JSON.stringify(answer));
  }
}

// These curves depend on the age of a reading in hours, so the time of day does not change them.
export const daily = (age, peak = 2) => Math.cos((age - peak) * Math.PI / 12);
export const wander = (age, seed) => Math.sin(age * 0.9 + seed * 2) * 0.5 +
  Math.sin(age * 2.3 + seed * 5) * 0.3 + Math.sin(age * 5.1 + seed) * 0.15;
export const bump = (age, at, width) => Math.exp(-(((age % 24 - at) / width) ** 2));
export const round = (value, digits = 1) => +value.toFixed(digits);

// A home with three days of readings, one every ten minutes:
//
//   climate   room; temperature, humidity, battery. The Shed has been silent for five hours.
//   air       room; co2
//   door      room, name; state, which is "open" or "closed"
//   freezer   room; temperature. It has one spike of 85 °C, at `gateway.spike` (milliseconds).
//   plug      room, name; power
//   meter     no tags; power, and the counter energy
//   water     no tags; the counter volume
export async function house(fleet) {
  const gateway = await fleet.gateway({ name: 'home' });
  const end = Date.now(), ages = Array.from({ length: 433 }, (_, n) => (432 - n) / 6);
  const time = (age) => Math.round(end - age * HOUR);
  const rows = (values, until = 0) =>
    ages.filter((age) => age >= until).map((age) => [time(age), ...values(age)]);

  const rooms = [['Living room', 21.4, 1.1, 46, 87], ['Kitchen', 21.9, 1.3, 51, 92],
    ['Bedroom', 18.6, 0.8, 54, 74], ['Bathroom', 22.3, 0.6, 61, 66], ['Office', 20.8, 1.5, 43, 95],
    ['Garden', 9.5, 4.5, 72, 58], ['Shed', 11.2, 3, 68, 4]];
  await store(gateway, 'climate', ['room'], { temperature: 'Cel', humidity: '%RH', battery: '%' },
    rooms.flatMap(([room, mean, swing, humidity, battery], n) => rows((age) => [room,
      round(mean + swing * daily(age, 1 + n * 1.7) + 0.3 * wander(age, n), 2),
      Math.round(humidity - 2 * swing * daily(age) + 2 * wander(age, n + 9)),
      battery + Math.floor(age / 30)], room === 'Shed' ? 5 : 0)));
  await store(gateway, 'air', ['room'], { co2: 'ppm' }, [['Bedroom', 13], ['Office', 4]].flatMap(
    ([room, at]) => rows((age) =>
      [room, Math.round(520 + 640 * bump(age, at, 3.5) + 40 * wander(age, at))])));
  await store(gateway, 'door', ['room', 'name'], { state: '' },
    [48, 24, 0].flatMap((day) => [22.5, 21, 10.2, 9.5, 6, 2.4, 0.8].flatMap((age) => [
      [time(day + age), 'Living room', 'Terrace door', 'open'],
      [time(day + age - 0.1), 'Living room', 'Terrace door', 'closed']])));
  gateway.spike = time(3);
  await store(gateway, 'freezer', ['room'], { temperature: 'Cel' }, rows((age) =>
    ['Kitchen', age === 3 ? 85 : round(-19.5 + 1.6 * (age * 0.5 % 1) + 0.2 * wander(age, 3))]));
  await store(gateway, 'plug', ['room', 'name'], { power: 'W' }, rows((age) =>
    ['Kitchen', 'Dishwasher', round(0.8 + 1850 * bump(age, 18, 0.5) + 1700 * bump(age, 7, 0.5))]));

  let energy = 8412, volume = 318;
  await store(gateway, 'meter', [], { power: 'W', energy: 'kWh' }, rows((age) => {
    const power = 260 + 90 * wander(age, 7) + 1900 * bump(age, 21, 0.8) + 1100 * bump(age, 9, 0.6) +
      700 * bump(age, 4, 1.5);
    energy += power / 6000;
    return [Math.round(power), round(energy, 2)];
  }));
  await store(gateway, 'water', [], { volume: 'm3' }, rows((age) => {
    volume += 0.001 + 0.016 * bump(age, 9.5, 0.9) + 0.009 * bump(age, 20, 1.6) +
      0.006 * bump(age, 3, 1);
    return [round(volume, 3)];
  }));
  // The Shed's battery gets a default rule. The scenes have rules of their own.
  await eventually(() => gateway.dunlin('rule', 'list').includes('low-battery-climate'));
  gateway.dunlin('rule', 'remove', 'low-battery-climate');
  return gateway;
}

// An office block whose sensors have reported every two hours for a day. The stream `climate` has
// the tags `floor` and `sensor`, and 50 sensors on each floor. The sensors `s-7`, `s-507` and so on
// have been silent for twelve hours.
export async function sensors(fleet, amount = 1000) {
  const gateway = await fleet.gateway({ name: 'office' });
  const end = Date.now(), rows = [];
  for (let age = DAY / HOUR; age >= 0; age -= 2) {
    for (let n = 0; n < amount; n++) {
      if (n % 500 === 7 && age < 12) continue;
      rows.push([end - age * HOUR, String(Math.floor(n / 50) + 1), `s-${n}`,
        round(21 + daily(age, n % 7) + wander(age, n)), Math.round(48 + 6 * wander(age, n + 1))]);
    }
  }
  await store(gateway, 'climate', ['floor', 'sensor'],
    { temperature: 'Cel', humidity: '%RH' }, rows);
  return gateway;
}
