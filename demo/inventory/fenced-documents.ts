import { HttpError } from './http-error';

interface Document {
  /** The content of the document, or `undefined` until the first write. */
  value: unknown;
  /** The highest fencing token of all reads and writes, or 0 if no request had a token. */
  fence: bigint;
}

/** Stores documents by collection and ID. The last write wins, unless its fencing token is stale. */
export class FencedDocuments {
  staleRefused = 0;
  private readonly collections: Map<string, Map<string, Document>>;

  constructor(names: readonly string[]) {
    this.collections = new Map(names.map((name) => [name, new Map<string, Document>()]));
  }

  has(name: string): boolean {
    return this.collections.has(name);
  }

  list(name: string): unknown[] {
    return [...this.collection(name).values()].flatMap(({ value }) => (value === undefined ? [] : [value]));
  }

  /**
   * Reads a document. If the reader sends a fencing token, later requests with a lower token are rejected.
   *
   * @throws HttpError 404 if the document does not exist, 412 if the token is stale
   */
  read(name: string, id: string, token?: string | string[]): unknown {
    const { value } = token === undefined ? { ...this.collection(name).get(id) } : this.admit(name, id, token);
    if (value === undefined) throw new HttpError(404, `There is no "${id}" in ${name}`);
    return value;
  }

  /**
   * Writes a document, unless the fencing token is stale: a delayed holder may have lost its lock to another writer. After
   * the first request with a token, writes without a token are also rejected.
   *
   * @throws HttpError 412 if the token is lower than the highest token so far
   */
  write(name: string, id: string, value: unknown, token?: string | string[]): unknown {
    this.admit(name, id, token).value = value;
    return value;
  }

  private admit(name: string, id: string, token?: string | string[]): Document {
    const collection = this.collection(name);
    const fence = parseToken(token);
    const document = collection.get(id) ?? { value: undefined, fence: 0n };
    if (fence < document.fence) {
      this.staleRefused++;
      throw new HttpError(412, `The fencing token ${fence} is out of date: the latest is ${document.fence}`);
    }
    document.fence = fence;
    collection.set(id, document);
    return document;
  }

  private collection(name: string): Map<string, Document> {
    const collection = this.collections.get(name);
    if (!collection) throw new HttpError(404, `There is no ${name}`);
    return collection;
  }
}

function parseToken(token: string | string[] | undefined): bigint {
  if (token === undefined) return 0n;
  if (typeof token === 'string' && /^\d+$/.test(token)) return BigInt(token);
  throw new HttpError(400, 'Expected x-fencing-token to be a positive integer');
}
