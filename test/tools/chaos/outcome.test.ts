import { type Entry, type Outcome, sectionsOf } from './history';
import { leftoversOf, missingWork } from './outcome';

afterEach(() => jest.restoreAllMocks());

describe('the check for leftovers', () => {
  it('reports an item that remains after a failed attempt to read the store', async () => {
    const leftovers = jest.fn().mockRejectedValueOnce(new Error('loading')).mockResolvedValue(['key']);
    expect(await leftoversOf({ leftovers }, 0)).toEqual(['left behind: key']);
  });

  it('waits for an item to disappear', async () => {
    const leftovers = jest.fn().mockResolvedValueOnce(['key']).mockResolvedValue([]);
    expect(await leftoversOf({ leftovers }, Infinity)).toEqual([]);
  });

  it('fails if the store cannot be read', async () => {
    let time = 0;
    jest.spyOn(performance, 'now').mockImplementation(() => (time += 100_000));
    const leftovers = () => Promise.reject(new Error('no such table'));
    await expect(leftoversOf({ leftovers }, 0)).rejects.toThrow('no such table');
  });
});

test('a run fails unless a critical section has succeeded', () => {
  const id = 'A.1';
  const asked: Entry = { what: 'asked', id, member: 'A', at: 0, keys: ['k'], shared: false, waits: true, deadline: 9 };
  const held: Entry = { what: 'held', id, at: 1, until: 9, tokens: ['1'] };
  const answered = (outcome: Outcome): Entry => ({ what: 'answered', id, at: 2, outcome });

  expect(missingWork(sectionsOf([asked, held, answered('done')]))).toEqual([]);
  expect(missingWork(sectionsOf([asked, held, answered('failed')]))).toHaveLength(1);
  expect(missingWork(sectionsOf([asked, answered('done')]))).toHaveLength(1);
  expect(missingWork([])).toHaveLength(1);
});
