// Package feeds tests and benchmarks change feeds with real processes, and reads them with stock
// consumers: kcat, jq and Spark Structured Streaming.
//
// Run the benchmark once, with -run '^$' -bench Feed -benchtime 1x.
package feeds
