/** Tells the parent process of each failure at once, so that it need not wait for the other tests. See `Copy.test`. */
module.exports = class {
  onTestCaseResult({ path }, { status, fullName }) {
    if (status === 'failed') process.send({ path, test: fullName });
  }

  onTestFileResult({ path }, { testExecError }) {
    if (testExecError) process.send({ path, test: '' });
  }
};
