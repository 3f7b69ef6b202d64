import { Controller, Injectable } from '@nestjs/common';

@Controller()
class AppController {}

@Injectable()
class AppService {}

/** Substitutes for the files that the Nest CLI generates, by the specifiers with which a page's `AppModule` imports them. */
export const GENERATED_FILES = {
  './app.controller.js': { AppController },
  './app.service.js': { AppService },
};
