// Package shell is the interactive part of the command line. It splits lines into words, quotes
// bytes as text that can be typed back, and runs the read-eval loop.
//
// (shell.W1) Split(Quote(raw)) returns raw, for any bytes.
//
// (shell.W2) On a terminal the loop continues after an error. With input from a file or a pipe it
// stops at the first error and reports the line, so that a script never runs past a failure.
package shell
