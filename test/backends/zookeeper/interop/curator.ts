import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { realpathSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { cachedFolder } from '../../../package/cached-folder';
import { file, program } from '../../../support/servers/program';
import { LockWorker, type WorkerOptions } from './worker';

/** Finds the Java compiler, Curator's jar (whose manifest lists its dependencies), and the jar of a logger. */
export async function javaWithCurator(): Promise<{ compiler: string; jar: string; logger: string }> {
  const compiler = await program('javac', 'default-jdk-headless');
  const jar = await file('/usr/share/java/curator-recipes.jar', 'libcurator-recipes-java');
  const logger = await file('/usr/share/java/slf4j-simple.jar', 'libslf4j-java');
  return { compiler, jar, logger };
}

/** Compiles CuratorWorker.java, and returns the output folder. The folder is cached, because compiling is the slowest part of a start. */
async function compiledWorker(compiler: string, jar: string): Promise<string> {
  const source = join(__dirname, 'CuratorWorker.java');
  const digest = createHash('sha1')
    .update(compiler) // the path contains the compiler's version
    .update(await readFile(source))
    .digest('hex');
  return cachedFolder(`curator-${digest}`, (made) => promisify(execFile)(compiler, ['-cp', jar, '-d', made, source]));
}

/** Starts a child process that uses Apache Curator's `InterProcessMutex` and `InterProcessReadWriteLock`. */
export async function startCurator(connectString: string, options: WorkerOptions = {}): Promise<LockWorker> {
  const { compiler, jar, logger } = await javaWithCurator();
  const javac = realpathSync(compiler);
  const classes = await compiledWorker(javac, jar);
  return LockWorker.start([
    ...[join(dirname(javac), 'java'), '-Xmx128m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', '-XX:-UsePerfData'],
    ...['-Dorg.slf4j.simpleLogger.defaultLogLevel=warn', '-cp', `${jar}:${logger}:${classes}`],
    ...['CuratorWorker', connectString, `${options.sessionTimeout ?? 10_000}`],
  ]);
}
