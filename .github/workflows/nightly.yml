name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  make:
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        target: [test-all, test-newest, vuln]
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # for tests that build the previous release
      - uses: ./.github/actions/setup
      - run: make ${{ matrix.target }}
        env:
          RHEO_TEST_SEED: ${{ github.run_id }} # fresh each night, and the same if you repeat the job
