/** A small fault that breaks one promise on purpose. Some test should notice it. */
export interface Mutant {
  /** A short id in kebab-case, unique among all mutants. */
  readonly name: string;
  /** The promise that it breaks, in one sentence. */
  readonly breaks: string;
  /** The file that it changes, relative to `lib/`. */
  readonly file: string;
  /** The text to replace. Occurs exactly once in the file. */
  readonly from: string;
  /** What replaces it, literally. */
  readonly to: string;
  /** Test files that are tried first, relative to `test/`. */
  readonly suspects: readonly string[];
}
