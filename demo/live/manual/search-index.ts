import MiniSearch, { type Query } from 'minisearch';
import { CONTENTS } from './files';
import { parse, titleOf } from './markdown';
import { sectionsOf } from './navigation';
import { type PageSection, splitIntoSections } from './sections';
import { formsOf, termsOf, wordsOf } from './terms';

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
    const words = wordsOf(query.toLowerCase());
    const withAllWords = this.#find(words, 'AND');
    const results = withAllWords.length > 0 ? withAllWords : this.#find(words, 'OR');

    const documentation = results.filter(({ path }) => !BACKGROUND_PAGES.test(path));
    const background = results.filter(({ path }) => BACKGROUND_PAGES.test(path));
    return [...documentation, ...background];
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
