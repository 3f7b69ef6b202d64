import { type ExecutionContext, createParamDecorator } from '@nestjs/common';
import type { CustomerRequest } from './customer.guard';

export const Customer = createParamDecorator((_: unknown, context: ExecutionContext) => {
  return context.switchToHttp().getRequest<CustomerRequest>().user?.id;
});
