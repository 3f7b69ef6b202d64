// Reads the files of sample-app/recipes, to which the guides link.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Block, root } from './pages';

const FOLDER = 'sample-app/recipes';

/** Reads a file as a code block, which names its place in a reader's project. */
export function readRecipe(name: string): Block {
  const path = `${FOLDER}/${name}`;
  const text = `// src/${name}\n${readFileSync(join(root, path), 'utf8')}`;
  return { page: FOLDER, lang: 'ts', text, line: 0, notes: new Map(), where: path };
}

export const readRecipes = (): Block[] => readdirSync(join(root, FOLDER)).map(readRecipe);
