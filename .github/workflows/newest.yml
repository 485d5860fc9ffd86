name: Newest

# The campaign pins nothing, so a new release of npm, the compiler, a peer or a client can fail it without a commit.
on:
  schedule:
    - cron: '17 5 * * 1'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  newest:
    runs-on: ubuntu-latest
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: latest
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq --no-install-recommends postgresql pgbouncer
      # Redis, MySQL and MongoDB come from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
      - run: npm ci
      - run: npm run campaign -- newest
