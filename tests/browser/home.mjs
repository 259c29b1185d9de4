// The 25 sensors of the home in docs/guides/home.md. Each sends what its real firmware sends.
import fs from 'node:fs';
import { eventually } from './fleet.mjs';
import { bump, daily, round, wander } from './house.mjs';
import { HOST, freePort } from './network.mjs';

const HOUR = 3_600_000;
const climate = (temperature, humidity, battery) =>
  ({ battery, humidity, linkquality: 84, temperature, voltage: 2995 });
const ZIGBEE = {
  Bathroom: climate(22.84, 63, 66), Bedroom: climate(18.61, 54, 74), Kitchen: climate(21.93, 51, 92),
  'Living room': climate(21.4, 46, 87), Nursery: climate(20.22, 49, 100),
  '0x00158d0004a1b2c3': climate(-19.42, 41, 71),
  Office: { co2: 742, humidity: 43, temperature: 21.1 },
  'Front door': { battery: 91, contact: true }, 'Terrace door': { battery: 83, contact: false },
  Hallway: { battery: 78, illuminance: 140, occupancy: false },
  Sink: { battery: 100, water_leak: false }, Stairs: { battery: 96, smoke: false },
  Dishwasher: { energy: 241.27, power: 1840, state: 'ON' },
  Television: { energy: 96.4, power: 74, state: 'ON' },
};
const UNITS = { temperature: '°C', humidity: '%', battery: '%', voltage: 'mV', co2: 'ppm',
  illuminance: 'lx', energy: 'kWh', power: 'W' };
const STATION = 'PASSKEY=0123456789ABCDEF&stationtype=GW2000A_V3.1.0&dateutc=now&tempf=48.6' +
  '&humidity=78&winddir=228&windspeedmph=7.6&yearlyrainin=20.4&soilmoisture1=41&pm25_ch1=7.0';

const shelly = (name, params) => [`${name}/events/rpc`, { method: 'NotifyStatus', params }];
function esphome(name, entity, value, announced) {
  const stat_t = `${name}/sensor/${entity}/state`;
  return [[`homeassistant/sensor/${name}/${entity}/config`, { ...announced, stat_t }], [stat_t, value]];
}
const MESSAGES = [
  ['zigbee2mqtt/bridge/devices', Object.entries(ZIGBEE).map(([friendly_name, values]) => ({
    friendly_name, definition: { exposes: Object.keys(values).map((property) =>
      ({ property, type: UNITS[property] ? 'numeric' : 'binary', unit: UNITS[property] })) } }))],
  ...Object.entries(ZIGBEE).map(([name, values]) => [`zigbee2mqtt/${name}`, values]),
  ['tele/Washer/SENSOR', { ENERGY: { Total: 214.153, Today: 0.5, Power: 3, Voltage: 234 } }],
  shelly('House', { 'em:0': { total_act_power: 2874.3 }, 'emdata:0': { total_act: 8412175 } }),
  shelly('Heat pump', { 'switch:0': { output: true, apower: 612.4, aenergy: { total: 1906532 } } }),
  shelly('Cellar', { 'temperature:0': { tC: 13.1 }, 'humidity:0': { rh: 68 } }),
  ...esphome('Garage', 'temperature', 11.2, { dev_cla: 'temperature', unit_of_meas: '°C' }),
  ...esphome('Boiler', 'temperature', 54.5, { dev_cla: 'temperature', unit_of_meas: '°C' }),
  ...esphome('Workshop', 'co2', 518, { dev_cla: 'carbon_dioxide', unit_of_meas: 'ppm' }),
  ...esphome('Mains', 'water', 318250,
    { name: 'Water', dev_cla: 'water', unit_of_meas: 'L', stat_cla: 'total_increasing' }),
];

// Returns a week of line protocol that leads up to the present value of a field.
function pastOf([stream, tags, field, value, micros]) {
  const { sensor, station } = JSON.parse(tags);
  const series = `${stream},sensor=${sensor.replaceAll(' ', '\\ ')}` +
    (station ? `,station=${station}` : '');
  const seed = [...sensor].reduce((sum, letter) => sum + letter.charCodeAt(0), 0) % 19;
  const swing = (age) => daily(age, seed) + (0.2 + seed % 4 / 4) * wander(age, seed);
  const load = (age) => (['House', 'Heat pump'].includes(sensor) ? 0.25 + 0.1 * wander(age, seed) : 0.002) +
    bump(age, 2 + seed / 4, 0.7) + 0.7 * bump(age, 11 + seed / 2, 1);
  const watts = { House: 2600, Television: 110, 'Heat pump': 900 }[sensor] ?? 1200;
  let total = value;
  const used = (rate) => (age, hours) => round(total -= rate * hours * load(age) * (1 + 0.3 * Math.sin(age / 13)), 3);
  const state = (age) => Boolean(value) !== wander(3 * age, seed) > 0.72;
  const curve = {
    power: (age) => Math.round(watts * load(age) + value * Math.exp(-(age ** 2))),
    energy: used(watts / 1000), water_l: used(70), contact: state, occupancy: state,
    water_leak: () => false, smoke: () => false,
    ...Object.fromEntries(Object.entries({ temperature: 1.1, co2: 45, pm25: 2, soil_moisture: 2 })
      .map(([name, size]) => [name, (age) => round(value + size * (swing(age) - swing(0)), 2)])),
  }[field.toLowerCase()];
  const lines = [];
  for (let age = 1 / 3; curve && age < (field === 'energy' ? 8 * 24 : 25); age += 1 / 3) {
    lines.unshift(`${series} ${field}=${curve(age, 1 / 3)} ` +
      Math.round(micros / 1000 - age * HOUR));
  }
  return lines;
}

// Starts a broker, and a gateway with the guide's configuration. Needs `{ alone: true }`.
export async function startHome(fleet) {
  const [broker, station, https] = [await freePort(), await freePort(), await freePort()];
  fleet.launch('broker', 'mosquitto', ['-v', '-p', `${broker}`]);
  await eventually(() => fleet.read('broker.log').includes(' running'));
  const guide = fs.readFileSync('../../docs/guides/home.md', 'utf8');
  const [[, start], [, inputs]] = guide.matchAll(/```toml\n(.*?)```/gs);
  const toml = (start + inputs).replaceAll(':1883', `:${broker}`)
    .replace('0.0.0.0:8088', `${HOST}:${station}`).replace('0.0.0.0:7443', `${HOST}:${https}`);
  if (toml.includes('"/var/lib/')) throw new Error('the guide names another folder of the system');
  const home = await fleet.gateway({ name: 'home', locked: true,
    toml: `${toml}\n[[track]]\nname = "samples"\nflush_interval = "100ms"` });
  const publish = (topic, payload) =>
    fleet.run('mosquitto_pub', '-p', `${broker}`, '-t', topic, '-m', JSON.stringify(payload));
  return Object.assign(home, {
    publish,
    link: `https://${HOST}:${https}/${new URL(home.dunlin('console')).hash}`,
    async hearSensors() {
      await eventually(() => ['zigbee2mqtt/#', 'tele/', 'events/rpc', 'sensor/+/state', '/config']
        .every((topic) => fleet.read('broker.log').includes(topic)));
      for (const message of MESSAGES) publish(...message);
      await fetch(`http://${HOST}:${station}/data/report/`,
        { method: 'POST', body: new URLSearchParams(STATION) });
    },
    // Stands in for the week that the user would wait for full charts.
    importPast() {
      const { rows } = JSON.parse(fleet.run('curl', '-s', '--unix-socket', 'home/dunlin.sock',
        'http://localhost/v1/sql', '-d', JSON.stringify(
          { sql: "SELECT stream, tags, field, value, time FROM latest('*')" })));
      fs.writeFileSync(`${fleet.folder}/past.lp`, `${rows.flatMap(pastOf).join('\n')}\n`);
      home.dunlin('reading', 'import', 'past.lp', '--precision', 'ms');
    },
  });
}
