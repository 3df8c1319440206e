// Package kv implements the row commands that `pegasus kv` and its shell share. A Command declares
// its name, arguments, flags and help once, and both run it through Command.Execute.
//
// (kv.U1) Keys and values are bytes. Text output escapes unprintable ones, and JSON and YAML output
// is lossless.
//
// (kv.U2) A command that changes rows accepts --dry-run, and then changes none.
package kv
