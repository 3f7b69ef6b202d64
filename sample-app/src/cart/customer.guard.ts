import { type CanActivate, type ExecutionContext, Injectable, UnauthorizedException } from '@nestjs/common';

/** A request that {@link CustomerGuard} has accepted. */
export interface CustomerRequest {
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  user?: { readonly id: string };
}

/** Trusts the `x-customer` header. Replace this guard with real authentication. */
@Injectable()
export class CustomerGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    const request = context.switchToHttp().getRequest<CustomerRequest>();
    const id = request.headers['x-customer'];
    if (typeof id !== 'string' || !/^[\w-]{1,64}$/.test(id)) {
      throw new UnauthorizedException('Set the header x-customer to your id: letters, digits, "_" and "-".');
    }
    request.user = { id };
    return true;
  }
}
