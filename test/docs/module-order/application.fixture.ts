// Runs as a child process of module-order.test.ts. Closes an application while its work is running, and reports the results.
import '../../compat/nest-version';
import 'reflect-metadata';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { getQueueToken, Processor, WorkerHost } from '@nestjs/bullmq';
import { Global, Injectable, Module, type ModuleMetadata, type Type } from '@nestjs/common';
import { ModuleRef, NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { TypeOrmModule } from '@nestjs/typeorm';
import type { Queue } from 'bullmq';
import { DataSource } from 'typeorm';
import * as nestlock from '../../../lib';
import { DistributedLock, Leader, type Leadership, LockModule, LockService, OncePerTick } from '../../../lib';
import * as nestlockRedis from '../../../lib/backends/redis';
import { until } from '../../support/servers/until';

export interface Arrangement {
  /** The compiled example that exports `AppModule`. */
  readonly appModule: string;
  /** Replaces `TypeOrmModule` with the application's own database module. */
  readonly hasOwnDatabase?: boolean;
  /** Adds a named module before the default module. The work uses the locks of both. */
  readonly hasNamedModule?: boolean;
  /** The place of a global module that uses locks. */
  readonly globalModule: 'root' | 'first' | 'last';
  /** Adds a leader that publishes to the queue, and says whether its `onModuleDestroy` waits for that work. */
  readonly outbox?: { readonly isAwaited: boolean };
}

/** For each kind of work, "succeeded" or its error. */
export type Results = Partial<Record<'queue' | 'cron' | 'leader' | 'outbox', string>>;

const arrangement = JSON.parse(process.argv[3]!) as Arrangement;
const started = new Set<keyof Results>();
const results: Results = {};
const closing = new Set<object>();

/** Adds the object to `closing` when its `close()` is called. */
function observeClose(object: { close(): Promise<void> }): void {
  const close = object.close.bind(object);
  object.close = () => {
    closing.add(object);
    return close();
  };
}

@Injectable()
class Work {
  constructor(private readonly dataSource: DataSource) {}

  /** Waits until `owner` begins to close, and then uses a lock and the database. */
  async runWhileClosing(kind: keyof Results, owner: object): Promise<void> {
    started.add(kind);
    await until('the shutdown', () => closing.has(owner));
    results[kind] = await this.query().catch(String);
  }

  @DistributedLock('query', { waitTimeout: '1m' })
  @DistributedLock('ledger', { waitTimeout: '1m', instance: arrangement.hasNamedModule ? 'ledger' : undefined })
  async query(): Promise<string> {
    await this.dataSource.query('SELECT 1');
    return 'succeeded';
  }
}

@Processor('invoices')
class Invoices extends WorkerHost {
  constructor(
    private readonly work: Work,
    private readonly locks: LockService,
  ) {
    super();
  }

  async process() {
    await this.work.runWhileClosing('queue', this.worker);
  }

  @Cron('* * * * * *')
  @OncePerTick('reminders')
  async remind() {
    if (!started.has('cron')) await this.work.runWhileClosing('cron', this.locks);
  }

  @Leader('relay')
  async relay() {
    await this.work.runWhileClosing('leader', this.locks);
  }
}

@Injectable()
class Outbox {
  private relay?: Leadership;

  constructor(
    private readonly moduleRef: ModuleRef,
    private readonly locks: LockService,
  ) {}

  onApplicationBootstrap() {
    this.relay = this.locks.lead('outbox', ({ signal }) => this.publishAfter(signal));
  }

  async onModuleDestroy() {
    if (arrangement.outbox!.isAwaited) await this.relay?.stop();
  }

  /** Adds a job to the queue in a step that outlasts the signal. */
  private async publishAfter(signal: AbortSignal): Promise<void> {
    const queue = this.moduleRef.get<Queue>(getQueueToken('invoices'), { strict: false });
    started.add('outbox');
    await once(signal, 'abort');

    if (arrangement.outbox!.isAwaited) await sleep(500);
    else await until('the shutdown of the locks', () => closing.has(this.locks));
    results.outbox = await queue.add('send', {}, { delay: 3_600_000 }).then(() => 'succeeded', String);
  }
}

@Module({ providers: arrangement.outbox ? [Work, Invoices, Outbox] : [Work, Invoices] })
class InvoicesModule {}

@Injectable()
class Tokens {
  @DistributedLock('token')
  async refresh() {}
}

@Global()
@Module({ providers: [Tokens] })
class TokensModule {}

const connect = () => new DataSource({ type: 'postgres', url: process.env['DATABASE_URL']! }).initialize();

@Global()
@Module({ providers: [{ provide: DataSource, useFactory: connect }], exports: [DataSource] })
class DatabaseModule {
  constructor(private readonly dataSource: DataSource) {}

  async onApplicationShutdown() {
    await this.dataSource.destroy();
  }
}

type Imports = NonNullable<ModuleMetadata['imports']>;

const importsOf = (module: object) => (Reflect.getMetadata('imports', module) ?? []) as Imports;

const indexOf = (imports: Imports, module: Type) =>
  imports.findIndex((each) => 'module' in each && each.module === module);

function addNamedModule(imports: Imports): void {
  const index = indexOf(imports, LockModule);
  const backend = nestlockRedis.redisBackend({ url: process.env['REDIS_URL']!, commandTimeout: '1m' });
  void imports.splice(index, 0, LockModule.forRoot({ instance: 'ledger', backend, shutdownTimeout: '5m' }));
}

function exportsOf(code: string): Record<string, Type> {
  const sources: Record<string, unknown> = { nestlock, 'nestlock/redis': nestlockRedis };
  const exported = {};
  new Function('require', 'exports', code)((id: string) => sources[id] ?? module.require(id), exported);
  return exported;
}

function createRootModule({ appModule, hasOwnDatabase, hasNamedModule, globalModule }: Arrangement): Type {
  const root = exportsOf(appModule)['AppModule']!;
  const imports = importsOf(root);

  if (hasOwnDatabase) imports[indexOf(imports, TypeOrmModule)] = DatabaseModule;
  if (hasNamedModule) addNamedModule(imports);
  if (!appModule.includes('ScheduleModule')) imports.push(ScheduleModule.forRoot());
  imports.push(InvoicesModule);

  if (globalModule === 'first') imports.unshift(TokensModule);
  if (globalModule === 'last') imports.push(TokensModule);
  if (globalModule === 'root') {
    Global()(root);
    Module({ providers: [Tokens] })(root);
  }
  return root;
}

async function main(): Promise<void> {
  const root = createRootModule(arrangement);
  const kindsOfWork = arrangement.outbox ? 4 : 3;
  const app = await NestFactory.createApplicationContext(root, { logger: ['error'], abortOnError: false });
  observeClose(app.get(LockService));
  observeClose(app.get(Invoices).worker);

  await app.get<Queue>(getQueueToken('invoices')).add('send', {});
  await until('all work to start', () => started.size === kindsOfWork);
  await app.close();
  await until('all work to end', () => Object.keys(results).length === kindsOfWork);
  process.send!(results);
}

void main();
