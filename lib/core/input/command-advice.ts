import { visible } from '../runtime/visible';

/**
 * Builds the `nestlock forget` command line, which deletes the record that makes `once` skip completed work.
 *
 * @param options - the CLI options that locate the application's keys in the store, such as `prefix`
 */
export function forgetCommand(key: string, options: { readonly [name: string]: string | undefined }): string {
  const words = Object.entries(options).map(([name, value]) =>
    value === undefined ? '' : ` --${name}=${quoted(value)}`,
  );
  const endOfOptions = key.startsWith('-') ? '-- ' : '';
  return `nestlock forget${words.join('')} ${endOfOptions}${quoted(key)}`;
}

/** Quotes a string as a single-line shell argument. */
function quoted(text: string): string {
  const json = JSON.stringify(text);
  if (visible(text) !== text) {
    const escaped = visible(json.slice(1, -1), 'shell').replaceAll("'", "\\'");
    return `$'${escaped}'`;
  }

  const isSafeInDoubleQuotes = !/[$`\\!]/.test(json);
  if (isSafeInDoubleQuotes) return json;

  const escaped = text.replaceAll("'", `'\\''`);
  return `'${escaped}'`;
}
