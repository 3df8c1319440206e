package app

import (
	"slices"

	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/server/doctor"
)

// Findings is all that `pegasus doctor` found.
type Findings []doctor.Finding

func (d Findings) Table() render.Table {
	t := render.Table{Columns: []string{"CHECK", "VERDICT", "FOUND"}}
	for _, f := range d {
		t.Rows = append(t.Rows, []string{f.Check, string(f.Verdict), f.Found})
		if f.Advice != "" {
			t.Rows = append(t.Rows, []string{"", "", "-> " + f.Advice})
		}
	}
	return t
}

func (d Findings) Has(verdict doctor.Verdict) bool {
	return slices.ContainsFunc(d, func(f doctor.Finding) bool { return f.Verdict == verdict })
}
