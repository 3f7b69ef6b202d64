// One job or leader class with several objects in an application.
import { applyDecorators, Inject, Injectable, type ModuleMetadata, type Provider, type Type } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { Cron, Interval } from '@nestjs/schedule';
import { DistributedLock, Leader, OncePerTick } from 'nestlock';
import { boot, errorOf, log, moduleOf, withBackend } from './support';

const DAILY = Cron('0 3 * * *');
const JOB = [OncePerTick('import'), DAILY];

@Injectable()
class Client {
  constructor(@Inject('region') readonly region: unknown) {}
}

/** Defines a class that gets its settings through another provider. */
function classWith(decorators: unknown[]): Type {
  @Injectable()
  class Import {
    constructor(
      readonly client: Client,
      readonly moduleRef: ModuleRef,
    ) {}

    @applyDecorators(...(decorators as MethodDecorator[]))
    async run() {}
  }
  return Import;
}

const region = (useValue: unknown): Provider => ({ provide: 'region', useValue });

/** Lists the class in one static module for each of the providers of "region". */
function inModules(type: Type, ...regions: Provider[]): ModuleMetadata {
  return { imports: regions.map((provider) => moduleOf({ providers: [type, Client, provider] })) };
}

function fromFactories(type: Type): ModuleMetadata {
  const providerFor = (name: string) => ({ provide: name, useFactory: () => new type(new Client(name)) as object });
  return { providers: ['north', 'south'].map(providerFor) };
}

function start({ imports = [], providers = [] }: ModuleMetadata) {
  return boot({ imports: [withBackend().locks, ...imports], providers });
}

const REFUSAL = 'Several objects of Import share the key of Import.run, so only one of them would run it.';

describe.each<[string, unknown[], string]>([
  ['a job', JOB, 'a key function that reads "this"'],
  ['a leader', [Leader('import')], 'let each call locks.lead()'],
])('%s', (_, decorators, advice) => {
  it.each<[string, (type: Type) => ModuleMetadata]>([
    ['a factory for each region', fromFactories],
    ['two modules with different values', (type) => inModules(type, region('north'), region('south'))],
    ['two modules with different objects', (type) => inModules(type, region({ id: 1 }), region({ id: 2 }))],
    [
      'two modules that import different settings',
      (type) => {
        const settingsFor = (name: string) => moduleOf({ providers: [Client, region(name)], exports: [Client] });
        const featureFor = (name: string) => moduleOf({ imports: [settingsFor(name)], providers: [type] });
        return { imports: ['north', 'south'].map(featureFor) };
      },
    ],
  ])('is refused with %s', async (_name, provide) => {
    const error = await errorOf(start(provide(classWith(decorators))));
    expect(error).toMatchObject({ code: 'LOCK_CONFIG', message: expect.stringContaining(REFUSAL) });
    expect(error.message).toContain(advice);
  });

  it.each<[string, (type: Type) => ModuleMetadata]>([
    ['two modules with the same value', (type) => inModules(type, region('north'), region('north'))],
    ['two modules with equal objects', (type) => inModules(type, region({ id: 1 }), region({ id: 1 }))],
    [
      'two modules that import the same settings',
      (type) => {
        const settings = moduleOf({ providers: [Client, region('north')], exports: [Client] });
        return { imports: [1, 2].map(() => moduleOf({ imports: [settings], providers: [type] })) };
      },
    ],
    [
      'aliases',
      (type) => ({
        providers: [
          type,
          Client,
          region('north'),
          { provide: 'alias', useExisting: type },
          { provide: 'port', useFactory: (same: object) => same, inject: [type] },
          { provide: 'copy', useClass: type },
        ],
      }),
    ],
  ])('that is merely listed twice is accepted: %s', async (_name, provide) => {
    await start(provide(classWith(decorators)));
    expect(log.warnings).toEqual([]);
  });
});

it.each<[string, unknown[]]>([
  ['"once"', [DistributedLock('import', { once: '12h' }), DAILY]],
  ['"minHold"', [DistributedLock('import', { onBusy: 'skip', minHold: '57s' }), Interval(60_000)]],
])('a scheduled method with %s is refused with a factory for each region', async (_, decorators) => {
  await expect(start(fromFactories(classWith(decorators)))).rejects.toThrow(REFUSAL);
});

it.each<[string, unknown[]]>([
  ['a job with a key function', [OncePerTick(() => 'import'), DAILY]],
  ['a job with a placeholder', [OncePerTick('import:{0}', { period: '1h' })]],
  ['a scheduled method that waits for its lock', [DistributedLock('import', { waitTimeout: '1m' }), DAILY]],
  ['"once" without a schedule', [DistributedLock('import', { once: '12h' })]],
])('%s is accepted with a factory for each region', async (_, decorators) => {
  await start(fromFactories(classWith(decorators)));
  expect(log.warnings).toEqual([]);
});
