/**
 * Throws if `lost` lists any breaking changes.
 *
 * @param otherwise - where to declare a breaking change as intended
 */
export function expectCompatible(lost: readonly string[], otherwise: string): void {
  if (lost.length === 0) return;
  throw new Error(
    `What is released is kept: programs that were written for a release work with every later one. This is not so here:\n\n` +
      `${lost.map((line) => `- ${line}\n`).join('')}\n` +
      `Keep it, with an alias, a default or a fallback. Or say in ${otherwise} that it is meant, with the reason, and write ` +
      `what to do instead in docs/upgrading.md.`,
  );
}
