version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
    groups:
      actions:
        patterns: ['*']

  - package-ecosystem: npm
    directory: /
    schedule:
      interval: monthly
    # Keeps a range that already allows the new version, so that users need no newer package.
    versioning-strategy: increase-if-necessary
    ignore:
      # Newer types would allow APIs that Node.js 26 lacks.
      - dependency-name: '@types/node'
        update-types: [version-update:semver-major]
      # Version 10 is ESM-only, so it would break the Jest tests of CommonJS applications.
      - dependency-name: js-tokens
        update-types: [version-update:semver-major]
    groups:
      # A major version can drop CommonJS, so major versions must not block the other updates.
      major:
        update-types: [major]
      minor-and-patch:
        update-types: [minor, patch]
