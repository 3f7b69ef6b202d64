// The sample app has its own package.json, so its files cannot resolve "nestlock" by self-reference. The compiler falls back to this
// file through `typeRoots`. Do not use `paths` instead: in watch mode, the Nest CLI would rewrite the imports to wrong relative paths.
// The compiled files need no fallback, because dist-sample contains no package.json.
export * from 'nestlock';
