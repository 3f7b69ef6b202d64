import { type Excerpt, EXCERPTS } from './code-excerpts';

/** Returns the empty markup of a shop, which the script fills in. */
const shop = (id: string, title: string): string => `
    <section id="${id}" class="shop" aria-labelledby="${id}-title">
      <h2 id="${id}-title">${title}</h2>
      <p class="count"><strong>0</strong> tickets sold for 100 seats</p>
      <div class="seats" role="img" aria-label="No seats are sold yet."></div>
      <div class="failures" aria-live="polite"></div>
      <h3>Cron job: which instances ran each tick</h3>
      <ul class="instances" aria-label="Instances"></ul>
      <p class="reports">The job is scheduled every 2 seconds.</p>
    </section>`;

const escape = (text: string): string => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;');

const codeLine = (line: string): string =>
  `<span${/^@(DistributedLock|OncePerTick)\(/.test(line) ? ' class="lock"' : ''}>${escape(line)}</span>`;

const excerpt = ({ caption, lines }: Excerpt): string => `
      <figure>
        <figcaption>${escape(caption)}</figcaption>
        <pre><code>${lines.map(codeLine).join('')}</code></pre>
      </figure>`;

export const HTML = `<!doctype html>
<html lang="en">
<head>
  <meta charset="utf-8">
  <meta name="viewport" content="width=device-width">
  <title>nestlock: a ticket shop with and without locks</title>
  <link rel="icon" href="data:,">
  <link rel="stylesheet" href="/live/style.css">
  <script type="module" src="/live/script.js"></script>
</head>
<body>
  <main>
    <p class="brand">nestlock <a href="/manual/docs/README.md">Manual</a></p>
    <h1>100 seats, 300 buyers, 4 instances.</h1>
    <p class="lead">Two ticket shops run the same code and receive the same concurrent requests. Only one of them uses a distributed lock.</p>
    <div class="shops">
      ${shop('without', 'Without a lock')}
      ${shop('with', 'With nestlock')}
    </div>
    <div class="actions">
      <button id="rush" class="main" aria-disabled="true">Send 300 buyers again</button>
      <button id="crash" aria-disabled="true">Kill the instance that holds the lock</button>
      <p id="status" role="status">The instances are starting …</p>
    </div>
    <section aria-labelledby="code-title">
      <h2 id="code-title">The only difference is one decorator on each method.</h2>
      ${EXCERPTS.map(excerpt).join('')}
    </section>
  </main>
</body>
</html>
`;
