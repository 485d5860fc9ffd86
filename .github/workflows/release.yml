name: Release

# Runs after CI, so that only a commit that has passed gets a tag.
on:
  workflow_run:
    workflows: [CI]
    types: [completed]
    branches: [main]

permissions:
  contents: read

concurrency:
  group: release

jobs:
  release:
    if: github.event.workflow_run.conclusion == 'success' && github.event.workflow_run.event == 'push'
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      contents: write
    env:
      COMMIT: ${{ github.event.workflow_run.head_sha }}
    steps:
      - uses: actions/checkout@v7
        with:
          ref: ${{ env.COMMIT }}
          # With the tags.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
      - id: notes
        name: Find out whether the version is new
        run: node scripts/release-notes.mjs "$RUNNER_TEMP/notes.md" >> "$GITHUB_OUTPUT"
      - if: steps.notes.outputs.version
        run: npm ci && npm run tarball
      - if: steps.notes.outputs.version
        name: Tag the commit and attach the tarball
        env:
          GH_TOKEN: ${{ github.token }}
          VERSION: ${{ steps.notes.outputs.version }}
        run: >-
          gh release create "v$VERSION" "pulsework-$VERSION.tgz"
          --target "$COMMIT" --title "$VERSION" --notes-file "$RUNNER_TEMP/notes.md"
