name: Mutants

on:
  schedule:
    - cron: '23 4 * * 4' # weekly, to detect a safeguard that no test protects
  workflow_dispatch:

permissions:
  contents: read

jobs:
  mutants:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6, 7, 8]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none # the tests only need the program in PATH
      # The partition and mount tests need root.
      - run: sudo --preserve-env env "PATH=$PATH" npm run mutants -- --shard "$SHARD"
        env:
          SHARD: ${{ matrix.shard }}/${{ strategy.job-total }}
          CFLAGS: -O0 # compiles ZooKeeper's driver faster
          CXXFLAGS: -O0
          JOBS: max
