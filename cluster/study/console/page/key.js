// The page of one key: use it here and there, see who may do what, and all that its Regions know of it.
import { ask } from './acts.js';
import { address, at, chosen, draw, nameOf, place, state, tags } from './state.js';

const { a, b, button, code, datalist, details, div, form, h2, input, label, li, ol, option, p, pre, section, select, small, summary, table, tbody, td, th, thead, tr } = tags;

// What can be done with a key in one Region, and undone in another.
const text = (bytes) => new TextDecoder().decode(Uint8Array.from(atob(bytes), (c) => c.charCodeAt(0)));
const uses = {
  ENCRYPT_DECRYPT: { does: ['Encrypt', 'Decrypt'], algorithm: 'EncryptionAlgorithm', there: (Plaintext) => ({ Plaintext }), here: ({ CiphertextBlob }) => ({ CiphertextBlob }), says: ({ Plaintext }) => `Plaintext, decoded: “${text(Plaintext)}”.` },
  SIGN_VERIFY: { does: ['Sign', 'Verify'], algorithm: 'SigningAlgorithm', there: (Message) => ({ Message }), here: ({ Signature }, Message) => ({ Signature, Message }), says: ({ SignatureValid }) => `SignatureValid: ${SignatureValid}` },
  GENERATE_VERIFY_MAC: { does: ['GenerateMac', 'VerifyMac'], algorithm: 'MacAlgorithm', there: (Message) => ({ Message }), here: ({ Mac }, Message) => ({ Mac, Message }), says: ({ MacValid }) => `MacValid: ${MacValid}` },
};
const actions = ['Encrypt', 'Decrypt', 'GenerateDataKey', 'Sign', 'Verify', 'GenerateMac', 'VerifyMac', 'CreateGrant', 'DescribeKey', 'PutKeyPolicy', 'DisableKey', 'ScheduleKeyDeletion', 'ReplicateKey', 'UpdatePrimaryRegion'];

// The labels that `meridian describe` prints, where they differ from the names in JSON.
const labels = {
  'handing over to': 'handoff target', 'status no.': 'status version', holds: 'materials held', owes: 'unacknowledged',
  'has heard': 'peer status', 'hand-over': 'handoff', 'waits to hear': 'waiting for', 'role went': 'past handoffs',
};

let asking = false;
let outdated = false; // there was news during the question

// learn asks the Regions about the chosen key, one question at a time.
export async function learn() {
  const id = chosen();
  outdated = asking;
  if (!id || asking) return;
  asking = true;
  if (state.key?.id !== id) draw({ key: { id }, tries: [], verdict: null });
  const account = state.keys.rows.find((r) => r.key === id)?.account ?? '';
  const time = at();
  const key = await ask(`key?${new URLSearchParams({ id, account, at: time })}`).catch((e) => ({ error: e.message }));
  asking = false;
  const wanted = id === chosen() && time === at();
  if (wanted) draw({ key: { id, ...key } });
  if (!wanted || outdated) learn();
}

// reasons says why a principal may do something, or may not. What a caller saw comes first: of a recorded call the record has it, for AWS
// says less if the call names no key.
export async function reasons(question, record) {
  const sent = record?.requestParameters ?? record?.meridian?.requestParameters;
  const r = await ask('why', question ?? {
    region: record.awsRegion, principal: record.userIdentity.arn, action: `kms:${record.eventName === 'ReEncrypt' ? 'ReEncryptFrom' : record.eventName}`,
    key: record.resources?.[0]?.ARN ?? sent?.keyId, context: sent?.encryptionContext ?? {}, at: record.meridian?.timeMillis,
  });
  const told = record ? record.errorMessage : r.message;
  if (r.allowed && record?.errorCode?.startsWith('AccessDenied')) {
    return div({ class: 'reasons' }, p(`The caller received: “${told}”`), p(b({ class: 'fail' }, 'Denied'), ' by something that is not recorded, such as a session policy.'));
  }
  return div({ class: 'reasons' },
    told ? p(`The caller ${record ? 'received' : 'would receive'}: “${told}”`) : null,
    p(b({ class: r.allowed ? '' : 'fail' }, r.allowed ? 'Allowed' : 'Denied'), `: ${r.principal} ${r.allowed ? 'may' : 'may not'} perform ${r.action} in ${r.region}.`),
    r.by ? p([`Decided by: ${r.by}`, ...r.tested ?? []].join('; ')) : null, r.via ? p(`Delegated to IAM policies by: ${r.via}`) : null,
    (r.near ?? []).map((n) => p(`Closest match: ${n.where}${n.deny ? ' (Deny)' : ''}, but ${n.failed.join('; ')}`)), p(small(r.reason)));
}

const unfold = (title, ...content) => details(summary(title), content);

// call makes a call as a client, and lists it with what was sent, why it was decided so, and its audit record.
async function call(name, region, input, caller) {
  const t = { name, region, says: 'waiting for the response…' };
  draw({ tries: [...state.tries, t] });
  const answer = await ask('try', { ...caller, region, call: name, input }).catch((e) => ({ status: 0, output: { message: e.message } }));
  t.failed = answer.status !== 200;
  t.says = t.failed ? [answer.output?.__type, answer.output?.message ?? answer.output?.Message].filter(Boolean).join(': ') || String(answer.status) : `200 OK in ${answer.millis.toFixed(1)} ms`;
  t.more = answer.status ? [unfold('HTTP request and response', pre({ tabindex: 0 }, `${answer.request}\n\n${answer.answer}`))] : [];
  draw();
  if (answer.status) ask(`calls?${new URLSearchParams({ request: answer.requestId })}`).then(async ([record]) => { // it comes a moment later
    if (!record) return;
    t.more.push(unfold('Authorization decision', await reasons(null, record).catch((e) => p(e.message))), unfold('Audit record', pre({ tabindex: 0 }, JSON.stringify(record, null, 2))));
    draw();
  }).catch(() => {});
  return t.failed ? null : answer.output;
}

const tryIt = (held, use) => async (e) => {
  e.preventDefault();
  const f = e.target;
  draw({ tries: [] });
  const caller = { account: held[0].shared.account, accessKey: f.access.value, secret: f.secret.value };
  const arn = (region) => state.key.arns[region] ?? chosen();
  const [there, here] = [f.there.value, f.here.value];
  const how = {};
  if (held[0].shared.spec !== 'SYMMETRIC_DEFAULT') { // the others need to hear an algorithm
    const about = await call('DescribeKey', there, { KeyId: arn(there) }, caller);
    if (!about) return;
    how[use.algorithm] = about.KeyMetadata[`${use.algorithm}s`][0];
  }
  const bytes = btoa(String.fromCharCode(...new TextEncoder().encode(f.text.value)));
  const made = await call(use.does[0], there, { KeyId: arn(there), ...how, ...use.there(bytes) }, caller);
  const used = made && await call(use.does[1], here, { KeyId: arn(here), ...how, ...use.here(made, bytes) }, caller);
  if (used) state.tries.at(-1).says += `. ${use.says(used)}`;
  draw();
};

const askWho = async (e) => {
  e.preventDefault();
  const f = e.target;
  const context = Object.fromEntries(f.context.value.split(/,\s*/).filter(Boolean).map((pair) => { const [name, ...value] = pair.split('='); return [name, value.join('=')]; }));
  const question = { region: f.region.value, principal: f.who.value, action: f.what.value.replace(/^(kms:)?/, 'kms:'), key: state.key.arns[f.region.value] ?? chosen(), context, at: at() || undefined };
  draw({ verdict: await reasons(question).catch((x) => p({ class: 'fail' }, x.message)) });
};

const choice = (name, regions, i) => select({ name }, regions.map((r, n) => option({ key: r, value: r, selected: n === Math.min(i, regions.length - 1) }, place(r))));

// absence says why no Region has a key.
function absence({ states, silent }) {
  if (silent.length) return 'No Region that responds has this key.';
  return states?.some((s) => s.known) ? 'Deleted: no Region has this key any more.' : `No such key${at() ? ' at that time' : ''}.`;
}

// keyPage is the page of the chosen key.
export function keyPage() {
  const id = chosen();
  const key = state.key?.id === id ? state.key : {};
  const held = (key.states ?? []).filter((s) => s.known && s.own.state !== 'Deleted');
  const regions = held.map((s) => s.region);
  const use = at() ? null : uses[held[0]?.shared.usage];
  const late = (key.lags ?? []).filter((l) => !key.silent.includes(l.to)).map((l) => (!l.has ? `${place(l.to)} has not received its replica yet`
    : l.records || l.materials ? `${place(l.to)} has stale state` : `${place(l.from)} is waiting for a reply from ${place(l.to)}`));
  const says = [...(key.violations ?? []).map((v) => `Invariant violated: ${v}`), ...late, ...(key.silent ?? []).map((r) => `${place(r)} is unavailable`)];
  return section({ id: 'key', 'aria-labelledby': 'key-name' },
    p(a({ href: address(), id: 'all-keys' }, 'All keys')), h2({ id: 'key-name' }, nameOf(id)), code(id),
    p({ id: 'key-says' }, key.error ?? (!key.silent ? 'Loading the key.' : !held.length ? absence(key) : says.length ? `${says.join('. ')}.` : 'Its shared properties are in sync in all its Regions.')),
    globalThis.world ? null : p(a({ id: 'inspect-key', href: `#/key?${new URLSearchParams({ key: id, account: held[0]?.shared.account ?? '' })}` }, 'Policy, grants, deletion and other operations')),
    use ? form({ id: 'try', key: id, 'aria-label': 'Try it', onSubmit: tryIt(held, use) },
      p(label('Text ', input({ name: 'text', defaultValue: 'hello', maxlength: 4000, autocomplete: 'off' })), label(`${use.does[0]} in `, choice('there', regions, 0)), label(`${use.does[1]} in `, choice('here', regions, 1)), button('Try it')),
      unfold('Use other credentials', p(label('Access key ID ', input({ name: 'access', placeholder: '111122223333', autocomplete: 'off', spellcheck: false })), label('Secret access key ', input({ name: 'secret', type: 'password', placeholder: 'test', autocomplete: 'off' })),
        small('To call as an account’s root user, enter its account ID and the secret “test”.'))),
      ol({ id: 'tries', 'aria-live': 'polite' }, (state.tries ?? []).map((t, i) => li({ key: i }, p({ class: t.failed ? 'fail' : '' }, `${t.name} in ${place(t.region)}: ${t.says}`), t.more)))) : null,
    regions.length ? details(summary('Check permissions (Meridian only)'), form({ id: 'ask', key: id, onSubmit: askWho }, p(
      label('Principal ', input({ name: 'who', required: true, spellcheck: false, autocomplete: 'off', size: 34, defaultValue: 'arn:aws:iam::111122223333:root' })),
      label('Action ', input({ name: 'what', required: true, list: 'actions', spellcheck: false, autocomplete: 'off', size: 14, defaultValue: 'kms:Decrypt' })), datalist({ id: 'actions' }, actions.map((x) => option({ key: x, value: `kms:${x}` }))),
      label('Region ', choice('region', regions, 0)), label('Condition keys and encryption context ', input({ name: 'context', size: 14, placeholder: 'app=orders', autocomplete: 'off' })), button('Check')),
    div({ id: 'verdict', 'aria-live': 'polite' }, state.verdict))) : null,
    key.rows?.length ? details({ id: 'details' }, summary('Details by Region'), div({ class: 'wide', tabindex: 0, role: 'group', 'aria-label': 'Details' }, table(
      thead(tr(td(), key.heads.map((r) => th({ key: r, scope: 'col' }, place(r))))),
      [...Map.groupBy(key.rows, (r) => r.kind)].map(([kind, rows]) => tbody({ key: kind }, tr(th({ colspan: key.heads.length + 1, scope: 'rowgroup' }, kind)),
        rows.map((r) => tr({ key: r.name, class: r.differ ? 'differs' : '' }, th({ scope: 'row' }, r.differ ? '≠ ' : '', labels[r.name] ?? r.name), r.values.map((v, i) => td({ key: i }, v)))))),
    ))) : null);
}
