import { createHash } from 'node:crypto';
import { execFile } from 'node:child_process';
import { access, mkdir, mkdtemp, readFile, readdir, rename, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { promisify } from 'node:util';
import manifest from '../../package.json';
import { cachedFolder } from './cached-folder';
import { cache, npm, root } from './npm';

/** The files and folders that go into the package. */
const PACKED = ['package.json', 'README.md', 'LICENSE', ...manifest.files];

/** Packs the package from dist/, which `npm run test:all` builds. Returns the path of the tarball, which all test files share. */
export async function pack(): Promise<string> {
  const name = `nestlock-${await digest()}.tgz`;
  const tarball = join(cache, name);
  const isCached = await access(tarball).then(
    () => true,
    () => false,
  );
  if (isCached) return tarball;
  await mkdir(cache, { recursive: true });
  const folder = await mkdtemp(join(cache, 'pack-'));
  try {
    await npm(['pack', '--silent', '--ignore-scripts', '--pack-destination', folder], root);
    const [packed] = await readdir(folder);
    if (packed === undefined) throw new Error('Expected npm pack to make a tarball, got none');
    await removeOldPackages(name);
    // An atomic rename, because another test file may be creating the same tarball at the same time.
    await rename(join(folder, packed), tarball);
    return tarball;
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** Extracts the tarball into a cached folder, and returns that folder. */
export function unpack(tarball: string): Promise<string> {
  return cachedFolder(basename(tarball, '.tgz'), (folder) =>
    promisify(execFile)('tar', ['-xzf', tarball, '-C', folder, '--strip-components=1']),
  );
}

async function removeOldPackages(current: string): Promise<void> {
  const isOld = (name: string) => name.startsWith('nestlock-') && !name.startsWith(basename(current, '.tgz'));
  const old = (await readdir(cache)).filter(isOld);
  await Promise.all(old.map((name) => rm(join(cache, name), { recursive: true, force: true })));
}

async function digest(): Promise<string> {
  const hash = createHash('sha256');
  for (const path of (await Promise.all(PACKED.map(filesIn))).flat().sort()) {
    hash
      .update(`${path}\0`)
      .update(await readFile(join(root, path)))
      .update('\0');
  }
  return hash.digest('hex').slice(0, 16);
}

/** Lists the files under `path`. Throws if dist/ is missing, because npm would silently pack without it. */
async function filesIn(path: string): Promise<string[]> {
  if (/\.\w+$|LICENSE/.test(path)) return [path];
  const entries = await readdir(join(root, path), { recursive: true, withFileTypes: true }).catch((cause) => {
    throw new Error(`Expected ${path} to be there. Run: npm run build`, { cause });
  });
  return entries
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name).slice(root.length + 1));
}
