// Runs the program, which is compressed, and passes on what the page asks it.
// Browsers unpack only gzip by themselves, which leaves it two fifths larger.
importScripts('wasm_exec.js', 'xz.js');

const go = new Go();

// counted tells the page how much of the program has come.
function counted(file) {
  const all = Number(file.headers.get('Content-Length')) || 4e6;
  let got = 0;
  return new TransformStream({ transform(part, to) {
    got += part.length;
    postMessage({ loaded: Math.min(0.99, got / all) });
    to.enqueue(part);
  } });
}

async function start() {
  const file = await fetch('playground.bin');
  if (!file.ok) throw new Error(`playground.bin: ${file.status} ${file.statusText}`);
  const program = new Response(new self['xz-decompress'].XzReadableStream(file.body.pipeThrough(counted(file))), { headers: { 'Content-Type': 'application/wasm' } });
  const { instance } = await WebAssembly.instantiateStreaming(program, go.importObject);
  go.run(instance);
  postMessage({ loaded: 1 });
}
const started = start();
started.catch(reportError); // the page hears of errors, but not of promises that fail

addEventListener('message', async ({ data: { id, path, body } }) => {
  await started;
  answer(path, body, (status, text) => postMessage({ id, status, text }));
});
