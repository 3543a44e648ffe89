// What was done here as a scenario: `meridian scenario run FILE` does it again on new keys, and checks that all ends as it did here. The
// commands are the server's translation of that scenario.
import { ask, known, observe } from './acts.js';
import { linksOf } from './links.js';
import { onSite } from './route.js';
import { state } from './state.js';

// membersOf are what the Regions have of a key, as [Region, member], the primary first.
function membersOf({ keys }, id) {
  const row = keys.rows.find((r) => r.key === id);
  const all = keys.regions.map((r, i) => [r, row?.members[i]]).filter(([r, m]) => m && !m.promised && !keys.silent.includes(r));
  return all.sort(([a], [b]) => (b === row.primary) - (a === row.primary));
}

// The states that last, with the request that leads to each.
const lasting = { Enabled: '', Disabled: 'DisableKey', PendingDeletion: 'ScheduleKeyDeletion', PendingReplicaDeletion: 'ScheduleKeyDeletion' };

// made are the steps that make a key as it was when it was first touched.
function made(name, id, members) {
  const [[home] = [state.status.regions[0].region], ...others] = members;
  return [
    `in ${home} CreateKey${id.startsWith('mrk-') ? ' MultiRegion=true' : ''}`, `save ${name} = KeyMetadata.KeyId`,
    ...others.flatMap(([region]) => [`in ${home} ReplicateKey KeyId=${name} ReplicaRegion=${region}`, `wait until ${region} ${name} is Enabled REPLICA within 2m`]),
    ...members.filter(([, m]) => lasting[m.state]).map(([region, m]) => `in ${region} ${lasting[m.state]} KeyId=${name}`),
  ];
}

// faultsOf are the user's network faults and the nodes that do not run, each with its step and the step that ends it.
function faultsOf({ faults, regions }) {
  const links = faults.filter((f) => !f.owner).map((f) => ({
    step: [f.kind, f.a, f.b, f.latencyNanos && `--latency ${f.latencyNanos / 1e6}ms`, f.p && `--probability ${f.p}`, f.oneWay && '--one-way'].filter(Boolean).join(' '),
    end: `heal ${[f.a, f.b].sort().join(' ')}`,
  }));
  const verbs = { stopped: ['kill', 'start'], paused: ['pause', 'resume'] };
  const nodes = regions.flatMap((r) => r.nodes).filter((n) => verbs[n.state]).map((n) => ({ step: `${verbs[n.state][0]} ${n.name}`, end: `${verbs[n.state][1]} ${n.name}` }));
  return [...links, ...nodes];
}

// waitsFor are the conditions that the keys had come to. A link on which replication was pending gives none: how far it had come is chance.
function waitsFor(saw, names) {
  const idle = (a, b) => !saw.status.waiting.some((w) => [a, b].includes(w.from) && [a, b].includes(w.to));
  const states = [];
  const caughtUp = [];
  for (const [id, name] of names) {
    const [primary, ...others] = membersOf(saw, id);
    const arrived = others.filter(([region, m]) => idle(primary[0], region) && m.state in lasting);
    const atRest = primary?.[1].state in lasting && arrived.length === others.length ? [primary, ...arrived] : arrived;
    states.push(...atRest.map(([region, m]) => `${region} ${name} is ${m.state}${['PRIMARY', 'REPLICA'].includes(m.role) ? ` ${m.role}` : ''}`));
    caughtUp.push(...arrived.map(([region]) => `${region} has caught up with ${primary[0]} in ${name} and ${primary[0]} has caught up with ${region} in ${name}`));
  }
  return { states, caughtUp };
}

// requestOf are the steps of a request. One that failed is repeated only if the keys and the partitions explain that, for nothing else is copied.
function requestOf({ act, output, error, saw }, names) {
  const fields = Object.entries(act.input).map(([field, value]) => `${field}=${names.get(value) ?? value}`);
  const step = ['in', act.at[0], act.call, ...fields].join(' ');
  const key = output?.KeyMetadata?.KeyId;
  if (!error) return key ? [step, `save ${names.get(key)} = KeyMetadata.KeyId`] : [step];
  const code = error.match(/\b[A-Z]\w+Exception\b/)?.[0];
  const repeatable = /^(KMSInvalidState|Disabled|AlreadyExists)Exception$/.test(code) && linksOf(saw.status).every((l) => l.partitioned || !l.waits.length);
  return repeatable ? [step, `expect error ${code}`] : [`# This failed${code ? ` with ${code}` : ''}: ${step}`];
}

// scenario writes the file. The faults come from what was observed before each deed, so it does not matter who injected or removed them.
export async function scenario() {
  const end = await observe();
  const deeds = state.deeds.filter((d) => !d.pending);
  const names = new Map([...known().keys()].map((id, i) => [id, `$k${i + 1}`]));
  const lines = [];
  let faults = []; // that the steps so far have left

  // reach repeats what was observed. Faults end before the waits and begin after them, so that none can block a wait.
  const reach = (saw) => {
    const wanted = faultsOf(saw.status);
    const ends = new Set(faults.filter((f) => !wanted.some((w) => w.step === f.step)).map((f) => f.end));
    faults = faults.filter((f) => !ends.has(f.end));
    const { states, caughtUp } = waitsFor(saw, names);
    const converged = !faults.length && !saw.status.waiting.length && saw.status.regions.every((r) => r.leader);
    const needed = converged ? ['converged', ...(saw === end ? states : [])] : [...states, ...caughtUp];
    const begins = wanted.filter((w) => !faults.some((f) => f.step === w.step)).map((w) => w.step);
    const elected = (steps) => saw.status.regions.filter((r) => r.leader && steps.some((step) => step.includes(`${r.region}/`))).map((r) => `wait until ${r.region} answers`);
    lines.push(...ends, ...elected([...ends]));
    if (lines.length) lines.push(...needed.map((w) => `wait until ${w} within 2m`));
    lines.push(...begins, ...elected(begins));
    faults = wanted;
  };

  const here = new Set(deeds.map((d) => d.output?.KeyMetadata?.KeyId)); // made by a deed
  for (const [id, name] of names) {
    const first = deeds.find((d) => d.act.input?.KeyId === id);
    if (first && !here.has(id)) lines.push(...made(name, id, membersOf(first.saw, id)));
  }
  for (const deed of deeds) {
    reach(deed.saw);
    if (deed.act.do === 'call') lines.push(...requestOf(deed, names));
  }
  reach(end);
  const { regions } = end.status;
  const nodes = lines.some((line) => /\d\/\d/.test(line)) && Math.max(...regions.map((r) => r.nodes.length));
  const steps = lines.filter((line, i) => !line.startsWith('wait ') || line !== lines[i - 1]);
  return ['title   Recorded in the console', `regions ${regions.map((r) => r.region).join(' ')}`, ...(nodes ? [`nodes   ${nodes}`] : []), '', ...steps, ''].join('\n');
}

// commands are the same for a shell. Only the static site has no server that is already running.
export async function commands() {
  const lines = await ask('script', { text: await scenario() });
  return `${lines.filter((line) => onSite() || !line.startsWith('meridian up')).join('\n')}\n`;
}
