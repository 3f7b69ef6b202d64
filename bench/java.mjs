import { spawn } from 'node:child_process';
import { EventEmitter } from 'node:events';
import { existsSync, readdirSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

const FOLDER = '/usr/share/java';

/** Debian's JAR files. Their manifests list all their dependencies except a logger, so slf4j-simple is added. */
const JARS = ['zookeeper', 'curator-recipes', 'slf4j-simple'].map((name) => `${FOLDER}/${name}.jar`);
const ADVICE =
  'please install default-jdk-headless libzookeeper-java libcurator-recipes-java libslf4j-java (as Debian and Ubuntu call them).';

export const NO_JAVA = `Found no java: ${ADVICE}`;

/** Returns the command line of a Java program, with the JVM's default options. @throws Error that says what to install */
export function java(logLevel, ...program) {
  const missing = JARS.find((jar) => !existsSync(jar));
  if (missing) throw new Error(`Found no ${missing}: ${ADVICE}`);
  return ['java', `-Dorg.slf4j.simpleLogger.defaultLogLevel=${logLevel}`, '-cp', JARS.join(':'), ...program];
}

/** Returns Curator's version, from the versioned name of its JAR file. */
export function curatorVersion() {
  return /^curator-recipes-([\d.]+)\.jar$/m.exec(readdirSync(FOLDER).join('\n'))?.[1] ?? 'unknown';
}

/** A child process that runs CuratorBench.java, with the same interface as a forked Node.js process. */
export class JavaWorker extends EventEmitter {
  #process;

  constructor(...args) {
    super();
    const source = fileURLToPath(new URL('contenders/zookeeper/CuratorBench.java', import.meta.url));
    const [program, ...rest] = java('warn', source, ...args);
    this.#process = spawn(program, rest, { stdio: ['pipe', 'pipe', 'inherit'] });
    // Ignore errors on stdin: if the Java process has exited, the handlers below report the exit.
    this.#process.stdin.on('error', () => undefined);
    this.#process.on('error', () => this.emit('exit', 'no java'));
    this.#process.on('exit', (...how) => this.emit('exit', ...how));
    createInterface({ input: this.#process.stdout }).on('line', (line) => this.emit('message', JSON.parse(line)));
  }

  /** Sends one line with the task name and `name=value` pairs, separated by tabs. */
  send({ task, params }) {
    const given = Object.entries(params).filter(([, value]) => value !== undefined);
    this.#process.stdin.write(`${[task, ...given.map(([name, value]) => `${name}=${value}`)].join('\t')}\n`);
  }

  kill(signal) {
    this.#process.kill(signal);
  }
}
