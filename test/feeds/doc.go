// Package feeds tests and benchmarks change feeds with real processes, and reads them with stock
// consumers: kcat, jq and Spark Structured Streaming, and in make feed-consumers also Flink SQL and
// Kafka Connect.
//
// Run the benchmark once, with -run '^$' -bench Feed -benchtime 1x.
package feeds
