import { visible } from './visible';

/**
 * What to type so that the work of `once` is done again.
 *
 * @param options - those of the command that find the store's keys of the application
 */
export function forgetCommand(key: string, options: { readonly [name: string]: string | undefined }): string {
  const words = Object.entries(options).map(([name, value]) =>
    value === undefined ? '' : ` --${name}=${quoted(value)}`,
  );
  return `nestlock forget${words.join('')} ${key.startsWith('-') ? '-- ' : ''}${quoted(key)}`;
}

/** For a shell, on one line. */
function quoted(text: string): string {
  const json = JSON.stringify(text);
  if (visible(text) !== text) return `$'${visible(json.slice(1, -1), 'shell').replaceAll("'", "\\'")}'`;
  return /[$`\\!]/.test(json) ? `'${text.replaceAll("'", `'\\''`)}'` : json;
}
