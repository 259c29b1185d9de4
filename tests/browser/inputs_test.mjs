// Adds, tests, edits and removes inputs in the dialog "Add a sensor". The user needs no shell.
//
// check: long packages=python3
import assert from 'node:assert/strict';
import { once } from 'node:events';
import fs from 'node:fs';
import http from 'node:http';
import net from 'node:net';
import { click, isAccessible, scenario, shows, signIn } from './browser.mjs';
import { eventually } from './fleet.mjs';
import { HOST, freePort } from './network.mjs';

const ADAPTER = '/dev/serial/by-id/usb-FTDI_FT232R_USB_UART_A50285BI-if00-port0';
// An SDM120 meter with the unit id 3, on a pseudo-terminal whose name it prints. It has the
// voltage in the input register 0, and the power in 12. Other registers give the exception 2.
const METER = `
import os, struct, tty
master, slave = os.openpty()
tty.setraw(slave)
print(os.ttyname(slave), flush=True)
def with_crc(data):
    crc = 0xffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0xa001 if crc & 1 else 0)
    return data + struct.pack("<H", crc)
registers = struct.pack(">7f", 230.5, 0, 0, 6.5, 0, 0, 1500)
while True:
    ask = b""
    while len(ask) < 8:
        ask += os.read(master, 8 - len(ask))
    unit, function, first, count = struct.unpack(">BBHH", ask[:6])
    data = registers[2 * first:2 * (first + count)]
    if unit == 3 and ask == with_crc(ask[:6]):
        known = function == 4 and len(data) == 2 * count
        os.write(master, with_crc(bytes([unit, 4, len(data)]) + data if known
                                  else bytes([unit, function | 0x80, 2])))
`;

// Starts the meter. Returns a command that runs a program with a /dev of its own, in which the
// meter's terminal is a USB adapter.
async function plugInMeter(fleet, name = 'meter', adapter = ADAPTER) {
  fleet.launch(name, 'python3', ['-c', METER]);
  const terminal = await eventually(() => /^(\S+)\n/.exec(fleet.read(`${name}.log`))[1]);
  return ['unshare', '--map-root-user', '--mount', 'sh', '-ec', `
    mount -t tmpfs none /mnt
    mkdir -p /mnt/pts /mnt/serial/by-id
    for name in null urandom; do touch /mnt/$name; mount --bind /dev/$name /mnt/$name; done
    mount --bind /dev/pts /mnt/pts
    mount --rbind /mnt /dev
    ln -s ${terminal} ${adapter}
    ln -s ${terminal} /dev/ttyUSB0
    exec "$@"`, 'sh'];
}

// Returns the port of a Modbus server whose register n has the value 1000 + n.
async function networkMeter() {
  const port = await freePort();
  net.createServer((socket) => socket.unref().on('error', () => {}).on('data', (ask) => {
    const count = ask.readUInt16BE(10);
    const answer = Buffer.concat([ask.subarray(0, 8), Buffer.of(2 * count)], 9 + 2 * count);
    answer.writeUInt16BE(3 + 2 * count, 4);
    for (let n = 0; n < count; ++n) answer.writeUInt16BE(1000 + ask.readUInt16BE(8) + n, 9 + 2 * n);
    socket.write(answer);
  })).listen(port, HOST).unref();
  return port;
}

// Starts the broker of a home. With `password`, it admits only the user "dunlin".
async function homeBroker(fleet, password) {
  const port = await freePort();
  fs.chmodSync(fleet.folder, 0o755);
  if (password) fleet.run('mosquitto_passwd', '-b', '-c', 'users', 'dunlin', password);
  if (password) fs.chmodSync(`${fleet.folder}/users`, 0o644);
  fs.writeFileSync(`${fleet.folder}/home.conf`,
    `listener ${port} ${HOST}\n${password ? 'password_file users' : 'allow_anonymous true'}\n`);
  fleet.launch('home-broker', 'mosquitto', ['-c', 'home.conf']);
  await eventually(() => fleet.read('home-broker.log').includes(' running'));
  const publish = (topic, payload, ...flags) => ['-p', `${port}`, '-t', topic, '-m',
    JSON.stringify(payload), ...flags, ...password ? ['-u', 'dunlin', '-P', password] : []];
  return {
    url: `mqtt://${HOST}:${port}`,
    retain: (topic, payload) => fleet.run('mosquitto_pub', ...publish(topic, payload, '-r')),
    repeat: (topic, payload) => fleet.launch('sensor', 'mosquitto_pub',
      publish(topic, payload, '--repeat', '10000', '--repeat-delay', '0.5')),
  };
}

const control = (place, label) => place.locator(`label > span:text-is("${label}") + *`);
const choose = (page, kind) => page.locator('.input-kinds button', { hasText: kind }).click();
const register = (page, number) => page.getByRole('group', { name: `register ${number}` });
const cell = (name, label) => `.device-inputs tr:has(b:text-is("${name}")) [data-label="${label}"]`;
const mistakeAt = async (page, input) =>
  page.locator(`#${await eventually(async () => await input.getAttribute('aria-describedby') ?? false)}`)
    .textContent();
const values = async (gateway, sql) => (await gateway.sql(sql)).map(String);

async function enter(place, texts) {
  for (const [label, text] of Object.entries(texts)) {
    const target = control(place, label);
    await (await target.evaluate((each) => each.tagName) === 'SELECT'
      ? target.selectOption({ label: text }) : target.fill(text));
  }
}

async function save(page) {
  await click(page, 'Save');
  await page.locator('dialog').waitFor({ state: 'detached' });
}

async function look(page, name) {
  await isAccessible(page);
  const screen = page.viewportSize().width < 700 ? 'phone' : 'desktop';
  await page.screenshot({ path: `shots/sensor-${name}-${screen}.png` });
  assert(await page.evaluate(() => [...document.querySelectorAll('dialog')]
    .every((each) => each.scrollWidth <= each.clientWidth)), 'a dialog is wider than the screen');
}

for (const phone of [false, true]) {
  const screen = phone ? 'a phone' : 'a desktop';

  scenario(`an RS-485 meter comes to a remote device, on ${screen}`, async (fleet, browser) => {
    const port = await freePort();
    const gateway = await fleet.gateway(
      { manages: true, anonymous: false, toml: `[https]\nlisten = "${HOST}:${port}"` });
    await fleet.agent('barn',
      { within: await plugInMeter(fleet), flush: '', toml: '[[input]]\ntype = "host"' });
    const page = await browser.signedIn(gateway, { url: `https://localhost:${port}`, phone });
    await page.getByRole('link', { name: 'Add a sensor' }).click();
    await page.locator('.input-kinds').waitFor();
    await look(page, 'kinds');
    await page.getByLabel('Find a kind of sensor').fill('rs-485');
    await choose(page, 'Modbus meter on RS-485');
    await eventually(async () => await control(page, 'Serial port').inputValue() === ADAPTER);
    await enter(page, { 'Unit id': '3', 'Read every': '1s', Stream: 'meter' });
    await enter(register(page, 1), { 'Field name': 'voltage', Unit: 'V', 'Register address': '0',
      Table: 'Input (3xxxx)', 'Data type': 'Float, 32 bits' });
    await click(page, 'Add a register');
    await enter(register(page, 2), { 'Field name': 'power', Unit: 'W', 'Register address': '300013' });
    await click(page, 'Test');
    assert.match(await mistakeAt(page, control(register(page, 2), 'Register address')), /0 to 65535/);
    await look(page, 'mistake');

    // The manual's 30013 is the address 12.
    await enter(register(page, 2), { 'Register address': '30013' });
    await click(page, 'Test');
    await shows(page, '.input-result .error', /30013.*illegal data address/is);
    assert.doesNotMatch(await page.locator('.input-result').textContent(), /by-id/);
    await look(page, 'wrong-register');
    await enter(register(page, 2), { 'Register address': '12' });
    await click(page, 'Test');
    await shows(page, '.input-verdict', /^It works/);
    await shows(page, '.input-messages', /0x44bb 0x8000.*power=1500 W/is);
    await look(page, 'works');
    if (!phone) await page.locator('dialog').screenshot({ path: 'shots/add-sensor.png' });
    assert.deepEqual(await values(gateway, "SELECT stream FROM latest('*') WHERE stream != 'host'"), []);

    await save(page);
    await shows(page, cell('meter', 'State'), ['OK']);
    await shows(page, cell('meter', 'Last reading'), /voltage=230.5 V.*power=1500 W/);
    await shows(page, cell('meter', 'Readings'), /^[1-9]\d*$/);
    await shows(page, '.device-facts', /System.*Linux.*Uptime\d/);
    await page.getByText('Recent log').click();
    await shows(page, '.device-system pre', /started/);
    await shows(page, '.sensor-group:has(h2 > :text-is("The machine itself")) h3', ['host']);
    await look(page, 'device');
    await page.getByRole('link', { name: 'Show the chart of meter' }).click();
    await page.locator('figure', { hasText: 'Power' }).getByRole('img', { name: /W/ }).waitFor();
    await look(page, 'chart');
    await page.locator('#pages a', { hasText: 'Overview' }).click();
    await shows(page, '.sensor h3', ['meter']);
  }, { certificates: true });

  scenario(`Zigbee2MQTT comes to a lone gateway, on ${screen}`, async (fleet, browser) => {
    const broker = await homeBroker(fleet);
    broker.retain('z2m/bridge/state', { state: 'online' });
    broker.retain('z2m/bridge/devices', [{ friendly_name: 'Kitchen',
      definition: { exposes: [{ property: 'temperature', unit: '°C' }] } }]);
    broker.repeat('z2m/Kitchen', { temperature: 21.9, linkquality: 84 });
    const home = await fleet.gateway({ name: 'home', locked: true });
    const page = await browser.open(home.url + new URL(home.dunlin('console')).hash,
      { phone, dark: phone });
    await signIn(page, 'eve');
    await shows(page, 'h1', ['No readings yet']);
    await look(page, 'welcome');
    await page.getByRole('link', { name: 'Add a sensor' }).click();
    await choose(page, 'Zigbee2MQTT');
    await enter(page, { 'MQTT broker': broker.url.replace('mqtt://', '') });
    await look(page, 'zigbee');
    await click(page, 'Test');
    await shows(page, '.input-result .caution', /z2m\//);
    await look(page, 'wrong-topic');
    await enter(page,
      { Topics: (await control(page, 'Topics').inputValue()).replace('zigbee2mqtt', 'z2m') });
    await click(page, 'Test');
    await shows(page, '.input-verdict', /^It works/);
    await shows(page, '.input-messages', /z2m\/Kitchen.*"temperature":21.9.*temperature=21.9/);
    assert.doesNotMatch(await page.locator('.input-messages').textContent(), /sensor=bridge/);
    await look(page, 'right-topic');
    await save(page);
    await shows(page, cell('zigbee2mqtt', 'State'), ['OK']);
    await shows(page, '.sensor :is(h3, .sensor-main b)', ['Kitchen', '21.9 °C']);
    await look(page, 'home');
    await page.getByRole('link', { name: 'Show the chart of zigbee2mqtt' }).click();
    await page.getByRole('img', { name: /°C/ }).waitFor();

    await page.goBack();
    await click(page, 'Edit the input zigbee2mqtt');
    await click(page, 'Remove');
    assert(await page.getByLabel('Retire Kitchen').isChecked());
    await look(page, 'remove');
    await click(page, 'Remove the input');
    await shows(page, '.device-inputs strong', ['No inputs']);
    await shows(page, '.sensors .placeholder strong', ['All sensors are retired']);
  }, { alone: true });
}

scenario('a label gives an input to its devices, also to an offline one', async (fleet, browser) => {
  const gateway = await fleet.gateway(), port = await networkMeter();
  const [pond, mast] = await Promise.all([fleet.agent('pond', { cuttable: true }), fleet.agent('mast')]);
  const page = await browser.signedIn(gateway, { path: '#/devices' });
  await page.getByLabel('Select this page').check();
  await click(page, 'Labels');
  await enter(page, { 'New labels': 'meters' });
  await click(page, 'Save the labels');
  await shows(page, '.device-label', ['meters', 'meters']);
  pond.link.cut();

  await page.goto(`${gateway.url}#/device?id=${pond.id}`);
  await shows(page, '.device-title .badge', ['Offline']);
  await click(page, 'Add a sensor');
  await choose(page, 'Modbus over the network');
  await shows(page, 'dialog', /pond is offline. You can save without a test/);
  assert(await page.getByRole('button', { name: 'Test' }).isDisabled());
  await enter(page, { Name: 'line_protocol', Address: `${HOST}:${port}`, 'Read every': '200ms',
    'Field name': 'volts', 'Stored as': '1 decimal place', 'Register address': '3' });
  await click(page, 'Save');
  assert.match(await mistakeAt(page, control(page, 'Name')), /Another input has this name/);
  await enter(page, { Name: 'mains', Stream: 'mains', For: 'Label meters (2 devices)' });
  await shows(page, '.device-effect', /2 devices: mast and pond. 1 device is offline/);
  await click(page, 'Test');
  await shows(page, '.input-verdict', /^It works on mast/);
  await save(page);
  await shows(page, cell('mains', 'State'), /^Waiting.*not connected/);
  await shows(page, cell('mains', 'Input'), /Label meters/);
  const latest = "SELECT device, value FROM latest('mains', 'volts') ORDER BY device";
  const becomes = (rows) => eventually(async () => assert.deepEqual(await values(gateway, latest), rows));
  await becomes(['mast,100.3']);
  await pond.link.restore();
  await becomes(['mast,100.3', 'pond,100.3']);

  // One device leaves the label's definition, with a key that only the TOML has.
  await click(page, 'Edit the input mains');
  await page.getByText('More settings').click();
  await enter(page, { For: 'Only pond', TOML: 'scales = 2' });
  await click(page, 'Save');
  assert.match(await mistakeAt(page, control(page, 'TOML')), /scales.*unknown key/);
  await enter(page, { TOML: 'scale = 2' });
  await save(page);
  await becomes(['mast,100.3', 'pond,200.6']);
  await shows(page, cell('mains', 'Input'), /Changed here/);
  await look(page, 'changed');
  await click(page, 'Restore the input mains');
  await click(page, 'Restore the input');
  await shows(page, cell('mains', 'Input'), /Label meters/);
  await becomes(['mast,100.3', 'pond,100.3']);

  await page.goto(`${gateway.url}#/device?id=${mast.id}`);
  await click(page, 'Edit the input mains');
  await enter(page, { For: 'Only mast' });
  await click(page, 'Remove');
  await page.getByLabel(/^Retire /).check();
  await click(page, 'Remove the input');
  await shows(page, cell('mains', 'State'), ['Removed here']);
  await look(page, 'removed');
  await page.goto(`${gateway.url}#/device?id=${mast.id}&tab=settings`);
  await shows(page, '.device-rows .placeholder strong', ['Only inputs are changed from here']);

  await page.goto(`${gateway.url}#/device?id=${mast.id}&tab=sensors`);
  await click(page, 'Restore the input mains');
  await click(page, 'Restore the input');
  await click(page, 'Bring back');
  await shows(page, cell('mains', 'State'), ['OK']);
  await click(page, 'Edit the input mains');
  await click(page, 'Remove');
  await click(page, 'Remove the input');
  await shows(page, '.device-inputs td:first-child b', ['line_protocol']);
});

scenario("one device's RS-485 meter goes to the fleet, whose adapters differ", async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const barn = await fleet.agent('barn', { within: await plugInMeter(fleet) });
  await fleet.agent('shed', { within: await plugInMeter(fleet, 'other', ADAPTER.replace('A5', 'B6')) });
  const page = await browser.signedIn(gateway, { path: `#/device?id=${barn.id}` });
  const port = control(page, 'Serial port'), FLEET = 'Whole fleet (2 devices)';
  const portBecomes = (value) => eventually(async () => assert.equal(await port.inputValue(), value));
  await click(page, 'Add a sensor');
  await choose(page, 'Modbus meter on RS-485');
  await portBecomes(ADAPTER);
  await shows(page, `option[value="${ADAPTER}"]`, [ADAPTER.split('/').pop()]);
  await enter(page, { For: FLEET });
  await portBecomes('/dev/ttyUSB0');
  await shows(page, 'dialog .caution', []);
  await port.selectOption(ADAPTER);
  await shows(page, 'dialog .caution', /belongs to the adapter of one device/);
  await look(page, 'one-adapter');
  await enter(page, { For: 'Only barn', 'Unit id': '3', 'Read every': '1s', 'Field name': 'voltage',
    'Register address': '0', Table: 'Input (3xxxx)', 'Data type': 'Float, 32 bits' });
  await shows(page, 'dialog .caution', []);
  await save(page);
  await shows(page, cell('meter', 'State'), ['OK']);

  await click(page, 'Test the input meter');
  await shows(page, '.input-verdict', /^It works on barn/);
  await enter(page, { For: FLEET });
  await portBecomes('/dev/ttyUSB0');
  await save(page);
  await shows(page, cell('meter', 'Input'), /Whole fleet/);
  await eventually(async () => assert.deepEqual(
    await values(gateway, "SELECT device, value FROM latest('modbus', 'voltage') ORDER BY device"),
    ['barn,230.5', 'shed,230.5']));
});

scenario('a sleeping inverter needs no attention, but a silent sensor does', async (fleet, browser) => {
  const gateway = await fleet.gateway(), port = await freePort(), past = Date.now() - 48 * 3600_000;
  // The inverter gives one old reading, and switches off.
  const inverter = http.createServer((_, response) => {
    response.setHeader('Connection', 'close').end(JSON.stringify({ time: past, power: 5 }));
    inverter.close();
  }).listen(port, HOST).unref();
  const barn = await fleet.agent('barn', { toml: `[[input]]\ntype = "http_poller"\nstream = "roof"
    url = "http://${HOST}:${port}/"\ninterval = "1s"\nsleep_max = "18h"\ntime = "time"` });
  await barn.say(`well level=2 ${past}`);
  await eventually(async () =>
    (await gateway.get(`v1/inputs?node=${barn.id}`)).rows.some((row) => row.includes('sleeping')));
  const page = await browser.signedIn(gateway);
  await shows(page, '.sensor :is(h3, .badge)', ['well', 'Silent', 'roof', 'Sleeping']);
  await shows(page, '.sensor-group:has(h2 > :text-is("Needs attention")) h3', ['well']);
  await shows(page, 'h1', /1 sensor is silent/);
});

scenario('a password reaches its device, and no draft or answer', async (fleet, browser) => {
  const secret = 'seven "tides" a week', broker = await homeBroker(fleet, secret);
  broker.repeat('shed/climate', { temperature: 8.5 });
  const gateway = await fleet.gateway(), shed = await fleet.agent('shed');
  const page = await browser.signedIn(gateway, { path: `#/device?id=${shed.id}` });
  const stored = () => page.evaluate('JSON.stringify([localStorage, sessionStorage])');
  await click(page, 'Add a sensor');
  await choose(page, 'MQTT messages');
  await page.getByText('More settings').click();
  await enter(page, { Topics: 'shed/climate', User: 'dunlin', Password: secret,
    TOML: 'password = "tides"', 'MQTT broker': 'mqtt://dunlin:tides@shed' });
  assert.match(await stored(), /shed\/climate/);
  assert.doesNotMatch(await stored(), /tides/);
  await page.reload();
  await click(page, 'Add a sensor');
  assert.equal(await control(page, 'Topics').inputValue(), 'shed/climate');
  assert.equal(await control(page, 'Password').inputValue(), '');

  await enter(page, { 'MQTT broker': broker.url, Password: 'wrong' });
  await click(page, 'Test');
  await shows(page, '.input-result .error', /authori[sz]ed|password/i);
  await enter(page, { Password: secret });
  await save(page);
  await shows(page, cell('mqtt', 'Last reading'), /temperature=8.5/);

  // An edit keeps the password, unless the broker changes.
  await click(page, 'Edit the input mqtt');
  assert.equal(await control(page, 'Password').inputValue(), '***');
  await enter(page, { 'MQTT broker': 'mqtt://thief.example:1883' });
  await click(page, 'Save');
  assert.match(await mistakeAt(page, control(page, 'Password')), /again/);
  await enter(page, { 'MQTT broker': broker.url, Stream: 'shed' });
  await save(page);
  await shows(page, cell('mqtt', 'Last reading'), /^shed +temperature=8.5/);
  assert.doesNotMatch(String(await gateway.sql('SELECT * FROM fleet_settings')), /tides/);
});

scenario("an operator changes a register of a device's own file", async (fleet, browser) => {
  const gateway = await fleet.gateway();
  const pump = await fleet.agent('pump', { toml: `[[input]]\ntype = "modbus"\ninterval = "200ms"
    url = "tcp://${HOST}:${await networkMeter()}"\nclean.power.scale = 0.5
    register = [{ field = "power", address = 1, slave = 2 }]` });
  const page = await browser.signedIn(gateway,
    { role: 'operator', name: 'ada', path: `#/device?id=${pump.id}&tab=inputs` });
  await click(page, 'Add a sensor');
  await shows(page, 'dialog .caution', /Only an administrator can run a test/);
  await shows(page, '.input-kinds button:disabled', /Zigbee2MQTTNeeds an administrator/);
  await shows(page, '.input-kinds button:enabled', /BME280/);
  await click(page, 'Cancel');

  await click(page, 'Edit the input modbus');
  assert(await control(page, 'Address').isDisabled());
  assert(await page.getByRole('button', { name: 'Test' }).isDisabled());
  assert.match(await control(page, 'TOML').inputValue(), /scale = 0.5/);
  await enter(page, { 'Register address': '7' });
  await look(page, 'operator');
  await save(page);
  await eventually(async () =>
    assert.deepEqual(await values(gateway, "SELECT value FROM latest('modbus', 'power')"), ['503.5']));
  const { inputs } = await gateway.get(`v1/inputs/definitions?scope=device:${pump.id}`);
  assert.deepEqual(inputs.find(({ name }) => name === 'modbus').input.register,
    [{ field: 'power', address: 7, slave: 2 }]);

  await click(page, 'Restore the input modbus');
  await click(page, 'Restore the input');
  await eventually(async () =>
    assert.deepEqual(await values(gateway, "SELECT value FROM latest('modbus', 'power')"), ['500.5']));

  // An input that names a file cannot be added here, but it can be changed.
  await click(page, 'Edit the input line_protocol');
  await enter(page, { TOML: `${await control(page, 'TOML').inputValue()}\nscale = 10` });
  await save(page);
  await shows(page, cell('line_protocol', 'State'), /^(WaitingFor .*|OK)$/);
  await pump.say('water level=1.5');
  await eventually(async () =>
    assert.deepEqual(await values(gateway, "SELECT value FROM latest('water', 'level')"), ['15']));
  await page.goto(`${gateway.url}#/events`);
  await shows(page, '.timeline-text', /ada saved the input modbus for pump/);
});

scenario('a phone picks one value of an inverter that has a URL', async (fleet, browser) => {
  const port = await freePort(), home = await fleet.gateway({ name: 'home' });
  http.createServer((_, response) => response.end('{"Site": {"P_PV": 1520.5, "Mode": "meter"}}'))
    .listen(port, HOST).unref();
  const page = await browser.signedIn(home, { path: `#/device?id=${home.id}`, phone: true });
  await click(page, 'Add a sensor');
  await choose(page, 'Inverter or plug with a URL');
  await enter(page, { Name: 'röof', URL: `${HOST}:${port}/flow`, 'May sleep for': '18h', Stream: 'roof' });
  await click(page, 'Test');
  await shows(page, '.input-messages b', /Site.P_PV=1520.5/);
  await click(page, 'Add a row');
  await enter(page.getByRole('group', { name: 'Values to keep' }),
    { Member: 'Site.P_PV', 'Field name': 'power', Unit: 'W' });
  await look(page, 'inverter');
  await save(page);
  await shows(page, `${cell('roof', 'Last reading')} code`, ['roof  power=1520.5 W']);
}, { alone: true });

scenario('the form saves only what it shows, and keeps topics apart', async (fleet, browser) => {
  const broker = await homeBroker(fleet), home = await fleet.gateway({ name: 'home' });
  broker.retain('sensors/freezer', { temperature: -18 });
  broker.retain('sensors/kitchen', { temperature: 22 });
  const page = await browser.signedIn(home,
    { path: `#/device?id=${home.id}`, timezoneId: 'America/Chicago' });
  await click(page, 'Add a sensor');
  await choose(page, 'MQTT messages');
  assert.equal(await control(page, 'Time zone').inputValue(), 'America/Chicago');
  await page.getByText('More settings').click();
  await enter(page, { 'MQTT broker': broker.url, Topics: 'sensors/+', TOML: 'retained = true' });
  await look(page, 'topics');
  await save(page);
  const { inputs } = await home.get(`v1/inputs/definitions?scope=device:${home.id}`);
  assert.equal(inputs.find(({ name }) => name === 'mqtt').input.stream, undefined);
  assert.equal(inputs.find(({ name }) => name === 'mqtt').input.timezone, 'America/Chicago');
  await eventually(async () => assert.deepEqual(
    await values(home, "SELECT stream, value FROM latest('*', 'temperature') ORDER BY 1"),
    ['sensors/freezer,-18', 'sensors/kitchen,22']));
}, { alone: true });

scenario('a retained number makes a card, once', async (fleet, browser) => {
  const broker = await homeBroker(fleet), home = await fleet.gateway({ name: 'home' });
  broker.retain('cistern/level', 71.5);
  const page = await browser.signedIn(home, { path: `#/device?id=${home.id}`, timezoneId: 'Europe/Berlin' });
  async function test(keys, verdict) {
    await enter(page, keys);
    await click(page, 'Test');
    await shows(page, '.input-verdict', verdict);
  }
  await click(page, 'Add a sensor');
  await choose(page, 'MQTT messages');
  await page.getByText('More settings').click();
  // A saved input may store nothing in these two cases.
  await test({ 'MQTT broker': broker.url, Topics: 'cistern/level', TOML: 'max = 5' },
    /drop them all/);
  await test({ Topics: '$share/pumps/cistern/level', TOML: '' }, /no reading has arrived yet/);
  await shows(page, '.input-result .caution', /no kept messages to a shared subscription/);
  await enter(page, { Topics: 'cistern/flow' });
  await save(page);
  await shows(page, cell('mqtt', 'State'), ['WaitingFor a new message on cistern/flow']);

  await click(page, 'Edit the input mqtt');
  await test({ Topics: 'cistern/level' }, /^It works/);
  await save(page);
  await shows(page, '.sensor-main b', /71\.5/);
  await shows(page, cell('mqtt', 'State'), ['OK']);

  // Neither a crash nor new settings repeat the old value.
  home.process.kill('SIGKILL');
  await once(home.process, 'exit');
  await home.start();
  broker.retain('cistern/pressure', 2.5);
  await page.reload();
  await click(page, 'Edit the input mqtt');
  await enter(page, { Topics: 'cistern/+' });
  await save(page);
  await shows(page, '.sensor-main b', /2\.5/);
  assert.deepEqual(await values(home,
    "SELECT value FROM samples WHERE stream GLOB 'cistern/*' ORDER BY 1"), ['2.5', '71.5']);

  // Nor does another input, which says so, and brings back the sensors of the former one.
  await click(page, 'Edit the input mqtt');
  await click(page, 'Remove');
  for (const name of ['level', 'pressure']) await page.getByLabel(`Retire cistern/${name}`).check();
  await click(page, 'Remove the input');
  await shows(page, '.sensors .placeholder strong', ['All sensors are retired']);
  await click(page, 'Add a sensor');
  await choose(page, 'MQTT messages');
  await test({ Name: 'yard', 'MQTT broker': broker.url, Topics: 'cistern/+' }, /^It works/);
  await shows(page, '.input-result .caution', /read before, even through a removed input, waits for its next message/);
  await click(page, 'Save');
  await page.getByLabel('Bring back cistern/pressure').uncheck();
  await look(page, 'bring-back');
  await click(page, 'Bring back');
  await shows(page, '.sensor-main b', ['71.5']);
  broker.retain('cistern/level', 70);
  await shows(page, '.sensor-main b', ['70']);
}, { alone: true });

scenario('a long test begins with its reading, and names its port once', async (fleet, browser) => {
  const home = await fleet.gateway({ name: 'home' });
  const page = await browser.signedIn(home, { path: `#/device?id=${home.id}` });
  const line = (raw, ...readings) => ({ source: ADAPTER, raw, readings, errors: [] });
  await page.route('**/v1/system*', (route) => route.fulfill({ status: 503 }));
  await page.route('**/v1/inputs/test', (route) => route.fulfill({ json: { works: true, errors: [],
    hints: [], messages: [...Array(30).fill(line('1-0:1.7.0(01.193*kW)')), line('!EF2F', 'p1  power=1193')] } }));
  await click(page, 'Add a sensor');
  await page.locator('.input-kinds b:text-is("Smart meter with a P1 port")').click();
  await enter(page, { 'Serial port': ADAPTER });
  await click(page, 'Test');
  await shows(page, '.input-messages li:first-child', /power=1193/);
  await shows(page, '.input-messages .muted', [ADAPTER]);
}, { alone: true });

scenario('each form makes a valid input from its examples', async (fleet, browser) => {
  const home = await fleet.gateway({ name: 'home' });
  const page = await browser.signedIn(home, { path: `#/device?id=${home.id}` });
  await click(page, 'Add a sensor');
  await page.locator('.input-kinds').waitFor();
  const kinds = await page.locator('.input-kinds b').allTextContents();
  assert(kinds.length > 20);
  // The test needs no hardware: it checks the definitions in place of running them.
  await page.route('**/v1/inputs/test', (route) => route.fulfill({ status: 503 }));
  await page.route('**/v1/system*', (route) => route.fulfill({ status: 503 }));
  for (const kind of kinds.filter((each) => each !== 'Write TOML')) {
    await page.locator(`.input-kinds b:text-is("${kind}")`).click();
    const empty = page.locator('.input-form :is(input, textarea):invalid').first();
    while (await empty.count()) await empty.fill(await empty.getAttribute('placeholder') || '1');
    const asked = page.waitForRequest('**/v1/inputs/test');
    await click(page, 'Test');
    const { name, input } = (await asked).postDataJSON();
    const answer = await fetch(`${home.url}v1/inputs/check`,
      { method: 'POST', body: JSON.stringify({ name, input }) });
    assert.deepEqual((await answer.json()).errors, [], kind);
    await click(page, 'Choose another kind');
  }
}, { alone: true });
