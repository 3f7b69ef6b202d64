export const USAGE = `Usage:
  nestlock run <key> [options] -- <command>   Run a command while holding the lock.
  nestlock run <key> [options] -c '<script>'  Run a shell command line, such as 'a && b', while holding the lock.
  nestlock list [start-of-key]                List the locks that have a holder or waiters, optionally filtered by key.
  nestlock free <key>                         Force-release a lock, regardless of who holds it.
  nestlock forget <key>                       Delete the --once record of a key, so that the work can run again.

Options for run:
  --wait <time>     Maximum wait for the lock or an unavailable store, such as 10m.
                    Default: wait indefinitely for the lock, but exit if the store is unavailable from the start.
  --skip            Skip the command and exit with 0 if the lock is held.
  --once <time>     Skip the command if a successful run started within this period.
                    Name the operation in the key, because all commands with that key share the record.
                    With cron, use half the interval (30m for an hourly job), because start times vary.
                    Not available with --shared, --permits or ZooKeeper.
  --ttl <time>      How long the lock stays held if this machine crashes. Default: 30s.
  --shared          Run concurrently with other --shared commands.
  --permits <n>     Allow up to n concurrent commands (a semaphore).
  --quiet           Log only warnings and errors.

Common options:
  --url <url>       URL of the store: redis://, postgres://, mysql://, mongodb://, sqlite:/path/to/locks.db, or zk1:2181 for ZooKeeper.
                    Default: $NESTLOCK_URL. Prefer the variable, because other local users can see arguments.
  --prefix <text>   The application's "prefix" option. Default: $NESTLOCK_PREFIX, or "nestlock:".
  --table <name>    The backend's "table" or "collection" option, if the application sets it.
  --json            Print one JSON object per line.

If a key starts with a dash, put "--" before it: nestlock free -- -7, nestlock run -- -7 -- <command>

Exit codes: run returns the exit code of the command, or one of these:
  2         Invalid arguments or configuration.
  75        The command was not run, for example because the wait timed out or the store is unavailable.
  76        The command was terminated, because the lock was lost or about to expire.
  126, 127  The command is not executable, or was not found.`;

/** Options that apply only to `nestlock run`. */
export const RUN_OPTIONS = {
  wait: { type: 'string' },
  skip: { type: 'boolean' },
  once: { type: 'string' },
  ttl: { type: 'string' },
  shared: { type: 'boolean' },
  permits: { type: 'string' },
  quiet: { type: 'boolean', short: 'q' },
  command: { type: 'string', short: 'c' },
} as const;

export const OPTIONS = {
  ...RUN_OPTIONS,
  url: { type: 'string' },
  prefix: { type: 'string' },
  table: { type: 'string' },
  json: { type: 'boolean' },
  help: { type: 'boolean', short: 'h' },
  version: { type: 'boolean', short: 'v' },
} as const;

/** Example values for the options that take a value. */
export const EXAMPLES: Readonly<Record<string, string>> = {
  wait: '10m',
  once: '1h',
  ttl: '30s',
  permits: '3',
  command: "'a && b'",
  url: 'redis://localhost:6379',
  prefix: 'shop:',
  table: 'app.locks',
};
