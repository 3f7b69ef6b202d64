import { slug } from 'github-slugger';
import type MarkdownIt from 'markdown-it';
import anchor from 'markdown-it-anchor';

/** Sets the `id` of each heading to the anchor that GitHub generates. The manual and the link tests share this markdown-it plugin. */
export function headingAnchors(markdown: InstanceType<typeof MarkdownIt>, options?: anchor.AnchorOptions): void {
  markdown.use(anchor, { slugify: slug, tabIndex: false, ...options });
}
