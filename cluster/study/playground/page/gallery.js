// The gallery: gallery.json as a table.
import { render } from './preact.js';
import { tags } from './state.js';

const { a, small, table, tbody, td, th, thead, tr } = tags;
const documentation = 'https://docs.aws.amazon.com/kms/latest/';
const page = (name) => documentation + (name.startsWith('API_') ? 'APIReference/' : 'developerguide/') + name;
const words = { 'as-aws': 'match', 'in-other-words': 'message differs', otherwise: 'mismatch', 'not-there': 'unsupported', 'not-asked': 'skipped' };
const { endpoints, claims } = await (await fetch('gallery.json')).json();

render(table(
  thead(tr(th({ scope: 'col' }, 'AWS KMS'), endpoints.map((e) => th({ scope: 'col' }, e.name, small(e.date))))),
  tbody({ id: 'claims' }, claims.map((c) => tr({ id: c.id },
    th({ scope: 'row' }, c.title, small(`${c.subject}, `, c.source.rank === 'documented'
      ? a({ href: page(c.source.of), rel: 'noreferrer' }, 'documented') : `${c.source.rank} ${c.source.of} ${c.source.date ?? ''}`.trim())),
    c.verdicts.map((v, i) => td({ 'data-name': endpoints[i].name, 'data-verdict': v }, words[v] ?? 'not run')))))), document.getElementById('gallery'));
