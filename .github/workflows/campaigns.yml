name: Campaigns

# Each run has a new seed, so it can find a fault without a commit. The log ends with the commands that repeat it.
on:
  schedule:
    - cron: '43 4 * * 1'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  weekly:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          # `traffic` and `middle-releases` build releases from their commits.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 24
          cache: npm
      # `middle-releases` starts PostgreSQL from its binaries.
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq --no-install-recommends postgresql
      - run: npm ci
      - run: npm run campaigns -- weekly
