// Leaders and catch-up runs start in the last module. If the root module is global, another module is the last.
import { Global, Inject, Injectable, Module, type ModuleMetadata, Scope, type Type } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { Leader, LockModule, memoryBackend } from 'nestlock';
import { advanceTo, DAILY, DAY, fleet, HOUR, MINUTE, SECOND, TICK } from './job-fleet';
import { boot, moduleOf, settle, until, withBackend } from './support';

const steps: string[] = [];
beforeEach(() => {
  steps.length = 0;
});

@Injectable()
class Mailer {}

@Injectable()
class Relay {
  constructor(readonly mailer: Mailer) {}

  @Leader('relay')
  relay() {
    steps.push('leader starts');
  }
}

const MailModule = moduleOf({ providers: [Mailer], exports: [Mailer] });

/** Creates a global root module. Its leader injects from the last import, which makes that import start early. */
function globalRoot({ imports = [], providers = [] }: ModuleMetadata): Type {
  @Global()
  @Module({ imports: [...imports, MailModule], providers: [...providers, Relay] })
  class AppModule {}
  return AppModule;
}

function withProviderHook(hook: () => Promise<void>): Type {
  return moduleOf({ providers: [{ provide: 'hook', useValue: { onApplicationBootstrap: hook } }] });
}

function withClassHook(hook: () => Promise<void>): Type {
  @Module({})
  class TemplatesModule {
    onApplicationBootstrap = hook;
  }
  return TemplatesModule;
}

describe('with a global root module, a leader', () => {
  it('starts after the providers of all modules', async () => {
    const templates = withProviderHook(async () => {
      await settle();
      steps.push('hook ends');
    });
    await boot(globalRoot({ imports: [withBackend().locks, templates] }));

    await until(() => steps.length === 2);
    expect(steps).toEqual(['hook ends', 'leader starts']);
  });

  it("starts although the last module's class waits for the leader", async () => {
    const waiting = withClassHook(async () => {
      await until(() => steps.length > 0);
      steps.push('hook ends');
    });
    await boot(globalRoot({ imports: [withBackend().locks, waiting] }));

    expect(steps).toEqual(['leader starts', 'hook ends']);
  });
});

describe('with a global root module, a catch-up run', () => {
  /** Boots an hour after a missed tick. Returns the number of catch-up runs after the boot, and a minute later. */
  async function countRunsWith(lastModule: Type) {
    const backend = memoryBackend();
    const jobs = fleet(DAILY, { catchUp: '6h' }, backend);
    const { stop } = await jobs.deploy(-SECOND);
    await advanceTo(SECOND);
    await stop();
    jobs.runs.length = 0;

    jest.setSystemTime(TICK + DAY + HOUR);
    const imports = [LockModule.forRoot({ backend }), ScheduleModule.forRoot(), lastModule];
    await boot(globalRoot({ imports, providers: [jobs.Job] }));
    const afterBoot = jobs.runs.length;

    await advanceTo(DAY + HOUR + 2 * MINUTE);
    return { afterBoot, later: jobs.runs.length };
  }

  it.each([
    ['provider', withProviderHook],
    ['class', withClassHook],
  ])("waits for the hook of the last module's %s", async (_, withHook) => {
    const slow = withHook(() => advanceTo(DAY + HOUR + MINUTE));
    expect(await countRunsWith(slow)).toEqual({ afterBoot: 0, later: 1 });
  });

  it("starts although Nest calls no hook of the last module's class", async () => {
    @Module({ providers: [{ provide: 'tenant', scope: Scope.REQUEST, useFactory: () => 'a' }] })
    class TenantModule {
      constructor(@Inject('tenant') readonly tenant: string) {}
    }
    expect(await countRunsWith(TenantModule)).toEqual({ afterBoot: 0, later: 1 });
  });
});
