import { initContract } from '@ts-rest/core';

const c = initContract();

export const contract = c.router({
  reserve: { method: 'POST', path: '/seats/:id', body: c.noBody(), responses: { 201: c.type<{ seat: string }>() } },
});
export declare function reserve(id: string): Promise<{ seat: string }>;
