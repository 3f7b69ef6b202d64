// Unit tests that hang, for ../hung-tests.test.ts.

test('never settles', () => new Promise(() => {}));

test('blocks the event loop', async () => {
  for (;;) await Promise.resolve();
});
