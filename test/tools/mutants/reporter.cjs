/** Sends each failure to the parent process immediately, so the parent need not wait for the other tests. See `WorkingCopy.test`. */
module.exports = class {
  onTestCaseResult({ path }, { status, fullName }) {
    if (status === 'failed') process.send({ path, test: fullName });
  }

  onTestFileResult({ path }, { testExecError }) {
    if (testExecError) process.send({ path, test: '' });
  }
};
