// The world of a page without a server: it runs in a worker, and answers what a front door would. Until it is there, the page shows
// first.json: what the world says first.
const first = fetch('first.json').then((answer) => answer.json());
const worker = first.then(() => new Promise((drawn) => { setTimeout(drawn, 300); })).then(start); // reading comes first
const asked = new Map();
let last = 0;
let ready = false;

const tell = (detail) => document.dispatchEvent(new CustomEvent('loading', { detail })); // from 0 to 1; a text: why it fails

function start() {
  const w = new Worker('worker.js');
  w.addEventListener('message', ({ data: { id, status, text, loaded } }) => {
    if (loaded !== undefined) {
      ready = loaded === 1;
      tell(loaded);
      return;
    }
    asked.get(id)({ status, text });
    asked.delete(id);
  });
  w.addEventListener('error', (e) => tell(e.message || 'The WebAssembly engine did not start.'));
  return w;
}

globalThis.world = async (path, body) => {
  const known = !ready && (await first)[path];
  if (known) return { status: 200, text: JSON.stringify(known) };
  const w = await worker;
  return new Promise((answered) => {
    asked.set(++last, answered);
    w.postMessage({ id: last, path, body });
  });
};
