/** The SWC options for running the sources without a build: in Jest, and in the child processes of tests. */
module.exports = {
  swcrc: false,
  sourceMaps: true,
  jsc: {
    target: 'esnext',
    parser: { syntax: 'typescript', decorators: true },
    transform: { legacyDecorator: true, decoratorMetadata: true },
    keepClassNames: true,
  },
  module: { type: 'commonjs' },
};
