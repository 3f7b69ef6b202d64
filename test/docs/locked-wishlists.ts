import { type Block, blockWith, readPage } from './pages';

const PAGE = 'docs/getting-started.md';

/** Returns the tutorial's controller with the lines that its `diff` block adds. */
export function lockedWishlists(): Block {
  const controller = blockWith(PAGE, '// src/wishlists.controller.ts');
  const diff = readPage(PAGE).blocks.find(({ lang }) => lang === 'diff')!;

  const withoutMarkers = (text: string): string => text.replace(/^[ +]/gm, '');
  const before = withoutMarkers(diff.text.replace(/^\+.*\n/gm, ''));
  const after = withoutMarkers(diff.text);
  if (!controller.text.includes(before)) throw new Error(`Expected ${diff.where} to match ${controller.where}`);

  return { ...controller, text: controller.text.replace(before, after) };
}
