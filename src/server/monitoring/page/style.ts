/** The status page's stylesheet. All text has a contrast of at least 4.5:1 in both schemes. */
export const STYLE = `
:root {
  color-scheme: light dark;
  --paper: #fbfaf7; --ink: #1d2024; --soft: #5a6069; --line: #e2e0d9; --sheet: #ffffff;
  --blue: #2b6c8f; --wash: #d5e4ec; --ok: #23724a; --warn: #8a5200; --bad: #b3261e;
}
@media (prefers-color-scheme: dark) {
  :root {
    --paper: #16181b; --ink: #e8e6e1; --soft: #a5a9b0; --line: #2e3237; --sheet: #1d2024;
    --blue: #86bddb; --wash: #26404f; --ok: #74c99a; --warn: #e6b252; --bad: #ff9086;
  }
}
* { box-sizing: border-box; }
[hidden] { display: none !important; }
body {
  margin: 0 auto; max-width: 56rem; padding: 0 clamp(1rem, 4vw, 2.5rem);
  background: var(--paper); color: var(--ink);
  font: 1rem/1.5 system-ui, -apple-system, "Segoe UI", sans-serif;
  font-variant-numeric: tabular-nums; overflow-wrap: anywhere;
}
p, dl, dd, ul, ol { margin: 0; padding: 0; }
header { display: flex; justify-content: space-between; gap: 1rem; padding: 1rem 0; font-size: .875rem; color: var(--soft); }
header b { color: var(--ink); margin-right: .35em; }
section { padding: 1.5rem 0 1.625rem; border-top: 1px solid var(--line); }
h2 { margin: 0 0 .75rem; font-size: .9375rem; font-weight: 600; }
a { color: var(--blue); text-underline-offset: .2em; }
:focus-visible { outline: 2px solid var(--blue); outline-offset: 3px; border-radius: 2px; }
#said { position: absolute; width: 1px; height: 1px; overflow: hidden; clip-path: inset(50%); }

#top { display: grid; grid-template-columns: 2.5rem 1fr; column-gap: 1rem; align-items: start; padding: 2rem 0 2.25rem; }
#top > :not(svg) { grid-column: 2; }
h1 { margin: 0; font-size: clamp(1.375rem, 4.5vw, 1.875rem); line-height: 1.25; font-weight: 600; letter-spacing: -.015em; text-wrap: balance; }
#about { margin-top: .4rem; color: var(--soft); max-width: 42rem; text-wrap: pretty; }
#mark { width: 2.5rem; height: 2.5rem; fill: var(--soft); }
#mark path { display: none; fill: none; stroke: var(--paper); stroke-width: 3.5; stroke-linecap: round; stroke-linejoin: round; }
[data-health=ok] #mark { fill: var(--ok); } [data-health=degraded] #mark { fill: var(--warn); }
[data-health=down] #mark, [data-health=lost] #mark { fill: var(--bad); }
[data-health=ok] .ok, [data-health=degraded] .degraded, [data-health=down] .down, [data-health=lost] .lost, [data-health=waiting] .waiting { display: inline !important; }

#warnings { list-style: none; display: grid; gap: 1.25rem; }
#warnings li { border-left: 3px solid var(--colour); padding-left: 1rem; --colour: var(--soft); }
#warnings .urgent { --colour: var(--bad); } #warnings .warning { --colour: var(--warn); }
.kind { display: block; font-size: .8125rem; font-weight: 600; color: var(--colour); }
.kind::first-letter { text-transform: uppercase; }
#warnings strong, #warnings p { display: block; max-width: 44rem; text-wrap: pretty; }
#warnings strong { font-weight: 600; } #warnings p { color: var(--soft); }

#figures { display: grid; grid-template-columns: repeat(auto-fill, minmax(9rem, 1fr)); gap: 1.5rem 1rem; }
dt, .more { font-size: .875rem; color: var(--soft); }
#figures dd:not(.more) { font-size: 1.75rem; line-height: 1.3; font-weight: 500; letter-spacing: -.02em; }
.unit { font-size: 1rem; font-weight: 400; letter-spacing: 0; color: var(--soft); }

table { width: 100%; border-collapse: collapse; }
td, thead th { overflow-wrap: normal; }
#store td:last-child { overflow-wrap: anywhere; } /* addresses */
:is(#machines, #commands) tbody tr > * { overflow-wrap: anywhere; width: 33%; } /* names of tables and commands */
th, td { padding: .6rem .75rem .6rem 0; text-align: left; vertical-align: top; border-top: 1px solid var(--line); font-weight: 400; }
thead th { border: 0; padding: 0 .75rem .4rem 0; font-size: .875rem; color: var(--soft); }
tbody th { font-weight: 600; width: 50%; }
small { display: block; font-size: .8125rem; font-weight: 400; color: var(--soft); }
.here { font-size: .8125rem; font-weight: 400; color: var(--blue); white-space: nowrap; }
.leads { font-weight: 600; }
.fine::before { content: "\\2713\\a0" / ""; color: var(--ok); } .off::before { content: "!\\a0" / ""; font-weight: 700; } .off { color: var(--warn); }

#chart { display: grid; grid-template-columns: 6.5rem 1fr; gap: .5rem .75rem; align-items: center; }
.label { font-size: .875rem; line-height: 1.3; }
.caption { grid-column: 1 / -1; margin-top: .25rem; font-size: .8125rem; color: var(--soft); }
.traffic { height: 3rem; border-bottom: 1px solid var(--line); }
.traffic svg { display: block; width: 100%; height: 100%; }
polygon { fill: var(--wash); } polyline { fill: none; stroke: var(--blue); stroke-width: 1.5; vector-effect: non-scaling-stroke; }
.lane { position: relative; height: .75rem; border-radius: 3px; background: var(--line); overflow: hidden; }
.lane span { position: absolute; top: 0; bottom: 0; min-width: 2px; background: var(--blue); }
.axis { position: relative; height: 1.25rem; font-size: .8125rem; color: var(--soft); }
.axis span { position: absolute; transform: translateX(-50%); white-space: nowrap; }
@media (forced-colors: active) { #mark, .lane, .lane span, .traffic { forced-color-adjust: none; } }
#changes-title { margin-top: 1rem; }
#changes { list-style: none; color: var(--soft); }

#details { display: grid; grid-template-columns: repeat(auto-fill, minmax(15rem, 1fr)); gap: 0 2rem; }
#details div { font-size: .9375rem; display: flex; justify-content: space-between; gap: 1rem; padding: .3rem 0; }
#details dd { text-align: right; }
footer { padding: 1.25rem 0 2.5rem; border-top: 1px solid var(--line); font-size: .875rem; color: var(--soft); }
footer a { display: inline-block; margin-left: 1rem; }
@media (max-width: 30rem) {
  footer a { display: table; margin: .5rem 0 0; }
  #chart { grid-template-columns: 5.5rem 1fr; }
}
`;
