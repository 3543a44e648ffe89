# A job that fails when an emulator of KMS answers less like AWS than known.txt says, or better. Put it in .github/workflows, with the address
# of your clone of Meridian, and the start of your emulator. This writes known.txt for the first time:
#   meridian compare http://127.0.0.1:5000 --known known.txt --update
on: push
jobs:
  compare:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - uses: actions/checkout@v7
        with: { repository: YOUR/meridian, path: meridian, ref: A-COMMIT }   # later ones have more claims
      - uses: actions/setup-go@v7
        with: { go-version-file: meridian/go.mod, cache-dependency-path: meridian/go.sum }
      - run: make -C meridian build
      - run: |
          ./YOUR-EMULATOR --port 5000 &
          curl --silent --retry 30 --retry-connrefused --retry-delay 1 --output /dev/null http://127.0.0.1:5000
      - run: meridian/bin/meridian compare http://127.0.0.1:5000 --known known.txt
