// The real MongoDB backend on a simulated collection. The package mingo evaluates the backend's filters, updates and pipelines.
import { Aggregator } from 'mingo/aggregator';
import { Context } from 'mingo/core';
import * as expressions from 'mingo/operators/expression';
import { $addFields, $facet, $limit, $match, $replaceRoot, $set, $unset } from 'mingo/operators/pipeline';
import { $and, $eq, $exists, $gt, $gte, $in, $lt, $ne, $or } from 'mingo/operators/query';
import { update } from 'mingo/updater';
import type { LockBackend } from '../../../lib/core/backend';
import { setBatchesForced } from '../../support/forced-batches';
import type { Process } from '../process';
import type { World } from '../world';
import { Database, type Row } from './database';
import { backendOf } from './store';

type Document = Partial<Row> & Record<string, any>;

const EXPRESSIONS =
  '$add $and $arrayElemAt $arrayToObject $concatArrays $cond $filter $gt $ifNull $in $let $literal $lte $map ' +
  '$mergeObjects $multiply $not $objectToArray $or $size $toDouble';

/** Implements `$max` or `$min`. Unlike MongoDB, mingo does not ignore missing values. */
const ofNumbers =
  (choose: (...numbers: number[]) => number) =>
  (...[values]: unknown[]) => {
    const numbers = (values as unknown[]).filter((value) => typeof value === 'number');
    return numbers.length > 0 ? choose(...numbers) : null;
  };

/** Registers only the operators that the backend uses, because registering all of mingo's operators makes requests several times slower. */
const context = Context.init({
  accumulator: { $max: ofNumbers(Math.max), $min: ofNumbers(Math.min) },
  expression: Object.fromEntries(EXPRESSIONS.split(' ').map((name) => [name, (expressions as any)[name]])),
  pipeline: { $addFields, $facet, $limit, $match, $replaceRoot, $set, $unset },
  query: { $and, $eq, $exists, $gt, $gte, $in, $lt, $ne, $or },
});
const aggregate = (documents: Iterable<Document>, pipeline: any[]) =>
  new Aggregator(pipeline, { context }).run<Document>([...documents]);

/** Deep-copies a value, as sending it to the server would, and converts dates and `$$NOW` to numbers of ms. */
function plain<T>(value: T, now: number): T {
  const json = JSON.stringify(value).replaceAll('"$$NOW"', String(Math.floor(now / 1_000)));
  return JSON.parse(json.replace(/"\d{4}-\d\d-\d\dT[^"]+"/g, (date) => String(Date.parse(date.slice(1, -1))))) as T;
}

export class MongoStore extends Database<Document> {
  override commandTimeout = 25_000;

  /** @param isReplicaSet - whether the server has change streams */
  constructor(
    world: World,
    private readonly isReplicaSet: boolean,
  ) {
    super(world);
  }

  connect(owner: Process): LockBackend {
    // An earlier program may have forced batches in this copy of nestlock.
    setBatchesForced(owner.copy.get('backends/kit/lease/batcher', 'Batcher'), false);

    const send = <T>(name: string, args: unknown[], run: (now: number, ...args: any[]) => T | Error): Promise<T> =>
      this.request(owner, [name, args.flat()[0]], (now) => run(now, ...plain(args, now)));
    const cursor = (...args: Parameters<typeof send>) => ({ toArray: () => send(...args) });
    const updateOne = (...args: unknown[]) => send('update', args, (_, ...[a, b, c]) => this.#update(a, b, c));
    const findOneAndUpdate = async (filter: unknown, pipeline: unknown, options: { includeResultMetadata?: true }) => {
      const result = await updateOne(filter, pipeline, options);
      return options.includeResultMetadata ? result : (result.value ?? null); // the previous release sets this option
    };
    const isMatched = ({ updateOne: one }: Document) => (this.#update(one.filter, one.update) as any).matchedCount;
    const collection = {
      createIndex: () => send('createIndex', [], () => null),
      updateOne,
      findOneAndUpdate,
      bulkWrite: (all: unknown[]) =>
        send('bulkWrite', [all], (_, list) => ({ matchedCount: list.filter(isMatched).length })),
      findOne: ({ _id }: Document) => send('findOne', [_id], () => this.rows.get(_id) ?? null),
      find: (filter: unknown) =>
        cursor('find', [filter], (_, query) => aggregate(this.rows.values(), [{ $match: query }])),
      aggregate: (stages: unknown) =>
        cursor('aggregate', [stages], (_, pipeline) => aggregate(this.rows.values(), pipeline)),
      watch: () => this.#watch(owner),
    };
    const hello = (now: number) => ({ localTime: Math.floor(now / 1_000), setName: this.isReplicaSet ? 'set' : null });
    const db = { collection: () => collection, command: () => send('hello', [], hello) };
    const succeed = async () => undefined;
    const client = { connect: succeed, close: succeed, on: succeed, options: { hosts: [] } };
    const target = { client, db: () => db };
    const settings = { target, collection: 'nestlock', commandTimeout: this.commandTimeout };
    const open = () => owner.copy.get('backends/mongodb/store', 'mongoStore')(settings);
    return Object.assign(backendOf(owner, 'mongodb', open), { renewsAfter: 0.1 });
  }

  #update(filter: Document, changes: any, { upsert = false } = {}): Document | Error {
    const _id = filter['_id'] as string;
    const before = this.rows.get(_id);
    const isMatch = before !== undefined && aggregate([before], [{ $match: filter }]).length > 0;
    if (!isMatch && !upsert) return { matchedCount: 0, upsertedCount: 0 };
    if (!isMatch && before) return Object.assign(new Error('duplicate key'), { code: 11_000 });
    // A new document starts with `purgeAt: 0`, because mingo's update operator `$max` does not ignore a missing field.
    let value: Document = plain(before ?? { _id, purgeAt: 0 }, 0);
    if (Array.isArray(changes)) value = aggregate([value], changes)[0]!;
    else update(value, changes);
    this.rows.put(_id, value);
    if (before?.awaited && !value.awaited) this.notify(_id);
    return { matchedCount: Number(isMatch), upsertedCount: Number(!isMatch), value };
  }

  /** Simulates a change stream that reports each release of a lock that has waiters. */
  #watch(owner: Process): object {
    const changes: object[] = [];
    let [stop, wake] = [undefined as (() => void) | undefined, (): void => undefined];
    const close = async (): Promise<void> => void ((stream.closed = true), stop?.(), wake());
    const onChange = (_id: string): void => void (changes.push({ documentKey: { _id } }), wake());
    const open = () => void (stream.closed || (stop = this.listen(owner, onChange, close)));
    const tryNext = async () => {
      if (!this.isReplicaSet) throw new Error('Change streams need a replica set');
      if (!stop) await this.request(owner, ['watch'], open);
      else if (changes.length === 0)
        await new Promise<void>((resolve) => this.world.at(owner.arrival('reply') + 1_000, owner, (wake = resolve)));
      return changes.shift() ?? null;
    };
    const stream = { closed: false, close, tryNext };
    return stream;
  }
}
