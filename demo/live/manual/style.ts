import { COLORS } from '../page/style';

export const STYLE = `${COLORS}
:root {
  --link: light-dark(#0b57d0, #8ab4f8);
  --paper: light-dark(#fff, #0e1116);
  --shade: light-dark(#f6f7f9, #161b22);
  --header: 3.25rem;
}
* { box-sizing: border-box; }
html { scroll-padding-top: 1rem; text-size-adjust: 100%; -webkit-text-size-adjust: 100%; }
body { margin: 0; background: var(--paper); color: var(--text); font: 16px/1.6 system-ui, sans-serif; }
a { color: var(--link); text-underline-offset: .15em; }
:focus-visible { outline: 3px solid #4c8dff; outline-offset: -1px; }
summary { cursor: pointer; }

header { display: flex; align-items: center; flex-wrap: wrap; gap: .5rem 1.25rem; min-height: var(--header); padding: .5rem 1rem;
  background: var(--paper); border-bottom: 1px solid var(--line); }
header a, nav a { text-decoration: none; }
.brand { margin-right: auto; color: inherit; font-size: 1.1rem; font-weight: 650; }
.brand span { color: var(--faint); font-weight: 400; }
header form { display: flex; gap: .4rem; }
header :is(input, button) { padding: .3rem .6rem; background: var(--shade); border: 1px solid var(--line); border-radius: 6px;
  color: inherit; font: inherit; line-height: 1.4; }
header input { flex: 1; min-width: 0; }

.menu { background: var(--shade); border-bottom: 1px solid var(--line); }
.menu > summary { padding: .6rem 1rem; font-weight: 600; }
.menu nav { padding: 0 .5rem .75rem; }
.sidebar { display: none; }
nav ul { margin: 0 0 .5rem 1rem; padding: 0; list-style: none; }
nav :is(a, summary) { padding: .55rem .6rem; border-radius: 6px; color: inherit; line-height: 1.35; }
nav :is(a, summary):hover { background: var(--empty); }
nav a { display: block; }
nav > a, nav summary { font-weight: 600; }
nav a[aria-current] { background: color-mix(in srgb, var(--link) 12%, transparent); color: var(--link); font-weight: 600; }

.outline { display: none; }
.outline-menu { margin-bottom: 1.5rem; background: var(--shade); border: 1px solid var(--line); border-radius: 8px; }
.outline-menu > summary { padding: .5rem .75rem; font-weight: 600; }
:is(.outline, .outline-menu) ul { margin: 0 0 .5rem; padding: 0; }
:is(.outline, .outline-menu) li { margin: 0; overflow-wrap: anywhere; }
.level-3 { padding-left: 1rem; }

main .results { padding: 0; list-style: none; }
.results h2 { margin: 1.5rem 0 0; padding: 0; border: 0; font-size: 1.05rem; }
.results small { color: var(--faint); }
.results p { margin: 0; }
mark { background: light-dark(#fff1a8, #5c4a00); color: inherit; }

main { min-width: 0; padding: 1.5rem 1rem 4rem; overflow-wrap: break-word; }
main > :is(p, ul, ol, blockquote, .markdown-alert) { max-width: 48rem; }
main li + li { margin-top: .3rem; }
main :is(ul, ol) { padding-left: 1.5rem; }
h1, h2, h3, h4 { margin: 1.8rem 0 .6rem; line-height: 1.25; }
h1 { margin-top: 0; font-size: clamp(1.7rem, 5vw, 2.2rem); letter-spacing: -.02em; }
h2 { margin-top: 2.6rem; padding-bottom: .35rem; border-bottom: 1px solid var(--line); font-size: 1.45rem; }
h3 { font-size: 1.15rem; }
.header-anchor { color: inherit; text-decoration: none; }
.header-anchor:is(:hover, :focus-visible)::after { content: '#'; position: absolute; margin-left: .3em; color: var(--faint); }
img { max-width: 100%; height: auto; }

code { padding: .1em .3em; border-radius: 4px; background: color-mix(in srgb, var(--faint) 14%, transparent);
  font: .875em ui-monospace, SFMono-Regular, Menlo, Consolas, monospace; }
pre { overflow-x: auto; padding: .9rem 1rem; background: var(--shade); border: 1px solid var(--line); border-radius: 8px; }
pre code { display: block; width: max-content; padding: 0; background: none; font-size: 13px; line-height: 1.55; }

table { display: block; overflow-x: auto; margin: 1rem 0; border-collapse: collapse; font-size: .92rem; line-height: 1.5; }
th, td { padding: .45rem .7rem; border: 1px solid var(--line); text-align: left; vertical-align: top; }
th { background: var(--shade); }

blockquote, .markdown-alert { margin: 1rem 0; padding: .1rem 1rem; border-left: 4px solid var(--tone, var(--line)); }
.markdown-alert { background: color-mix(in srgb, var(--tone) 8%, transparent); border-radius: 0 8px 8px 0; }
.markdown-alert p { margin: .6rem 0; }
.markdown-alert-title { display: flex; align-items: center; gap: .5rem; color: var(--tone); fill: currentColor; font-weight: 650; }
.markdown-alert-note { --tone: var(--link); }
.markdown-alert-tip { --tone: var(--good); }
.markdown-alert-important { --tone: light-dark(#6f42c1, #d2a8ff); }
.markdown-alert-warning { --tone: light-dark(#8a5c00, #e3b341); }
.markdown-alert-caution { --tone: var(--bad); }

.hljs-comment { color: var(--faint); }
.hljs-keyword { color: light-dark(#cf222e, #ff7b72); }
.hljs-string, .hljs-regexp { color: light-dark(#116329, #7ee787); }
.hljs-title, .hljs-section { color: light-dark(#6f42c1, #d2a8ff); }
.hljs-attr, .hljs-literal, .hljs-number, .hljs-variable { color: light-dark(#0550ae, #79c0ff); }
.hljs-built_in, .hljs-meta, .hljs-type { color: light-dark(#953800, #ffa657); }
.hljs-subst { color: var(--text); }
.hljs-addition { color: var(--good); }
.hljs-deletion { color: var(--bad); }

@media (width < 40rem) {
  header form { order: 1; width: 100%; }
}
@media (width < 60rem) {
  .stacked thead { display: none; }
  .stacked :is(tbody, tr) { display: block; }
  .stacked tr { margin-bottom: .75rem; overflow: hidden; border: 1px solid var(--line); border-radius: 8px; }
  /* The label is a float, because a grid would put each link and code span in its own cell. Markdown aligns columns with inline styles. */
  .stacked td { display: flow-root; padding: .35rem .7rem .35rem 7.5rem; border: 0; overflow-wrap: anywhere; text-align: left !important; }
  .stacked td::before { content: attr(data-label); float: left; width: 6.3rem; margin-left: -6.8rem; color: var(--faint); font-weight: 400; }
  .stacked td:first-child { background: var(--shade); font-weight: 600; }
  .stacked td[data-label=''] { padding-left: .7rem; }
}
@media (width >= 60rem) {
  html { scroll-padding-top: calc(var(--header) + 1rem); }
  body { display: grid; grid-template-columns: 17rem minmax(0, 66rem); justify-content: center; align-items: start;
    padding-top: var(--header); }
  header { position: fixed; inset: 0 0 auto; z-index: 1; padding: 0 max(1.35rem, 50% - 40.15rem); }
  .menu { display: none; }
  .sidebar { display: block; position: sticky; top: var(--header); height: calc(100vh - var(--header)); overflow-y: auto;
    padding: 1.5rem .75rem; border-right: 1px solid var(--line); font-size: .92rem; }
  nav :is(a, summary) { padding-block: .35rem; }
  main { padding: 2rem 2rem 5rem 2.5rem; }
}
@media (width >= 80rem) {
  body { grid-template-columns: 15rem minmax(0, 66rem) 12rem; }
  main { padding-inline: 2rem 1rem; }
  header { padding-inline: max(1.35rem, 50% - 45.15rem); }
  .outline-menu { display: none; }
  .outline { display: block; position: sticky; top: var(--header); max-height: calc(100vh - var(--header)); overflow-y: auto;
    padding: 2rem .75rem 1rem 0; font-size: .85rem; }
  .outline strong { display: block; padding: 0 .6rem .35rem; }
  .outline a { padding-block: .25rem; }
}
`;
