name: Publish

on:
  push:
    tags: ['v[0-9]+.[0-9]+.[0-9]+']

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - name: Compare the tag with the version
        run: |
          expected=v$(node -p "require('./package.json').version")
          if [ "$GITHUB_REF_NAME" != "$expected" ]; then
            echo "Expected the tag $expected, which is the version in package.json, got $GITHUB_REF_NAME." >&2
            exit 1
          fi
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run --all # the partition and mount tests need root

  # A separate job with a fresh checkout, so that the tests and their packages can neither read the credentials nor change the package.
  publish:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
      id-token: write # for provenance and trusted publishing
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          package-manager-cache: false
      - run: npm ci --ignore-scripts && npm run build
      - name: Prepare the package
        run: |
          npm pkg set repository.type=git "repository.url=git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git"
          npm pkg delete scripts # their files are not in the package
          node scripts/published-readme.mjs README.md
      - name: Publish
        run: npm publish --provenance --access public # needs no token: npm trusts this workflow
