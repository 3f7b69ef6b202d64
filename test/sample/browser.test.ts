import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Browser, chromium, type Page } from 'playwright-core';
import { EXCERPTS } from '../../demo/live/page/code-excerpts';
import { freePort } from '../support/servers/ports';
import { send } from '../support/servers/process-tree';
import { program } from '../support/servers/program';
import { until } from '../support/servers/until';
import { LiveServer } from './live-server';

/** These flags stop the browser from contacting hosts on the internet. */
const OFFLINE_ARGS = [
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  '--no-first-run',
];

/** The timeout for steps that can be slow on a busy machine, in ms. */
const timeout = 120_000;

/** How long the instances are paused to imitate a disk that is slow to flush the lock file, in ms. */
const STALL = 16_000;

describe('the page of npm start, in a browser', () => {
  let server: LiveServer;
  let browser: Browser;
  let page: Page;
  const problems: string[] = [];

  beforeAll(async () => {
    server = await new LiveServer(await freePort()).ready();
    browser = await chromium.launch({ executablePath: await program('chromium', 'chromium'), args: OFFLINE_ARGS });
    page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
    page.on('pageerror', (error) => problems.push(String(error)));
    page.on('console', (message) => message.type() === 'error' && problems.push(message.text()));
    await page.goto(server.url);
  });

  afterAll(async () => {
    await browser?.close();
    await server?.end('SIGKILL');
  });

  const button = (name: RegExp, on = page) => on.getByRole('button', { name });
  const again = /Send 300 buyers again/;
  const kill = /Kill the instance/;
  const canUse = (name: RegExp) => page.locator('button[aria-disabled=false]', { hasText: name }).waitFor({ timeout });
  const isSelling = () => page.getByText('The sale is in progress').waitFor({ timeout });
  const says = (text: RegExp, selector = '#status') => page.locator(selector, { hasText: text }).waitFor({ timeout });
  const ticketsOf = async (shop: string) => Number(await page.locator(`${shop} .count strong`).textContent());
  const seatsOf = async (shop: string) => ({
    once: await page.locator(`${shop} .sold`).count(),
    more: (await page.locator(`${shop} .twice`).allTextContents()).map(Number),
  });

  /** Returns the position and size of each element that must not move. */
  const layout = () =>
    page.evaluate(`[...document.querySelectorAll('main *:not(.count, .count *, .reports *, .instances span, #status)')].map((element) => {
      const { x, y, width, height } = element.getBoundingClientRect();
      return [element.id || element.tagName, x, y, width, height].join(' ');
    })`);

  async function expectFairSale(): Promise<void> {
    expect(await ticketsOf('#with')).toBe(100);
    expect(await seatsOf('#with')).toEqual({ once: 100, more: [] });
  }

  test('the first visitor sees how seats are sold more than once, but not with the lock, and nothing moves meanwhile', async () => {
    const before = await layout();
    await canUse(again);
    expect(await layout()).toEqual(before);
    await expectFairSale();
    const { once, more } = await seatsOf('#without');
    const tickets = more.reduce((sum, count) => sum + count, once);
    expect(tickets).toBeGreaterThan(100);
    expect(Math.min(...more)).toBeGreaterThan(1);
    expect(await ticketsOf('#without')).toBe(tickets);
    await says(
      new RegExp(`^Without a lock, ${tickets - once - more.length} buyers paid for a seat that was already sold.$`),
    );
    expect(await page.locator('#with h2').textContent()).toBe('With nestlock (store: SQLite)');
  });

  test('the holder of the lock is killed, another one goes on, and a new process takes its place', async () => {
    await canUse(kill);
    const before = server.instances();
    // Use the keyboard, to check that the button keeps the focus while it is disabled. The link to the manual comes first.
    for (const key of ['Tab', 'Tab', 'Tab', 'Enter']) await page.keyboard.press(key);
    await page.locator('#with .down', { hasText: 'is down' }).waitFor({ timeout });
    await says(
      /^Instance (\d) was killed while it held the lock. Instance (?!\1)\d continued the sale after [\d.]+ m?s.$/,
    );
    await canUse(again);
    await expectFairSale();
    await says(/1 buyer received no response/, '#with .failures');
    await canUse(kill);
    expect(await button(kill).evaluate((element) => element.matches(':focus-visible'))).toBe(true);
    const after = server.instances();
    expect(after).toHaveLength(before.length);
    expect(after.filter((pid) => before.includes(pid))).toHaveLength(before.length - 1);
  });

  test('with the lock, one instance sends each report; without it, all of them do', async () => {
    await says(/^The job was scheduled (\d) times and ran \1 times.$/, '#with .reports');
    await says(/^The job was scheduled 8 times and ran [1-3]\d times.$/, '#without .reports');
  });

  test('no buyer fails if the instances stall during a sale, as they do on a busy disk', async () => {
    await canUse(again);
    await button(again).click();
    await isSelling();
    await page.locator('#with .sold').first().waitFor({ timeout });

    const instances = server.instances();
    send('SIGSTOP', instances);
    await sleep(STALL);
    send('SIGCONT', instances);

    await canUse(again);
    expect(await page.locator('.failures p').allTextContents()).toEqual([]);
    await expectFairSale();
  });

  test('the code on the page is that of the shop', async () => {
    expect(await page.locator('pre span').allTextContents()).toEqual(EXCERPTS.flatMap(({ lines }) => lines));
    const highlighted = await page.locator('pre .lock').allTextContents();
    expect(highlighted).toEqual(["@DistributedLock('event:{eventId}')", "@OncePerTick('sales-report')"]);
  });

  test('a form on a page of another origin cannot kill an instance', async () => {
    const form = `<form method="post" action="${server.url}/live/crash"><button>Submit</button></form>`;
    const site = createServer((_, response) => response.setHeader('content-type', 'text/html').end(form));
    await once(site.listen(0, '127.0.0.1'), 'listening');
    const other = await browser.newPage();
    other.setDefaultTimeout(timeout);
    try {
      await other.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}`);
      const [response] = await Promise.all([other.waitForResponse('**/live/crash'), button(/Submit/, other).click()]);
      expect(response.status()).toBe(403);
    } finally {
      await other.close();
      site.close().closeAllConnections();
    }
  });

  test.each([320, 390, 1280])('at a width of %d px, all fits and can be read', async (width) => {
    await page.setViewportSize({ width, height: 800 });
    await page.locator('#without .twice').first().waitFor({ timeout });
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width);
    const sizes = `[...document.querySelectorAll('body *')].map((element) => parseFloat(getComputedStyle(element).fontSize))`;
    expect(Math.min(...(await page.evaluate<number[]>(sizes)))).toBeGreaterThanOrEqual(10);
  });

  test.each([
    [320, 568],
    [390, 664],
    [430, 740],
  ])('on a phone of %d × %d px, the first screen shows both counters above the buttons', async (width, height) => {
    await page.setViewportSize({ width, height });
    await page.evaluate('scrollTo(0, 0)');
    const buttons = (await page.locator('.actions').boundingBox())!;
    for (const shop of ['#without', '#with']) {
      const counter = (await page.locator(`${shop} .count`).boundingBox())!;
      expect(counter.y + counter.height).toBeLessThanOrEqual(Math.min(buttons.y, height));
    }
  });

  describe('the manual', () => {
    let manual: Page;

    async function open(path: string, width: number): Promise<void> {
      await manual.setViewportSize({ width, height: 800 });
      await manual.goto(`${server.url}/manual/docs/${path}`);
    }

    beforeAll(async () => {
      manual = await browser.newPage();
    });

    afterAll(() => manual?.close());

    test.each(['reference.md', 'safety.md', 'choosing.md'])('on a phone, the tables of %s fit', async (path) => {
      await open(path, 390);

      const overflows = `[document.documentElement, ...document.querySelectorAll('table')].map((element) => element.scrollWidth - element.clientWidth)`;
      expect(Math.max(...(await manual.evaluate<number[]>(overflows)))).toBe(0);
    });

    test.each([
      [390, '"Description"', false],
      [1280, 'none', true],
    ])('at a width of %d px, the label of a description is %s', async (width, label, hasHeadingRow) => {
      await open('reference.md', width);

      const shownLabel = `getComputedStyle(document.querySelector('td:last-child'), '::before').content`;
      expect(await manual.evaluate(shownLabel)).toBe(label);
      expect(await manual.locator('thead').first().isVisible()).toBe(hasHeadingRow);
    });

    test.each([390, 1024, 1280])('at a width of %d px, "On this page" leads to a section', async (width) => {
      await open('reference.md', width);
      const summary = manual.locator('summary', { hasText: 'On this page' });
      if (await summary.isVisible()) await summary.click();

      const outline = manual.getByRole('navigation', { name: 'On this page' });
      await outline.getByRole('link', { name: 'Call options' }).click();

      const heading = (await manual.locator('#call-options').boundingBox())!;
      expect(heading.y).toBeGreaterThanOrEqual(0);
      expect(heading.y).toBeLessThan(100);
    });

    test.each([320, 390, 1280])('at a width of %d px, the search form leads to a section', async (width) => {
      await open('README.md', width);

      await manual.getByRole('searchbox').fill('maxHold');
      await manual.keyboard.press('Enter');
      await manual.waitForURL('**/manual/search?q=maxHold');
      expect(await manual.evaluate('document.documentElement.scrollWidth')).toBe(width);

      await manual.locator('.results a').first().click();
      await manual.locator(':target').waitFor();
    });
  });

  test('a second one says that the port is taken', async () => {
    const second = new LiveServer(server.port);
    expect(await second.ended()).toBe(1);
    expect(second.output).toContain(`Port ${server.port} is taken. Choose another one: PORT=3001 npm start\n`);
  });

  test('Ctrl+C during a rush ends it while two pages are open; they say so, and go on when it is back', async () => {
    const other = await browser.newPage();
    await other.goto(server.url);
    await other.locator('#without .twice').first().waitFor({ timeout });
    // Check for browser errors before the server shuts down, because the shutdown causes expected connection errors.
    expect(problems).toEqual([]);
    await button(again).click();
    await isSelling();
    await server.end('SIGINT');
    await says(/^The server is unavailable/);
    expect(await page.locator('button[aria-disabled=true]').count()).toBe(2);
    await other.close();
    server = await new LiveServer(server.port).ready();
    await isSelling();
    await page.locator('body:not(.away) #with .sold').first().waitFor({ timeout });
  });

  test('no process is left when it is killed during a rush', async () => {
    // The previous test leaves a sale in progress. Start another sale only if that sale has already finished.
    await until('a sale in progress', async () => {
      await button(again).dispatchEvent('click');
      return page.getByText('The sale is in progress').isVisible();
    });
    await server.end('SIGKILL');
  });

  test('no process is left after a SIGTERM while they start', async () => {
    const starting = await new LiveServer(await freePort()).ready();
    await until('all instances', () => starting.instances().length === 8);
    await starting.end('SIGTERM');
  });
});
