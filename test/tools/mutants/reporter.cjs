/** Sends each failure to the parent process immediately, so the parent need not wait for the other tests. See `WorkingCopy.test`. */
module.exports = class {
  onTestCaseResult({ path }, { status, fullName, failureMessages }) {
    if (status === 'failed') process.send({ path, test: fullName, message: failureMessages.join('\n') });
  }

  onTestFileResult({ path }, { testExecError, failureMessage, numPassingTests }) {
    if (testExecError) process.send({ path, test: '', message: failureMessage ?? '' });
    else process.send({ passed: numPassingTests });
  }
};
