name: CI
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the pins and the check of the last release name earlier commits
      - uses: ./.github/actions/setup
      # The maintainer who lands a pull request moves the pins.
      - run: bash .ci/run ${{ github.event_name == 'pull_request' && '--skip-pins' || '' }}
