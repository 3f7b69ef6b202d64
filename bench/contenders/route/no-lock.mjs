export const create = () => ({ imports: [], decorators: [] });
