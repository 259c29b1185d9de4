// Follows docs/guides/flashing.md with an unchanged image in QEMU. tests/install/firmware/flashing_test.sh runs it.
//   tests/browser/run flash.mjs IMAGE    takes the full path of an image of qemu-arm64 or x86_64-pc
import assert from 'node:assert/strict';
import { pbkdf2Sync } from 'node:crypto';
import { once } from 'node:events';
import fs from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { click, downloaded, scenario, shows } from './browser.mjs';
import { eventually } from './fleet.mjs';

const IMAGE = process.argv[2], HOST_IN_QEMU = '10.0.2.2', BOOT = 0, DATA = 3;
const NETWORK = ' Café #1', PASSWORD = '"mudflat\\n #=" ';

// A machine with a serial number and a card. A scale on its USB port sends two lines a second.
class Board {
  lines = 0;

  constructor(fleet, serial, image = IMAGE) {
    Object.assign(this, { fleet, serial, card: `${fleet.folder}/${serial}.card` });
    fleet.run('sh', '-c', 'xz -dcf "$0" | cp --sparse=always /dev/stdin "$1"', image, this.card);
    this.drive = `${this.card}@@${this.#extent(BOOT).start}`;
    // U-Boot hands its variable `serial#` to the kernel.
    fleet.run('cp', '-r', path.resolve('../../firmware-profiles'), serial);
    fleet.run('sed', '-i', `s/"bootdelay=0"/&, "serial#=${serial}"/`, `${serial}/qemu-arm64/image.toml`);
    net.createServer((port) => {
      const timer = setInterval(() => port.write(`{"grams": ${this.grams}}\r\n`, () => ++this.lines), 500);
      port.resume().on('error', () => {}).on('close', () => clearInterval(timer));
    }).listen(`${fleet.folder}/${serial}.scale`).unref();
  }

  switchOn(grams) {
    this.grams = grams;
    this.qemu = this.fleet.launch(this.serial, `${process.env.DUNLIN_BIN}/dunlin`, [
      'image', 'run', IMAGE, '--disk', this.card, '--profiles', this.serial, '--',
      '-smbios', `type=2,serial=${this.serial}`, '-device', 'qemu-xhci',
      '-chardev', `socket,id=scale,path=${this.serial}.scale`, '-device', 'usb-serial,chardev=scale']);
  }

  cutPower() {
    this.qemu.kill('SIGKILL');
    return once(this.qemu, 'exit');
  }

  #extent(partition) {
    const { start, size } =
      JSON.parse(this.fleet.run('sfdisk', '--json', this.card)).partitiontable.partitions[partition];
    return { start: start * 512, size: size * 512 };
  }

  // Calls `transfer` with a buffer of zeros as large as the partition, and returns the buffer.
  #access(partition, transfer) {
    const { start, size } = this.#extent(partition);
    const bytes = Buffer.alloc(size), file = fs.openSync(this.card, 'r+');
    transfer(file, bytes, 0, size, start);
    fs.closeSync(file);
    return bytes;
  }

  holds = (partition, text) => this.#access(partition, fs.readSync).includes(text);
  erase = (partition) => this.#access(partition, fs.writeSync);
  read = (name) => this.fleet.run('mtype', '-i', this.drive, `::${name}`);
  screen = () => this.fleet.read(`${this.serial}.log`);

  // Saves dunlin.txt as Notepad may: with a byte order mark, CRLF, and no end of the last line.
  save(text, encoding) {
    fs.writeFileSync(`${this.fleet.folder}/saved`,
      `\ufeff${text.trim().replace(/\r?\n/g, '\r\n')}`, encoding);
    this.fleet.run('mcopy', '-o', '-i', this.drive, 'saved', '::dunlin.txt');
  }

  // Waits like eventually(), but leaves the processor to the emulator.
  until = (check) => eventually(() => sleep(1000).then(check), 400).catch((error) => {
    console.error(this.screen());
    throw error;
  });

  reports = (pattern) => this.until(() => assert.match(this.read('status.txt'), pattern));

  // Waits until the weight arrives at the server, and checks that it has only this device's name.
  delivers = (server, name, grams = this.grams) => this.until(() => assert.deepEqual(
    server.dunlin('sql', `SELECT DISTINCT device FROM serial WHERE grams = ${grams}`).split(/\s+/),
    ['device', name]));
}

// Starts a server, and gets the file for the device `pond` from its console.
async function addDevice(fleet, browser) {
  const server = await fleet.server(HOST_IN_QEMU);
  const page = await browser.signedIn(server, { path: '#/add-device' });
  await page.emulateMedia({ reducedMotion: 'reduce' });
  await page.getByLabel('Name').fill('pond');
  await click(page, 'Make the code');
  await page.getByLabel('Wi-Fi network').fill(NETWORK);
  await page.getByLabel('Wi-Fi password').fill(PASSWORD);
  await page.getByLabel('Serial port').check();
  const file = await downloaded(page, 'dunlin.txt');
  return { server, page, file, secret: /(\w{32})@/.exec(file)[1] };
}

scenario('one file leads to a reading, and a copy of the card needs approval', async (fleet, browser) => {
  const { server, page, file, secret } = await addDevice(fleet, browser);
  const pond = new Board(fleet, 'QX7K29');
  pond.save(file, 'utf8');
  assert(pond.holds(BOOT, secret) && pond.holds(BOOT, 'mudflat'));
  pond.switchOn(125);
  await pond.reports(/^Joined the fleet default as pond\.\r\nConnected/);
  await shows(page, '[aria-label="First readings"] td', /^grams\n125$/m);
  assert.doesNotMatch(pond.read('status.txt'), /dunlin\.txt, line/);

  await pond.until(() => !pond.holds(BOOT, secret) && !pond.holds(BOOT, 'mudflat'));
  for (const each of [secret, 'mudflat']) assert(!pond.holds(DATA, each));
  for (const each of [secret, 'mudflat', 'PRIVATE KEY']) assert(!pond.screen().includes(each));
  const wifiKey = pbkdf2Sync(PASSWORD, NETWORK, 4096, 32, 'sha1').toString('hex');
  assert(pond.read('device.secrets').includes(wifiKey));

  pond.qemu.kill('SIGSTOP');
  const copy = new Board(fleet, 'RM4T86', pond.card);
  pond.qemu.kill('SIGCONT');
  const pondKey = /PRIVATE KEY-+\n(.+)/.exec(copy.read('device.bundle'))[1];
  copy.switchOn(250);
  await copy.reports(/^Not joined\.\r\nThis card is a copy of pond/);
  pond.grams = 126;
  await pond.delivers(server, 'pond');
  await pond.cutPower();
  await page.getByRole('link', { name: 'Devices' }).click();
  await copy.until(() => shows(page, 'td[data-label=Reason]', /card of "pond".*rm4t86/));
  assert.doesNotMatch(server.dunlin('sql', 'SELECT DISTINCT grams FROM serial'), /^ *250$/m);
  copy.grams = 251;
  await page.getByRole('button', { name: 'New device' }).click();
  await page.getByRole('dialog').getByLabel('Name').fill('lake');
  await click(page, 'Add the device');
  await copy.reports(/^Joined the fleet default as lake\./);
  await copy.delivers(server, 'lake', 250);
  await copy.delivers(server, 'pond', 125);
  await copy.until(() => !copy.holds(BOOT, pondKey));

  // The new identity survives the loss of the data partition.
  await copy.cutPower();
  copy.erase(DATA);
  copy.switchOn(252);
  await copy.delivers(server, 'lake');
}, { alone: true });

scenario('a device with a bad token says so, and delivers its readings later', async (fleet, browser) => {
  const { server, page, file, secret } = await addDevice(fleet, browser);
  const pond = new Board(fleet, 'QX7K29');
  pond.save(file.replace(secret, [...secret].reverse().join('')), 'utf16le');
  pond.switchOn(125);
  await pond.reports(/^Not joined\..*The token is unknown.*records meanwhile/s);
  // The first flush stores the field's name. Further lines give it the time to commit.
  await pond.until(() => pond.holds(DATA, 'grams'));
  pond.lines = 0;
  await pond.until(() => pond.lines > 20);
  await pond.cutPower();

  pond.save(pond.read('dunlin.txt').replace('token = (saved)', /^token = \S+/m.exec(file)[0]), 'utf8');
  pond.switchOn(126);
  await pond.delivers(server, 'pond', 125);
  await shows(page, '[aria-label="First readings"] td', /^grams\n126$/m);
  await pond.reports(/^Joined/);
}, { alone: true });
