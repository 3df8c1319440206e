package doctor

import (
	"context"
)

// Verdict is the outcome of a check.
type Verdict string

// The verdicts, from good to bad. Unknown means that the check could not be made.
const (
	OK      Verdict = "ok"
	Unknown Verdict = "unknown"
	Warn    Verdict = "warn"
	Fail    Verdict = "fail"
)

// Finding is what one check says.
type Finding struct {
	Check   string  `json:"check"`
	Verdict Verdict `json:"verdict"`
	// Found is what was seen, with its figures.
	Found string `json:"found"`
	// Advice says what to do; "" when there is nothing to do.
	Advice string `json:"advice,omitempty"`
}

// Check makes one finding. It ends in seconds, earlier when ctx ends.
type Check func(ctx context.Context) Finding

// Run makes the checks one after the other (they would disturb each other's measurements) and reports each as it is made.
func Run(ctx context.Context, checks []Check, report func(Finding)) {
	for _, check := range checks {
		if ctx.Err() != nil {
			return
		}
		report(check(ctx))
	}
}

// finding starts the Finding of a check.
func finding(check string, verdict Verdict, found string) Finding {
	return Finding{Check: check, Verdict: verdict, Found: found}
}

func (f Finding) advise(advice string) Finding {
	f.Advice = advice
	return f
}
