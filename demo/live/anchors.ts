import type MarkdownIt from 'markdown-it';

/** A markdown-it plugin that sets the `id` of each heading to the anchor that GitHub generates. */
export function headingAnchors(markdown: InstanceType<typeof MarkdownIt>): void {
  markdown.core.ruler.push('anchors', ({ tokens }) => {
    const taken = new Set<string>();
    for (const [i, token] of tokens.entries()) {
      if (token.type !== 'heading_open') continue;
      const heading = (tokens[i + 1]!.children ?? []).map(({ content }) => content).join('');
      const words = heading.toLowerCase().replace(/[^\p{L}\p{N}\s_-]/gu, '');
      const first = words.replace(/\s/g, '-');
      let anchor = first;
      for (let n = 1; taken.has(anchor); n++) anchor = `${first}-${n}`;
      taken.add(anchor);
      token.attrSet('id', anchor);
    }
  });
}
