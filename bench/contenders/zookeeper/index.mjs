/**
 * The Java contenders, which CuratorBench.java implements. Each Node.js contender is a file in this folder that exports
 * `create(address, { ttl })`, which returns `{ run(key, section) }`.
 */
export const javaLibraries = { curator: 'curator', 'bare (Java)': 'bare' };

export const allContenders = () => [{ library: 'nestlock' }, { library: 'curator' }];
