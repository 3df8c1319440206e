// Package restoretest has the results of a restore test, which the test's job saves and the status reads.
package restoretest

import (
	"encoding/json"
	"slices"
	"strings"
)

// Progress is a part of a job's data.
type Progress struct {
	Rehearse []string `json:"rehearse,omitempty"` // the tables to restore; nil in other jobs
	Done     int      `json:"done,omitempty"`     // how many of the tables were tried
	Failed   []string `json:"failed,omitempty"`   // the errors, each after its table's FailurePrefix
}

// Of returns the progress in a job's data.
func Of(data json.RawMessage) (p Progress) {
	_ = json.Unmarshal(data, &p) // a job that has not begun has no data
	return p
}

// FailurePrefix begins the error of a table.
func FailurePrefix(table string) string { return "table " + table + ": " }

// FailureOf says why a table could not be restored. It is "" if the table was restored or was not tried.
func (p Progress) FailureOf(table string) string {
	for _, failure := range p.Failed {
		if why, found := strings.CutPrefix(failure, FailurePrefix(table)); found {
			return why
		}
	}
	return ""
}

// HasPassed reports whether a table was restored.
func (p Progress) HasPassed(table string) bool {
	i := slices.Index(p.Rehearse, table)
	return i >= 0 && i < p.Done && p.FailureOf(table) == ""
}
