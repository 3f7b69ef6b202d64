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

header { display: flex; align-items: center; justify-content: space-between; height: var(--header); padding: 0 1rem;
  background: var(--paper); border-bottom: 1px solid var(--line); }
header a, nav a { text-decoration: none; }
.brand { color: inherit; font-size: 1.1rem; font-weight: 650; }
.brand span { color: var(--faint); font-weight: 400; }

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

@media (width < 60rem) {
  /* Lets a table with three or more columns scroll, instead of squeezing its text to one word per line. */
  tr:has(td:nth-child(3)) td { min-width: 9rem; }
  tr:has(td:nth-child(3)) td:last-child { min-width: 14rem; }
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
`;
