// Serves one Nest route: `node app.mjs <library> <Redis URL> [--interceptor]`. The flag adds a global interceptor that does nothing.
// Answers every message with its port and its CPU time so far, in µs.
import 'reflect-metadata';
import { Controller, Module, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';

const [library, url, flag] = process.argv.slice(2);
const { imports, decorators } = (await import(`./${library}.mjs`)).create(url);

class OrderController {
  async pay(id) {
    return { id };
  }
}
class AppModule {}

// JavaScript has no decorator syntax yet, so these lines make the calls that TypeScript would emit.
const { prototype } = OrderController;
const onMethod = [Post(':id/pay'), ...decorators, (target, name) => void Param('id')(target, name, 0)];
const descriptor = Object.getOwnPropertyDescriptor(prototype, 'pay');
Reflect.defineMetadata('design:paramtypes', [String], prototype, 'pay');
Object.defineProperty(prototype, 'pay', Reflect.decorate(onMethod, prototype, 'pay', descriptor));
Controller('orders')(OrderController);
Module({ imports, controllers: [OrderController] })(AppModule);

const app = await NestFactory.create(AppModule, { logger: ['error', 'warn'] });
if (flag === '--interceptor') app.useGlobalInterceptors({ intercept: (_, next) => next.handle() });
await app.listen(0, '127.0.0.1');
const { port } = app.getHttpServer().address();

process.on('message', () => {
  const { user, system } = process.cpuUsage();
  process.send({ result: { port, cpu: user + system } });
});
process.on('disconnect', () => process.exit());
process.send({ result: 'ready' });
