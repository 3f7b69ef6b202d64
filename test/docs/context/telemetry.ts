import type { MetricReader } from '@opentelemetry/sdk-metrics' with { 'resolution-mode': 'import' }; // one class for ESM and CommonJS projects
import type { SpanExporter } from '@opentelemetry/sdk-trace';

/** A stub of the class in `@opentelemetry/sdk-node`. */
export declare class NodeSDK {
  constructor(options: { traceExporter: SpanExporter; metricReaders: readonly MetricReader[] });
  start(): void;
}
export declare const traceExporter: SpanExporter;
export declare const metricReaders: readonly MetricReader[];
