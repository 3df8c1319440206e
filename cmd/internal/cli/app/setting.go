package app

import "fmt"

// ReportSetting prints a setting that a command replaces, if it changes.
func (a *App) ReportSetting(name string, was, will any) {
	if was != will {
		fmt.Fprintf(a.Stderr, "pegasus: %s: %v -> %v\n", name, was, will)
	}
}

// WarnOfShrinking prints the ways in which new settings protect less.
func (a *App) WarnOfShrinking(ways ...string) {
	for _, way := range ways {
		a.Warn("protection shrinks: " + way)
	}
}
