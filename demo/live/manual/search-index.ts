import MiniSearch, { type Query } from 'minisearch';
import { CONTENTS } from './files';
import { parse, titleOf } from './markdown';
import { sectionsOf } from './navigation';
import { type PageSection, splitIntoSections } from './sections';
import { formsOf, kindOf, singularOf, termsOf, wordsOf } from './terms';

interface IndexedSection extends PageSection {
  readonly path: string;
  /** The title of the section's page. */
  readonly title: string;
}

export interface SearchResult extends IndexedSection {
  /** The indexed terms of the section that match the query. */
  readonly terms: readonly string[];
}

/** The pages that are listed after the user documentation. */
const BACKGROUND_PAGES = /^(docs\/internals\/|bench\/|(CHANGELOG|CONTRIBUTING|RELEASING)\.md)/;

const MIN_PREFIX_LENGTH = 3;
const PHRASE_BOOST = 2;

/** The most options that are listed for a kind of option. More would push the other results off the screen. */
const MAX_OPTIONS = 3;

/** A full-text index with one entry for each section of a page. */
export class SearchIndex {
  readonly #sections: IndexedSection[];
  readonly #index = new MiniSearch({
    fields: ['subject', 'title', 'heading', 'text'],
    tokenize: wordsOf,
    processTerm: termsOf,
  });

  /** @param pages The Markdown text of each page, by path. */
  constructor(pages: ReadonlyMap<string, string>) {
    this.#sections = [...pages].flatMap(([path, text]) => sectionsOfPage(path, text));

    const subjects = subjectsOf(pages.get(CONTENTS) ?? '');
    for (const [id, section] of this.#sections.entries()) {
      const isIntroduction = section.level === 1;
      const subject = isIntroduction ? subjects.get(section.path) : undefined;
      this.#index.add({ ...section, id, subject });
    }
  }

  /** Returns the sections that contain all words of the query, or else some of them, with the best match first. */
  search(query: string): SearchResult[] {
    // A phrase keeps its plurals, or it would no longer match the text exactly.
    const typedWords = wordsOf(query.toLowerCase());
    const words = typedWords.length === 1 ? typedWords.map(singularOf) : typedWords;

    const withAllWords = this.#find(words, 'AND');
    const results = withAllWords.length > 0 ? withAllWords : this.#find(words, 'OR');

    const documentation = results.filter(isDocumentation);
    const background = results.filter((result) => !isDocumentation(result));

    // The best match stays first, because the word may also be the subject of a page.
    const best = documentation.slice(0, 1);
    const definitions = this.#definitionsOfKind(words.join(' '));
    return withoutRepeats([...best, ...definitions, ...documentation, ...background]);
  }

  /**
   * Finds the sections that define the options of one kind, such as `waitTimeout` and `commandTimeout` for "timeout", with the most
   * mentioned option first. By their scores, these long lists of options would follow every section that has the word in its heading.
   */
  #definitionsOfKind(kind: string): SearchResult[] {
    const allOptions = this.#sections.filter(isDocumentation).flatMap(({ options }) => options);
    const optionsOfKind = new Set(allOptions.filter((option) => kindOf(option) === kind));

    // The last word of a single option, as in `allowInTransaction`, is no kind.
    if (optionsOfKind.size < 2) return [];

    const searches = [...optionsOfKind].map((option) => {
      const mentions = this.#find([option.toLowerCase()], 'AND').filter(isDocumentation);
      return { option, mentions };
    });
    searches.sort((a, b) => b.mentions.length - a.mentions.length);

    const mostMentioned = searches.slice(0, MAX_OPTIONS);
    return mostMentioned.flatMap(
      ({ option, mentions }) => mentions.find(({ options }) => options.includes(option)) ?? [],
    );
  }

  #find(words: readonly string[], combineWith: 'AND' | 'OR'): SearchResult[] {
    const queries = [...new Set(words)].map(queryFor);
    const matches = this.#index.search(
      { combineWith, queries },
      {
        prefix: (term) => term.length >= MIN_PREFIX_LENGTH,
        boost: { subject: 10, heading: 3 },
        boostDocument: (id: number) => (hasPhrase(this.#sections[id]!, words) ? PHRASE_BOOST : 1),
      },
    );
    return matches.map(({ id, terms }) => ({ ...this.#sections[id as number]!, terms }));
  }
}

const isDocumentation = ({ path }: IndexedSection): boolean => !BACKGROUND_PAGES.test(path);

/** Keeps the first result for each section. */
function withoutRepeats(results: readonly SearchResult[]): SearchResult[] {
  const bySection = Map.groupBy(results, ({ path, anchor }) => `${path}#${anchor}`);
  return [...bySection.values()].map(([first]) => first!);
}

/** Builds the query that matches a word or its stem. A section that has both ranks higher. */
function queryFor(word: string): Query {
  return { combineWith: 'OR', queries: [word], processTerm: formsOf };
}

/** Returns the line of the contents that describes each page, by the page's path. */
function subjectsOf(contents: string): Map<string, string> {
  const entries = sectionsOf(contents).flatMap((section) => section.entries);
  return new Map(entries.map(({ path, text }) => [path, text]));
}

function sectionsOfPage(path: string, text: string): IndexedSection[] {
  const tokens = parse(text);
  const title = titleOf(path, tokens);
  return splitIntoSections(tokens).map((section) => ({ ...section, path, title }));
}

/** Checks whether the section has the words in this order, as a phrase or as one name. */
function hasPhrase({ heading, text }: PageSection, words: readonly string[]): boolean {
  const content = `${heading} ${text}`.toLowerCase();
  return content.includes(words.join(' ')) || content.includes(words.join(''));
}
