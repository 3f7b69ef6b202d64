/** A small, deliberate bug that breaks one guarantee. At least one test should detect it. */
export interface Mutant {
  /** A short id in kebab-case, unique among all mutants. */
  readonly name: string;
  /** The guarantee that the mutant breaks, in one sentence. */
  readonly breaks: string;
  /** The mutated file, relative to `lib/`. */
  readonly file: string;
  /** The text to replace. Occurs exactly once in the file. */
  readonly from: string;
  /** The replacement, inserted literally. */
  readonly to: string;
  /** Test files that are tried first, relative to `test/`. */
  readonly suspects: readonly string[];
}
