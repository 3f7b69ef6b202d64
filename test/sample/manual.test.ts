import type { INestApplication } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { ManualController } from '../../demo/live/manual.controller';
import { FILES, isPage } from '../../demo/live/manual/files';
import { renderNavigation, sectionsOf } from '../../demo/live/manual/navigation';
import { renderPage } from '../../demo/live/manual/page';
import { HTML } from '../../demo/live/page/html';
import { nonEmpty } from '../support/non-empty';

const CONTENTS_URL = '/manual/docs/README.md';

const capturesOf = (pattern: RegExp, html: string): string[] => [...html.matchAll(pattern)].map(([, text]) => text!);

describe('the manual of npm start', () => {
  const paths = nonEmpty([...FILES].filter(isPage), 'a page');
  const pages = new Map<string, string>();
  const logged: unknown[] = [];
  let app: INestApplication;
  let origin: string;

  async function get(path: string) {
    const response = await fetch(origin + path, { redirect: 'manual' });
    return { status: response.status, headers: response.headers, text: await response.text() };
  }

  beforeAll(async () => {
    const module = await Test.createTestingModule({ controllers: [ManualController] }).compile();
    app = module.createNestApplication();
    await app.listen(0, '127.0.0.1');
    origin = await app.getUrl();

    const error = jest.spyOn(console, 'error').mockImplementation((message) => logged.push(message));
    for (const path of paths) {
      const { text } = await get(`/manual/${path}`);
      pages.set(`/manual/${path}`, text);
    }
    error.mockRestore();
  });

  afterAll(() => app.close());

  it('is linked from the live page', () => {
    expect(HTML).toContain(`<a href="${CONTENTS_URL}">Manual</a>`);
  });

  it.each(['/manual', '/manual/', '/manual/docs', '/manual/docs/'])('redirects %s to the contents', async (path) => {
    const { status, headers } = await get(path);
    expect([status, headers.get('location')]).toEqual([302, CONTENTS_URL]);
  });

  it('redirects every page with a trailing slash to the address at which its relative links work', async () => {
    for (const url of pages.keys()) {
      const { status, headers } = await get(`${url}/`);
      expect([status, headers.get('location')]).toEqual([302, url]);
    }
  });

  it.each([
    [`${CONTENTS_URL}//`, CONTENTS_URL],
    [`${CONTENTS_URL}%2F`, CONTENTS_URL],
    ['/manual/docs%2FREADME.md', CONTENTS_URL],
    [`${CONTENTS_URL}/?a=1&b=%2F/`, `${CONTENTS_URL}?a=1&b=%2F/`],
    [`${CONTENTS_URL}/?//other.example/`, `${CONTENTS_URL}?//other.example/`],
  ])('redirects %s to %s', async (path, location) => {
    const { status, headers } = await get(path);
    expect([status, headers.get('location')]).toEqual([302, location]);

    const target = await get(location);
    expect(target.status).toBe(200);
  });

  it.each([
    ['/manual/docs/guide/', '/manual/docs/guide'],
    ['/manual/docs/guide//?a=1', '/manual/docs/guide'],
    ['/manual/search/?q=lease', '/manual/search?q=lease'],
    ['/manual/missing/', '/manual/missing'],
  ])('has the same links at %s as at %s', async (withSlash, withoutSlash) => {
    async function linksAt(path: string): Promise<string[]> {
      const { text } = await get(path);
      const links = capturesOf(/ (?:href|action)="([^"]+)"/g, text);
      return links.map((link) => new URL(link, origin + path).href);
    }

    const expected = nonEmpty(await linksAt(withoutSlash), 'a link');
    expect(await linksAt(withSlash)).toEqual(expected);
  });

  it.each(['/manual//other.example/', '/manual/%2F%2Fother.example/', '/manual/%5Cother.example/', '//other.example/'])(
    'does not redirect %s',
    async (path) => {
      const { status, headers } = await get(path);
      expect([status, headers.get('location')]).toEqual([404, null]);
    },
  );

  it.each([
    [CONTENTS_URL, 'text/html; charset=utf-8'],
    ['/manual/style.css', 'text/css; charset=utf-8'],
    ['/manual/docs/pictures/live-page.png', 'image/png'],
    ['/manual/docs/pictures/timeline-dark.svg', 'image/svg+xml'],
    ['/manual/sample-app/dispatcher/next-run.ts', 'text/plain; charset=utf-8'],
  ])('serves %s as %s', async (path, type) => {
    const { status, headers } = await get(path);
    expect([status, headers.get('content-type')]).toEqual([200, type]);
  });

  it.each(['package.json', 'docs/..%2Fdemo%2FREADME.md', 'bench/main.mjs', 'test', 'docs/missing.md'])(
    'does not serve %s',
    async (path) => {
      const { status } = await get(`/manual/${path}`);
      expect(status).toBe(404);
    },
  );

  it('responds to a wrong address with a page that has the menu and the search', async () => {
    const { status, headers, text } = await get('/manual/docs/guide/missing.md');

    expect([status, headers.get('content-type')]).toEqual([404, 'text/html; charset=utf-8']);
    expect(text).toContain('<h1>Page not found</h1>');
    expect(text).toContain('<form role="search"');
    expect(capturesOf(/href="([^"]+)"/g, text)).toContain('/manual/docs/guide/cron.md');
  });

  it('shows a wrong address as text', async () => {
    const { text } = await get(`/manual/${encodeURIComponent('"><img>&amp;')}`);

    expect(text).toContain('<code>&quot;&gt;&lt;img&gt;&amp;amp;</code>');
    expect(text).not.toContain('<img>');
  });

  it.each([CONTENTS_URL, '/manual/missing.md'])('allows no script on %s', async (path) => {
    const { headers } = await get(path);
    expect(headers.get('content-security-policy')).toBe(
      "default-src 'none'; style-src 'self' 'unsafe-inline'; img-src 'self' data:",
    );
  });

  it('lists the pages of a folder', async () => {
    const folder = 'docs/internals/decisions/';
    const expected = nonEmpty(
      paths.filter((path) => path.startsWith(folder)),
      'a decision',
    );

    const { text } = await get(`/manual/${folder}`);

    const main = text.slice(text.indexOf('<main>'));
    expect(capturesOf(/href="\/manual\/([^"]+)"/g, main)).toEqual(expected.sort());
  });

  it('gives each page its own title', () => {
    const titles = [...pages.values()].map((html) => /<title>(.+)<\/title>/.exec(html)![1]);
    expect(titles.filter((title, index) => titles.indexOf(title) !== index)).toEqual([]);
  });

  it('links each page to the contents, a guide and the live demo', () => {
    const expected = expect.arrayContaining([CONTENTS_URL, '/manual/docs/guide/cron.md', '/']) as unknown;
    for (const html of pages.values()) expect(capturesOf(/href="([^"]+)"/g, html)).toEqual(expected);
  });

  it.each([CONTENTS_URL, '/manual/docs/guide/cron.md'])('marks %s in the menu and in the sidebar', (url) => {
    expect(capturesOf(/href="([^"]+)" aria-current="page"/g, pages.get(url)!)).toEqual([url, url]);
  });

  it('knows the language of every code block: add a missing one to PLAIN_LANGUAGES', () => {
    expect(logged).toEqual([]);
  });

  it('has no link to a missing page, picture or heading', async () => {
    const links = [...pages].flatMap(([page, html]) =>
      capturesOf(/ (?:href|src|srcset)="([^"]+)"/g, html).map((href) => ({ page, url: new URL(href, origin + page) })),
    );
    const internalLinks = links.filter(({ url }) => url.origin === origin && url.pathname !== '/');

    const dead: string[] = [];
    const served = new Map(pages);
    for (const { page, url } of nonEmpty(internalLinks, 'a link')) {
      if (!served.has(url.pathname)) {
        const { status, text } = await get(url.pathname);
        if (status === 200) served.set(url.pathname, text);
      }

      const expectedId = url.hash === '' ? '' : ` id="${decodeURIComponent(url.hash.slice(1))}"`;
      if (!served.get(url.pathname)?.includes(expectedId)) dead.push(`${page}: ${url.pathname}${url.hash}`);
    }

    expect(dead).toEqual([]);
  });
});

describe('a rendered page', () => {
  const render = (text: string): string => renderPage('docs/guide/example.md', text);

  it('has its first heading as its title, escaped and without markup', () => {
    expect(render('# Use `</title>` & *more*\n\n## Second')).toContain(
      '<title>Use &lt;/title&gt; &amp; more · nestlock manual</title>',
    );
  });

  it('has its path as its title if it has no heading', () => {
    expect(render('Text')).toContain('<title>docs/guide/example.md · nestlock manual</title>');
  });

  it('shows a GitHub alert without its marker', () => {
    const html = render('> [!WARNING]\n> An update can be lost.');
    expect(html).toMatch(/class="markdown-alert markdown-alert-warning".*Warning<\/p><p>An update can be lost\./);
    expect(html).not.toContain('[!WARNING]');
  });

  it("has GitHub's anchors, and each heading links to itself", () => {
    const html = render('## Keys for `once`\n\n## PM2, node:cluster & more\n\n## Keys for `once`');
    expect(capturesOf(/<h2 id="([^"]+)"><a [^>]*href="#\1"/g, html)).toEqual([
      'keys-for-once',
      'pm2-nodecluster--more',
      'keys-for-once-1',
    ]);
  });

  it('lists its second-level and third-level headings under "On this page"', () => {
    const html = render('# Title\n\n## `<key>`\n\n### Limits\n\n#### Detail\n\n## Limits');
    const outline = /<nav class="outline".*?<\/nav>/s.exec(html)?.[0] ?? '';
    expect(capturesOf(/href="([^"]+)"/g, outline)).toEqual(['#key', '#limits', '#limits-1']);
    expect(capturesOf(/">([^<]+)<\/a>/g, outline)).toEqual(['&lt;key&gt;', 'Limits', 'Limits']);
  });

  it('has no "On this page" list if it has only one section', () => {
    expect(render('# Title\n\n## Only')).not.toContain('On this page');
  });

  it('stacks a wide table, with the column heading as the label of each cell', () => {
    const html = render(`| | \`"a"\` |\n| - | - |\n| 1 | ${'long '.repeat(20)} |\n| 2 | short |`);
    expect(html).toContain('<table class="stacked">');
    expect(capturesOf(/<td data-label="([^"]*)"/g, html)).toEqual(['', '&quot;a&quot;', '', '&quot;a&quot;']);
  });

  it('does not stack a table that fits on a phone', () => {
    expect(render('| a | b |\n| - | - |\n| 1 | 2 |')).toContain('<table>');
  });

  it('highlights code, but not a block without a language', () => {
    expect(render('```ts\nconst a = 1;\n```')).toContain('<span class="hljs-keyword">const</span>');
    expect(render('```\nconst a = "<b>";\n```')).toContain('>const a = &quot;&lt;b&gt;&quot;;\n</code>');
  });

  it.each([
    ['[the *tests*](../../test/README.md#folders)', 'the <em>tests</em> (<code>test/README.md</code>)'],
    ['[the core](../../lib/core/)', 'the core (<code>lib/core</code>)'],
    ['[`lib/index.ts`](../../lib/index.ts)', '<code>lib/index.ts</code>'],
  ])('names the path instead of linking to a file that is not served: %s', (link, expected) => {
    expect(render(link)).toContain(`<p>${expected}</p>`);
  });

  it.each(['cron.md#limits', '../internals/decisions/', '#limits', 'https://example.com/a.ts'])(
    'keeps the link to %s',
    (href) => {
      expect(render(`[text](${href})`)).toContain(`<p><a href="${href}">text</a></p>`);
    },
  );
});

describe('the navigation', () => {
  const sections = sectionsOf(`# Manual

- [Before the first section](safety.md)

## Terms

- A [fencing token](safety.md#fencing-tokens) is a number.

## Basics & more

- [The \`<key>\`
  option](guide/keys.md): see also [errors](guide/errors.md)
- [The tests](../test/README.md)

[A paragraph](sql.md)

## Operations

- [Fencing tokens](safety.md#fencing-tokens)
- **[Safety](safety.md)**
`);

  it('has the list items of the contents that begin with a link to a served page', () => {
    expect(sections).toEqual([
      {
        title: 'Basics & more',
        entries: [
          {
            label: 'The <key> option',
            path: 'docs/guide/keys.md',
            hash: '',
            text: 'The <key> option: see also errors',
          },
        ],
      },
      {
        title: 'Operations',
        entries: [
          { label: 'Fencing tokens', path: 'docs/safety.md', hash: '#fencing-tokens', text: 'Fencing tokens' },
          { label: 'Safety', path: 'docs/safety.md', hash: '', text: 'Safety' },
        ],
      },
    ]);
  });

  it.each([
    ['docs/safety.md', 'Operations', 'Safety'],
    ['docs/guide/keys.md', 'Basics &amp; more', 'The &lt;key&gt; option'],
    ['docs/README.md', 'Basics &amp; more', 'Contents'],
  ])('on %s, expands "%s" and marks "%s"', (path, section, label) => {
    const html = renderNavigation(sections, path);
    expect(capturesOf(/<details open>\s*<summary>([^<]+)/g, html)).toEqual([section]);
    expect(capturesOf(/aria-current="page">([^<]+)/g, html)).toEqual([label]);
  });
});
