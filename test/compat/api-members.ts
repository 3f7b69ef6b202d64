import ts from 'typescript';

/** Lists the public API of a module: its exports, the members of classes and objects, and the string values of options. */
export function membersOf(module: ts.SourceFile, checker: ts.TypeChecker): Set<string> {
  const exported = new Map(
    checker.getExportsOfModule(checker.getSymbolAtLocation(module)!).map((symbol) => {
      const isAlias = (symbol.flags & ts.SymbolFlags.Alias) !== 0;
      return [isAlias ? checker.getAliasedSymbol(symbol) : symbol, symbol.name];
    }),
  );
  const found = new Set(exported.values());

  for (const [symbol, root] of exported) {
    const seen = new Set<ts.Type>();
    const visit = (name: string, type: ts.Type): void => {
      if (seen.has(type)) return;
      seen.add(type);
      if (type.isStringLiteral()) found.add(`${name} '${type.value}'`);
      if (type.isUnionOrIntersection()) return type.types.forEach((part) => visitNested(name, part));
      for (const property of checker.getPropertiesOfType(type)) {
        if (!property.declarations?.some(isOurs)) continue;
        found.add(`${name}.${property.name}`);
        visitNested(`${name}.${property.name}`, checker.getTypeOfSymbol(property));
      }
    };
    /** Collects the members of a nested type, unless the type is exported. Exported types are listed under their own names. */
    const visitNested = (name: string, type: ts.Type): void => {
      if (![type.symbol, type.aliasSymbol].some((own) => own && exported.has(own))) visit(name, type);
    };
    if (symbol.flags & ts.SymbolFlags.Type) visit(root, checker.getDeclaredTypeOfSymbol(symbol));
    if (symbol.flags & ts.SymbolFlags.Value) visit(root, checker.getTypeOfSymbol(symbol));
  }
  return found;
}

function isOurs(declaration: ts.Declaration): boolean {
  const isPrivate = ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.Private;
  const name = ts.getNameOfDeclaration(declaration);
  return (
    !isPrivate &&
    !(name && ts.isPrivateIdentifier(name)) &&
    /\/nestlock\/(dist|lib)\//.test(declaration.getSourceFile().fileName)
  );
}
