import type { IncomingMessage } from 'node:http';
import { type CanActivate, type ExecutionContext, ForbiddenException, Injectable } from '@nestjs/common';

/**
 * Prevents cross-site request forgery. Listening on loopback is not enough: any page in the user's browser can send a POST there,
 * without a CORS preflight. Clients other than browsers, such as curl, send neither header and are allowed.
 */
@Injectable()
export class SameOriginGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    const { method, headers } = context.switchToHttp().getRequest<IncomingMessage>();
    if (method === 'GET' || method === 'HEAD') return true;
    // Sec-Fetch-Site also works behind a proxy that rewrites Host, but browsers send it only to HTTPS and loopback addresses.
    const { 'sec-fetch-site': site, origin, host } = headers;
    if (site ? site === 'same-origin' : origin === undefined || origin === `http://${host}`) return true;
    throw new ForbiddenException('Cross-origin requests are not allowed.');
  }
}
