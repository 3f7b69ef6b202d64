/**
 * Advice in an error message. It may have a variant for CLI users, who can set only a URL and environment
 * variables, not options.
 */
export type Advice = string | { readonly inCode: string; readonly inCommand: string };

let isCli = false;

/** Switches all advice to the CLI variant. The CLI calls this before it creates a backend. */
export function useCliAdvice(): void {
  isCli = true;
}

/**
 * Returns the variant of the advice for the CLI or for code.
 * Call it when building a message: at import time, the mode is not set yet.
 */
export function adviceText(advice: Advice): string {
  if (typeof advice === 'string') return advice;
  return isCli ? advice.inCommand : advice.inCode;
}
