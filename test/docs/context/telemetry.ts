import type { SpanExporter } from '@opentelemetry/sdk-trace';

/** A stub of the class in `@opentelemetry/sdk-node`. */
export declare class NodeSDK {
  constructor(options: { traceExporter: SpanExporter });
  start(): void;
}
export declare const traceExporter: SpanExporter;
