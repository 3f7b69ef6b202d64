import type { INestApplication } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { ManualController } from '../../demo/live/manual.controller';
import { readPages } from '../../demo/live/manual/files';
import { SearchIndex } from '../../demo/live/manual/search-index';
import { renderSearchPage } from '../../demo/live/manual/search-page';
import { nonEmpty } from '../support/non-empty';

const indexOf = (pages: Record<string, string>) => new SearchIndex(new Map(Object.entries(pages)));

const resultLinksOf = (html: string): string[] => [...html.matchAll(/<h2><a href="([^"]+)"/g)].map(([, url]) => url!);

describe('the search index', () => {
  const pathsFound = (pages: Record<string, string>, query: string): string[] =>
    indexOf(pages)
      .search(query)
      .map(({ path }) => path);

  it('finds a section, with its page title, heading and anchor', () => {
    const index = indexOf({ 'docs/a.md': '# Jobs\n\nIntro.\n\n## Use `ttl`\n\nA *lease* ends.\n\n## Other\n\nText.' });
    expect(index.search('lease')).toMatchObject([
      { path: 'docs/a.md', title: 'Jobs', heading: 'Use ttl', anchor: 'use-ttl', text: 'A lease ends.' },
    ]);
  });

  it.each([
    ['a table', '| Option |\n| - |\n| `maxHold` |'],
    ['a code block', '```ts\ntype A = Pick<maxHold>;\n```'],
    ['a heading', '## `maxHold`'],
  ])('finds a name in %s, regardless of case', (_, text) => {
    expect(pathsFound({ 'docs/a.md': text }, 'MAXHOLD')).toEqual(['docs/a.md']);
  });

  it('finds the beginning of a name', () => {
    expect(pathsFound({ 'docs/a.md': 'LockTimeoutError' }, 'LockTime')).toEqual(['docs/a.md']);
  });

  it.each([
    ['streaming', 'A stream.'],
    ['scheduling', 'A scheduled job.'],
    ['caching', 'The cache.'],
    ['retry', 'Three retries.'],
    ['timeouts', 'Set `waitTimeout`.'],
    ['timeout errors', 'Catch `LockTimeoutError`.'],
    ['transactio', 'A transaction.'],
  ])('for "%s", finds "%s"', (query, text) => {
    expect(pathsFound({ 'docs/a.md': text, 'docs/b.md': 'Other text.' }, query)).toEqual(['docs/a.md']);
  });

  it.each([
    ['sql', 'PostgreSQL'],
    ['waitTimeout', 'Wait for the timeout.'],
  ])('for "%s", does not find "%s"', (query, text) => {
    expect(pathsFound({ 'docs/a.md': text }, query)).toEqual([]);
  });

  it('ranks the form in the query above other forms of the word', () => {
    const pages = { 'docs/a.md': 'A stream.', 'docs/b.md': 'For streaming.' };
    expect(pathsFound(pages, 'streaming')).toEqual(['docs/b.md', 'docs/a.md']);
  });

  it('ranks a name above its scattered parts', () => {
    const pages = { 'docs/a.md': 'Timeout, wait.', 'docs/b.md': 'Set `waitTimeout`.' };
    expect(pathsFound(pages, 'wait timeout')).toEqual(['docs/b.md', 'docs/a.md']);
  });

  it('ranks the results for a plural like those for its singular', () => {
    const pages = { 'docs/a.md': 'Two tickets.', 'docs/b.md': '# Locks\n\n## The ticket\n\nText.' };
    expect(pathsFound(pages, 'ticket')).toEqual(['docs/b.md', 'docs/a.md']);
    expect(pathsFound(pages, 'tickets')).toEqual(['docs/b.md', 'docs/a.md']);
  });

  it('ranks a phrase that begins with a plural above its scattered words', () => {
    const pages = { 'docs/a.md': 'Run jobs.', 'docs/b.md': 'All jobs run.' };
    expect(pathsFound(pages, 'jobs run')).toEqual(['docs/b.md', 'docs/a.md']);
  });

  describe('for a kind of option', () => {
    const filler = 'word '.repeat(50);
    const headings = { 'docs/a.md': '# Delay\n\nA delay.', 'docs/b.md': '# Other\n\n## A delay\n\nText.' };

    it.each([
      ['a table row', (name: string) => `| Option | Effect |\n| - | - |\n| \`${name}\` | ${filler} |`],
      ['a list item', (name: string) => `- **\`${name}\`** is ${filler}`],
    ])('lists the options that %s defines after the best match, the most mentioned first', (_, define) => {
      const pages = {
        ...headings,
        'docs/start.md': define('startDelay'),
        'docs/retry.md': define('retryDelay'),
        'docs/mention.md': `Set \`retryDelay\`. ${filler}`,
      };
      expect(pathsFound(pages, 'delays')).toEqual([
        'docs/a.md',
        'docs/retry.md',
        'docs/start.md',
        'docs/b.md',
        'docs/mention.md',
      ]);
    });

    it('does not promote the only option that ends with the word', () => {
      const pages = { ...headings, 'docs/start.md': `- \`startDelay\` is ${filler}` };
      expect(pathsFound(pages, 'delay')).toEqual(['docs/a.md', 'docs/b.md', 'docs/start.md']);
    });
  });

  it('requires all words, each in any form', () => {
    const pages = { 'docs/a.md': 'Caching a cache.', 'docs/b.md': 'A cached stream.' };
    expect(pathsFound(pages, 'caching streams')).toEqual(['docs/b.md']);
  });

  it('ignores HTML comments', () => {
    expect(pathsFound({ 'docs/a.md': '<!-- hidden -->\n\nText.' }, 'hidden')).toEqual([]);
  });

  it('requires all words, and ranks the exact phrase first', () => {
    const pages = { 'docs/a.md': 'Run it.', 'docs/b.md': 'Once, run it.', 'docs/c.md': 'All such jobs run once.' };
    expect(pathsFound(pages, '"run once"')).toEqual(['docs/c.md', 'docs/b.md']);
  });

  it('falls back to some of the words if no section has all of them', () => {
    expect(pathsFound({ 'docs/a.md': 'A cron job.', 'docs/b.md': 'A lease.' }, 'cron duplicated')).toEqual([
      'docs/a.md',
    ]);
  });

  it.each(['docs/internals/a.md', 'CHANGELOG.md', 'CONTRIBUTING.md', 'RELEASING.md', 'bench/a.md'])(
    'ranks %s below a guide',
    (path) => {
      const pages = { [path]: '# maxHold\n\nmaxHold', 'docs/guide/a.md': '# Guide\n\nYou can also set maxHold.' };
      expect(pathsFound(pages, 'maxHold')).toEqual(['docs/guide/a.md', path]);
    },
  );
});

describe('the first result in the manual', () => {
  const index = new SearchIndex(readPages());

  it.each([
    ['DistributedLock', 'guide/decorator'],
    ['OncePerTick', 'guide/cron'],
    ['cron job running multiple times', 'guide/cron'],
    ['test', 'guide/testing'],
    ['postgres', 'backends/postgres'],
    ['423', 'guide/errors'],
    ['redlock', 'guide/migrating-from-other-libraries'],
    ['stream', 'guide/streaming'],
    ['streaming', 'guide/streaming'],
    ['caching', 'guide/recipes'],
    ['wait timeout', 'guide/errors'],
    ['known limits', 'limits'],
  ])('for "%s" is on the page %s', (query, page) => {
    expect(index.search(query)[0]?.path).toBe(`docs/${page}.md`);
  });
});

it.each(['timeouts', 'timeout'])(
  'for "%s", one of the first three results in the manual shows waitTimeout',
  (query) => {
    const results = new SearchIndex(readPages()).search(query);
    expect(renderSearchPage(query, results.slice(0, 3))).toContain('<mark>waitTimeout</mark>');
  },
);

describe('the page of search results', () => {
  const render = (text: string, query: string): string =>
    renderSearchPage(query, indexOf({ 'docs/a.md': text }).search(query));

  it('shows a short excerpt around the match', () => {
    const filler = 'word '.repeat(200);
    const html = render(`${filler} Lease ${filler}`, 'lease');
    expect(html).toMatch(/<p>… (word ){1,20}<mark>Lease<\/mark>( word){1,40} …<\/p>/);
  });

  it.each([
    ['caching', 'caches'],
    ['timeouts', 'waitTimeout'],
    ['waitTimeout', 'waitTimeout'],
    ['LockTime', 'LockTimeoutError'],
  ])('for "%s", shows and highlights "%s"', (query, word) => {
    const html = render(`${'word '.repeat(200)} ${word}`, query);
    expect(html).toContain(`word <mark>${word}</mark></p>`);
  });

  it('escapes the query, titles, headings and excerpts', () => {
    const html = render('# `<img>`\n\n## `<img>` 2\n\n`<img> & amp`', '"><img> amp');
    expect(html).not.toContain('<img>');
    expect(html).toContain('value="&quot;&gt;&lt;img&gt; amp"');
    expect(html).toContain('&lt;<mark>img</mark>&gt; &amp; <mark>amp</mark>');
  });

  it('says that nothing was found', () => {
    expect(render('Text.', 'lease')).toContain('No section contains');
  });
});

describe('GET /manual/search', () => {
  let app: INestApplication;
  let origin: string;

  const get = (path: string) => fetch(origin + path);
  const textOf = async (path: string) => (await get(path)).text();

  beforeAll(async () => {
    const module = await Test.createTestingModule({ controllers: [ManualController] }).compile();
    app = module.createNestApplication();
    await app.listen(0, '127.0.0.1');
    origin = await app.getUrl();
  });

  afterAll(() => app.close());

  it.each(['acquireWithin', 'maxHold', 'LockTimeoutError', 'run once'])(
    'finds "%s" in the user documentation first, and links to existing anchors',
    async (query) => {
      const html = await textOf(`/manual/search?q=${encodeURIComponent(query)}`);

      for (const url of nonEmpty(resultLinksOf(html).slice(0, 3), 'a result')) {
        const [path, anchor] = url.split('#');
        expect(path).not.toMatch(/internals|CHANGELOG|bench/);
        expect(await textOf(path!)).toContain(` id="${anchor}"`);
      }
    },
  );

  it.each([
    ['missing', ''],
    ['empty', 'q='],
    ['repeated', 'q=a&q=b'],
    ['nested', 'q[a]=b'],
    ['only punctuation', 'q=(*%5C'],
    ['badly encoded', 'q=%E0%A4%A'],
    ['the name of an inherited property', 'q=constructor'],
    ['very long', `q=${'lock+'.repeat(2000)}`],
  ])('responds with a page if the query is %s', async (_, query) => {
    const response = await get(`/manual/search?${query}`);
    expect(response.status).toBe(200);
    expect(response.headers.get('content-security-policy')).toContain("default-src 'none'");
    expect(await response.text()).toContain('<h1>Search</h1>');
  });
});
