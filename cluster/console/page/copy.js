// What was done here as a scenario: `meridian scenario run FILE` does it again, and checks that all ends as it did here.
import { state } from './state.js';

// membersOf are what the Regions have of a key now, by their names.
const membersOf = (id) => Object.fromEntries(state.keys.regions.map((r, i) => [r, state.keys.rows.find((row) => row.key === id)?.members[i]]).filter(([, m]) => m));
const known = () => [...new Set(state.deeds.flatMap(({ act, output }) => [act.input?.KeyId, output?.KeyMetadata?.KeyId]).filter(Boolean))];
const look = (ids) => Object.fromEntries(ids.map((id) => [id, membersOf(id)]));

document.addEventListener('deed', ({ detail: deed }) => { deed.saw = look(known()); }); // what the Regions had of each key before it

// made are the steps that make a key as it was when it was first touched.
function made(name, id, members) {
  const [home] = Object.entries(members).find(([, m]) => m.role !== 'REPLICA') ?? Object.entries(members)[0] ?? ['us-east-1'];
  const others = Object.keys(members).filter((region) => region !== home);
  return [
    `in ${home} CreateKey${id.startsWith('mrk-') ? ' MultiRegion=true' : ''}`, `save ${name} = KeyMetadata.KeyId`,
    ...others.flatMap((region) => [`in ${home} ReplicateKey KeyId=${name} ReplicaRegion=${region}`, `wait until ${region} ${name} is Enabled REPLICA`]),
    ...Object.entries(members).filter(([, m]) => m.state === 'Disabled').map(([region]) => `in ${region} DisableKey KeyId=${name}`),
  ];
}

function stepsOf({ act, output, error }, names) {
  const [a, b] = act.at;
  switch (act.do) {
    case 'call': {
      const fields = Object.entries(act.input).map(([field, value]) => `${field}=${names.get(value) ?? value}`);
      const key = output?.KeyMetadata?.KeyId;
      const code = error?.match(/\b[A-Z]\w+Exception\b/)?.[0];
      return [['in', a, act.call, ...fields].join(' '), key && `save ${names.get(key)} = KeyMetadata.KeyId`, error && (code ? `expect error ${code}` : 'expect unavailable')];
    }
    case 'partition': case 'delay': case 'drop':
      return [[act.do, a, act.oneWay && '->', b, act.latency ?? act.p].filter(Boolean).join(' ')];
    case 'heal':
      return [['heal', ...act.at].join(' ')];
    default:
      return act.at.map((place) => `${act.do} ${place}`);
  }
}

// scenario writes the file. Before each deed it waits until the keys are as they were then.
export function scenario() {
  const { deeds, status } = state;
  const names = new Map(known().map((id, i) => [id, `$k${i + 1}`]));
  const lines = [];
  const said = new Map(); // what was waited for, by key and Region
  const wait = (saw) => {
    for (const [id, members] of Object.entries(saw)) {
      for (const [region, m] of Object.entries(members)) {
        const is = m.promised ? 'missing' : [m.state, ['PRIMARY', 'REPLICA'].includes(m.role) && m.role].filter(Boolean).join(' ');
        if (/^(Creating|Updating)/.test(is)) continue; // how long is unknown
        if (said.get(id + region) !== is) lines.push(`wait until ${region} ${names.get(id)} is ${is} within 60s`);
        said.set(id + region, is);
      }
    }
  };
  const here = new Set(deeds.map((d) => d.output?.KeyMetadata?.KeyId)); // made by a deed
  const first = new Map();
  for (const { saw } of deeds) for (const [id, members] of Object.entries(saw)) if (!first.has(id)) first.set(id, members);
  for (const [id, members] of first) if (!here.has(id)) lines.push(...made(names.get(id), id, members));
  for (const deed of deeds) {
    wait(deed.saw);
    lines.push(...stepsOf(deed, names).filter(Boolean));
  }
  wait(look(known()));
  const nodes = deeds.some((d) => d.act.at.some((place) => place.includes('/'))) && Math.max(...status.regions.map((r) => r.nodes.length));
  return ['title   Recorded in the console', `regions ${status.regions.map((r) => r.region).join(' ')}`, ...(nodes ? [`nodes   ${nodes}`] : []), '', ...lines, ''].join('\n');
}
