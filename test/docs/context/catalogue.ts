export declare function readProducts(id: number): AsyncGenerator<{ sku: string; name: string }>;
