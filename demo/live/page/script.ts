/** The page's script. The script inserts all data from the server as text, never as HTML. */
export const SCRIPT = `
const find = (selector, parent = document) => parent.querySelector(selector);
const make = (name, count) => Array.from({ length: count }, () => document.createElement(name));
const plural = (count, word) => count + ' ' + word + (count === 1 ? '' : 's');

const seconds = (ms) => (ms < 1000 ? Math.round(ms) + ' ms' : (ms / 1000).toFixed(1) + ' s');

const labels = {
  starting: (name) => name + ' is starting',
  running: (name) => 'instance ' + name,
  down: (name) => name + ' is down',
};

const shops = ['without', 'with'].map((id) => {
  const shop = find('#' + id);
  const seats = make('i', 100);
  find('.seats', shop).append(...seats);
  const instances = make('li', 4).map((row, index) => {
    const label = document.createElement('span');
    const ticks = make('i', 8);
    label.textContent = labels.starting(index + 1);
    row.append(label, ...ticks);
    return { row, label, ticks };
  });
  find('.instances', shop).append(...instances.map(({ row }) => row));
  return { id, shop, seats, instances };
});

function draw({ id, shop, seats, instances }, view) {
  const sold = view.tickets.reduce((sum, tickets) => sum + tickets, 0);
  find('.count strong', shop).textContent = sold;
  find('.seats', shop).ariaLabel = plural(view.tickets.filter((tickets) => tickets > 1).length, 'seat') + ' sold more than once';
  seats.forEach((seat, i) => {
    const tickets = view.tickets[i] ?? 0;
    seat.className = tickets > 1 ? 'twice' : tickets === 1 ? 'sold' : '';
    seat.textContent = tickets > 1 ? tickets : '';
  });
  drawFailures(find('.failures', shop), view.failures);
  instances.forEach(({ row, label, ticks }, i) => {
    const { name, state, reports } = view.instances[i];
    row.className = state;
    label.textContent = labels[state](name);
    ticks.forEach((tick, t) => (tick.className = reports[t] ? 'sent' : ''));
  });
  const due = view.instances[0].reports.length;
  const sent = view.instances.flatMap(({ reports }) => reports).filter(Boolean).length;
  if (due > 0) {
    const times = document.createElement('strong');
    times.textContent = plural(sent, 'time');
    find('.reports', shop).replaceChildren('The job was scheduled ' + plural(due, 'time') + ' and ran ', times, '.');
  }
}

function drawFailures(parent, failures) {
  if (parent.textContent === failures.join('')) return;
  parent.replaceChildren(...failures.map((textContent) => Object.assign(document.createElement('p'), { textContent })));
}

function say(text) {
  if (find('#status').textContent !== text) find('#status').textContent = text;
}

function enable(id, enabled) {
  find(id).ariaDisabled = String(!enabled);
}

function show({ phase, problem, store, crash, ...views }) {
  document.body.className = '';
  find('#with-title').textContent = 'With nestlock' + (store ? ' (store: ' + store + ')' : '');
  for (const shop of shops) draw(shop, views[shop.id]);
  enable('#rush', phase === 'open');
  enable('#crash', phase === 'open' && views.with.instances.every(({ state }) => state === 'running'));
  say(problem ?? (crash ? describe(crash) : news[phase](views.without)));
}

const news = {
  starting: () => 'The instances are starting …',
  selling: () => 'The sale is in progress …',
  open: ({ tickets }) => {
    const seatless = tickets.reduce((sum, count) => sum + Math.max(0, count - 1), 0);
    return 'Without a lock, ' + plural(seatless, 'buyer') + ' paid for a seat that was already sold.';
  },
};

function describe({ killed, next }) {
  const then = next ? 'Instance ' + next.name + ' continued the sale after ' + seconds(next.pause) + '.' : 'The other instances are waiting.';
  return 'Instance ' + killed + ' was killed while it held the lock. ' + then;
}

function listen() {
  const source = new EventSource('/live');
  source.onmessage = ({ data }) => show(JSON.parse(data));
  source.onerror = () => {
    document.body.className = 'away';
    enable('#rush', false);
    enable('#crash', false);
    say('The server is unavailable. This page reconnects automatically.');
    if (source.readyState === EventSource.CLOSED) setTimeout(listen, 1000);
  };
}

for (const id of ['rush', 'crash']) {
  find('#' + id).onclick = ({ target }) => {
    if (target.ariaDisabled === 'false') void fetch('/live/' + id, { method: 'POST' });
  };
}
listen();
`;
