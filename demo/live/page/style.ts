/** The light and dark colours of the live page and the manual. */
export const COLORS = `
:root {
  color-scheme: light dark;
  --page: light-dark(#f6f7f9, #0e1116);
  --card: light-dark(#fff, #161b22);
  --line: light-dark(#e1e5ea, #2a313b);
  --empty: light-dark(#e6e9ee, #262d37);
  --text: light-dark(#18212b, #e8edf2);
  --faint: light-dark(#586472, #9aa5b1);
  --good: light-dark(#12784a, #4cc38a);
  --good-fill: light-dark(#1f9d61, #2c9c64);
  --bad: light-dark(#c52c23, #ff8278);
  --bad-fill: light-dark(#d3382f, #c9423a);
}
`;

export const STYLE = `${COLORS}
* { box-sizing: border-box; margin: 0; }
body { background: var(--page); color: var(--text); font: 16px/1.5 system-ui, sans-serif; }
main { max-width: 68rem; margin: auto; padding: clamp(1rem, 4vw, 3rem) 1rem 3rem; }
:focus-visible { outline: 3px solid #4c8dff; outline-offset: 2px; }

a { color: light-dark(#0b57d0, #8ab4f8); }
.brand { display: flex; justify-content: space-between; font-weight: 650; margin-bottom: clamp(1rem, 3vw, 2rem); }
h1 { font-size: clamp(1.6rem, 4.2vw, 2.4rem); line-height: 1.15; letter-spacing: -.02em; text-wrap: balance; }
h2 { font-size: 1rem; }
h3 { font-size: .85rem; font-weight: 400; color: var(--faint); margin-bottom: .3rem; }
.lead { color: var(--faint); margin: .4rem 0 1.4rem; }

.shops { display: grid; gap: 1rem; grid-template-columns: repeat(auto-fit, minmax(min(100%, 21rem), 1fr)); }
.shop { background: var(--card); border: 1px solid var(--line); border-top: 4px solid var(--fill);
  border-radius: 14px; padding: 1.1rem 1.2rem 1rem; }
#without { --tone: var(--bad); --fill: var(--bad-fill); }
#with { --tone: var(--good); --fill: var(--good-fill); }
.count { color: var(--faint); margin-top: .3rem; }
.count strong { display: inline-block; min-width: 3ch; margin-right: .4rem; font-size: 2.6rem; line-height: 1.15; letter-spacing: -.03em;
  color: var(--tone); font-variant-numeric: tabular-nums; }

.seats { display: grid; grid-template-columns: repeat(20, 1fr); gap: 3px; margin: .7rem 0 .4rem; }
.seats i { aspect-ratio: 1; display: grid; place-items: center; overflow: hidden; border-radius: 3px; background: var(--empty);
  color: #fff; font: 650 11px/1 system-ui, sans-serif; transition: background .2s; }
.seats .sold { background: var(--good-fill); }
.seats .twice { background: var(--bad-fill); }

.failures { min-height: 1.5em; margin-bottom: .3rem; font-size: .85rem; color: var(--bad); }

.instances { list-style: none; padding: 0; font-size: .85rem; }
.instances li { display: flex; align-items: center; gap: .8rem; border-top: 1px solid var(--line); padding: .22rem 0; }
.instances span { flex: none; width: 5.4rem; color: var(--faint); }
.instances .down span { color: var(--bad); font-weight: 650; }
.instances i { flex: 1; height: 12px; margin-left: -.5rem; border-radius: 3px; background: var(--empty); }
.instances .sent { background: var(--fill); }
.reports { color: var(--faint); font-size: .85rem; margin-top: .7rem; }
.reports strong { color: var(--tone); }

.actions { position: sticky; bottom: 0; display: flex; flex-wrap: wrap; align-items: center; gap: .6rem; background: var(--page);
  padding: 1rem 0; margin-bottom: 1rem; }
button { font: inherit; font-weight: 600; color: inherit; background: var(--card); border: 1px solid var(--line); border-radius: 9px;
  padding: .6rem 1.1rem; cursor: pointer; }
button.main { background: var(--text); color: var(--page); border-color: transparent; }
button[aria-disabled=true] { opacity: .5; cursor: default; }
#status { flex: 1 1 18rem; margin-left: .6rem; min-height: 3rem; display: flex; align-items: center; font-size: .9rem; }
.away .shops { opacity: .4; }

figcaption { margin-top: .8rem; font-size: .9rem; color: var(--faint); }
pre { margin-top: .4rem; border: 1px solid light-dark(#0f1720, #2a313b); padding: 1.1rem 1.3rem; border-radius: 12px;
  background: light-dark(#0f1720, #0a0d12); color: #d5dde6;
  font: 14px/1.6 ui-monospace, monospace; white-space: pre-wrap; overflow-wrap: anywhere; }
pre code { font: inherit; }
pre span { display: block; margin: 0 -1.3rem; padding: 0 1.3rem 0 calc(1.3rem + 4ch); text-indent: -4ch; }
pre .lock { background: #1f9d6140; color: #7fe3ae; }

@media (max-width: 46rem) {
  .actions { display: grid; grid-template-columns: 1fr 1fr; margin: 1rem -1rem; padding: .6rem 1rem .3rem;
    border-top: 1px solid var(--line); }
  .actions button { font-size: .9rem; line-height: 1.3; padding: .55rem .5rem; }
  #status { grid-column: 1 / -1; margin: 0; line-height: 1.3; min-height: 2.6em; }
  /* Keeps the shops side by side, so that a phone's first screen shows both counters. */
  .shops { grid-template-columns: repeat(2, minmax(0, 1fr)); gap: 0 .5rem; }
  .shop { display: grid; grid-row: span 7; grid-template: subgrid / minmax(0, 1fr); padding: .6rem .5rem; }
  .shop h2 { min-height: 2.6em; font-size: .9rem; line-height: 1.3; }
  .count { font-size: .85rem; line-height: 1.3; }
  .count strong { display: block; }
  .seats { grid-template-columns: repeat(10, 1fr); gap: 1px; }
  .seats i { font-size: 10px; }
  .instances li { flex-wrap: wrap; gap: 0 2px; }
  .instances span { width: 100%; }
  .instances i { margin: 0; }
}
@media (prefers-reduced-motion) { * { transition: none !important; } }
`;
