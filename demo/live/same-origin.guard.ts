import type { IncomingMessage } from 'node:http';
import { type CanActivate, type ExecutionContext, ForbiddenException, Injectable } from '@nestjs/common';

/**
 * Rejects cross-origin requests other than GET and HEAD, to prevent cross-site request forgery: any page in the user's browser can send
 * a POST to a loopback address without a CORS preflight.
 * Requests without the `Sec-Fetch-Site` and `Origin` headers, such as requests from curl, are allowed.
 */
@Injectable()
export class SameOriginGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    const { method, headers } = context.switchToHttp().getRequest<IncomingMessage>();
    if (method === 'GET' || method === 'HEAD') return true;
    // Prefer Sec-Fetch-Site, which also works behind a proxy that rewrites Host. Fall back to comparing Origin with Host, because
    // browsers send Sec-Fetch-Site only to HTTPS and loopback addresses.
    const { 'sec-fetch-site': site, origin, host } = headers;
    if (site ? site === 'same-origin' : origin === undefined || origin === `http://${host}`) return true;
    throw new ForbiddenException('Cross-origin requests are not allowed.');
  }
}
