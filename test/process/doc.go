// Package process tests clusters of real processes through the pegasus command and the Go SDK:
// links, backups, restores, bulk loads and repairs, while nodes and services are killed.
package process
