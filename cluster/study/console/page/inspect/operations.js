// The form that sends a management request for a key.
import { send } from './api.js';
import { responses } from './requests.js';
import { button, el, form, href, input, select } from './ui.js';

/** @typedef {import('./ui.js').Context} Context */
/** @typedef {import('./key.js').KeyState} KeyState */

/**
 * Returns the management operations that the page offers, each with example parameters. None of
 * them returns plaintext or key material.
 * @param {KeyState} state
 * @param {string} otherRegion
 * @returns {Record<string, object>}
 */
function operations({ keyId: KeyId, shared, own }, otherRegion) {
  return {
    DescribeKey: { KeyId },
    GetKeyPolicy: { KeyId },
    GetKeyRotationStatus: { KeyId },
    GetPublicKey: { KeyId },
    ListAliases: { KeyId },
    ListGrants: { KeyId },
    ListKeyPolicies: { KeyId },
    ListKeyRotations: { KeyId },
    ListResourceTags: { KeyId },
    EnableKey: { KeyId },
    DisableKey: { KeyId },
    UpdateKeyDescription: { KeyId, Description: own.description ?? '' },
    ReplicateKey: { KeyId, ReplicaRegion: otherRegion },
    UpdatePrimaryRegion: { KeyId, PrimaryRegion: otherRegion },
    RotateKeyOnDemand: { KeyId },
    EnableKeyRotation: { KeyId, RotationPeriodInDays: 365 },
    DisableKeyRotation: { KeyId },
    PutKeyPolicy: { KeyId, Policy: own.policy },
    CreateGrant: { KeyId, GranteePrincipal: `arn:aws:iam::${shared.account}:root`, Operations: ['Decrypt'] },
    RevokeGrant: { KeyId, GrantId: '' },
    RetireGrant: { KeyId, GrantId: '' },
    CreateAlias: { AliasName: 'alias/example', TargetKeyId: KeyId },
    UpdateAlias: { AliasName: 'alias/example', TargetKeyId: KeyId },
    DeleteAlias: { AliasName: own.aliases?.[0] ?? '' },
    TagResource: { KeyId, Tags: [{ TagKey: 'team', TagValue: 'example' }] },
    UntagResource: { KeyId, TagKeys: ['team'] },
    DeleteImportedKeyMaterial: { KeyId },
    ScheduleKeyDeletion: { KeyId, PendingWindowInDays: 30 },
    CancelKeyDeletion: { KeyId },
  };
}

/** @type {(text: string) => unknown} */
function parseParameters(text) {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw new Error('The parameters are not valid JSON. Write one object, such as {"KeyId": "…"}.', { cause: error });
  }
}

/**
 * Renders a form that sends a KMS request through the gateway and then opens that request.
 * @param {KeyState[]} states the Regions that have the key
 * @param {Context} context
 */
export function operationForm(states, { regions, run }) {
  const primary = states.find((s) => s.region === s.shared.primary) ?? states[0];
  const others = regions.filter((r) => r !== primary.region);
  /** @type {(operation: string, region: string) => string} */
  const example = (operation, region) => {
    const free = operation === 'ReplicateKey' ? others.find((r) => !states.some((s) => s.region === r)) : undefined;
    const state = states.find((s) => s.region === region) ?? primary;
    return JSON.stringify(operations(state, free ?? others[0] ?? '')[operation], null, 2);
  };
  const currentForm = () => /** @type {HTMLFormElement} */ (document.getElementById('operation'));
  const useExample = () => {
    const f = currentForm();
    f.dataset.example = example(f.operation.value, f.region.value);
    f.parameters.value = f.dataset.example;
  };
  const onChange = () => {
    const { parameters, dataset } = currentForm();
    const edited = ![parameters.defaultValue, dataset.example, ''].includes(parameters.value);
    if (!edited) useExample();
  };
  /** @param {import('./ui.js').Params} values */
  const submit = ({ operation, region, parameters, accessKey, secret }) => run(operation, async () => {
    const exchange = await send('POST', 'try', { region, call: operation, input: parseParameters(parameters), account: primary.shared.account, accessKey, secret });
    if (!exchange.requestId) throw new Error(`${exchange.output?.__type ?? exchange.status}: ${exchange.output?.message ?? exchange.output?.Message ?? ''}`);
    responses.set(exchange.requestId, exchange.output ?? {});
    location.hash = href('request', { id: exchange.requestId });
  });
  return form('operation', 'Send request', submit,
    select('Operation', 'operation', Object.keys(operations(primary, '')), 'DescribeKey', { onChange }),
    select('Region', 'region', states.map((s) => s.region), primary.region, { onChange }),
    input('Access key ID', 'accessKey', '', { placeholder: 'account root' }), input('Secret access key', 'secret', '', { type: 'password' }),
    el('label', { class: 'full' }, 'Parameters (JSON)', el('textarea', { name: 'parameters', rows: 4, spellcheck: false, defaultValue: example('DescribeKey', primary.region) })),
    button('Replace with the example', useExample, { class: 'plain' }));
}
