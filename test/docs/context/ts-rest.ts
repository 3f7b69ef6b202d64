import { initContract } from '@ts-rest/core';

const c = initContract();

export const contract = c.router({
  restart: { method: 'POST', path: '/devices/:id', body: c.noBody(), responses: { 201: c.type<{ device: string }>() } },
});
export declare function restart(id: string): Promise<{ device: string }>;
