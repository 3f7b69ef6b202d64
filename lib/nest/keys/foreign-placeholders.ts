/** Placeholders that are recognisable by their syntax alone: template literals, Ruby, Handlebars, printf and SQL. */
const UNAMBIGUOUS =
  /\$\{[^}]*\}?|\{\{[^}]*\}*|(?<=^|[:/])#\{[^}]*\}?|(?<![\p{L}\p{N}])(?:%[sdiv](?![\p{L}\p{N}])|[$%]\d(?:\$[sd])?(?!\p{N})|\?(?=$|[:/]))/u;

/**
 * Matches a word that may be meant as a placeholder: a word after a symbol (`$id`, `<id>`, `[id]`, `@id`, `%(id)s`), or
 * after a separator and a colon (`/:id`, `::id`). After a single colon, where keys often have ordinary words, it
 * matches only `id`, `…Id` or `…_id` at the end of the key.
 */
const NAMED =
  /(?:(?<=[/:.-]):|(?<![\p{L}\p{N}])[^\p{L}\p{N}\s:/.,;|+{}_-]|:(?=(?:id|\w+Id|\w+_id)$))(?<name>[\p{L}_$][\p{L}\p{N}_$]*)/gu;

/**
 * Finds a placeholder that is not written in nestlock's `{name}` syntax.
 * Returns its text and the parameter that it probably means.
 *
 * @param names - the names of the method's parameters
 */
export function findForeignPlaceholder(
  template: string,
  names: readonly string[],
): { readonly text: string; readonly name: string } | undefined {
  const unambiguous = UNAMBIGUOUS.exec(template)?.[0];
  if (unambiguous !== undefined && (names.length > 0 || !/^[$%]\d/.test(unambiguous))) {
    const named = names.find((name) => unambiguous.includes(name));
    return { text: unambiguous, name: named ?? names[0] ?? 'id' };
  }

  const withoutNames = template.replace(/\{[^{}]*\}/g, '{}');
  for (const { 0: text, groups } of withoutNames.matchAll(NAMED)) {
    const name = groups!['name']!;
    if (names.includes(name) && !template.includes(`{${name}`)) return { text, name };
  }
  return undefined;
}
