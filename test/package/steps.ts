import type { Block, Page } from '../docs/pages';

/** Returns the lines of a shell block, without its comment lines. */
export function commandsIn({ text }: Block): string[] {
  const lines = text.trimEnd().split('\n');
  return lines.filter((line) => !line.startsWith('#'));
}

/** Returns the commands of the block that follows a marker such as `<!-- step: install -->`. */
export function commandsOf(page: Page, step: string): string[] {
  const block = page.blocks.find(({ notes }) => notes.get('step') === step);
  if (!block) throw new Error(`Expected ${page.path} to have a block with <!-- step: ${step} -->`);
  return commandsIn(block);
}
