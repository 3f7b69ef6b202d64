import { type DynamicModule, Module } from '@nestjs/common';
import { APP_FILTER, APP_GUARD } from '@nestjs/core';
import type { Settings } from '../shop/settings';
import { LiveController } from './live.controller';
import { LiveService, SETTINGS } from './live.service';
import { ManualController } from './manual.controller';
import { NotFoundFilter } from './not-found.filter';
import { SameOriginGuard } from './same-origin.guard';

/** Provides the page at `/`, which compares two fleets of the shop, without and with locks. */
@Module({})
export class LiveModule {
  static forRoot(settings: Settings): DynamicModule {
    return {
      module: LiveModule,
      controllers: [LiveController, ManualController],
      providers: [
        LiveService,
        { provide: SETTINGS, useValue: settings },
        { provide: APP_GUARD, useClass: SameOriginGuard },
        { provide: APP_FILTER, useClass: NotFoundFilter },
      ],
    };
  }
}
