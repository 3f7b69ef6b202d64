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
      # The root's packages must work on Node.js 20, where Jest cannot load Nest 12 without compiling it.
      - dependency-name: '@nestjs/*'
        update-types: [version-update:semver-major]
      # Newer types would allow APIs that Node.js 20 lacks.
      - dependency-name: '@types/node'
        update-types: [version-update:semver-major]
    groups:
      # A major version can drop CommonJS or Node.js 20, so major versions must not block the other updates.
      major:
        update-types: [major]
      minor-and-patch:
        update-types: [minor, patch]
