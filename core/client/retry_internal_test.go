package client

import (
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// documented reads the retry table from its reference page: code -> columns. A row may list several codes.
func documented(t *testing.T) map[string][]string {
	t.Helper()
	page := testenv.ReadFile(t, "../../docs/reference/client-errors.md")
	markup := strings.NewReplacer("|", " ", "`", "", `\`, "")
	rows := map[string][]string{}
	inTable := false
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "| Code |") {
			inTable = true
			continue
		}
		if !inTable || strings.HasPrefix(line, "|---") {
			continue
		}
		fields := strings.Fields(markup.Replace(line))
		n := len(fields)
		if n < 7 {
			break
		}
		for code := range strings.SplitSeq(strings.Join(fields[:n-6], " "), ", ") {
			rows[code] = fields[n-6:]
		}
	}
	return rows
}

// columns is what the documentation should say of a code.
func columns(code Code) []string {
	r := ruleOf(code)
	done, refresh := "no", "no"
	if r.fate == maybeDone {
		done = "maybe"
	}
	if r.refresh {
		refresh = "yes"
	}
	times := func(c class, repeatUnknown bool) string {
		switch {
		case !decide(code, c, 1, repeatUnknown).again:
			return "no"
		case decide(code, c, 1000, repeatUnknown).again:
			return "yes"
		case decide(code, c, some, repeatUnknown).again && !decide(code, c, some+1, repeatUnknown).again:
			return "3"
		}
		return "?"
	}
	again := func(c class) string {
		plain, repeating := times(c, false), times(c, true)
		switch {
		case plain == repeating:
			return plain
		case plain == "no":
			return repeating + "*"
		}
		return "?"
	}
	for name, err := range map[string]error{
		"ErrNotFound": ErrNotFound, "ErrConditionFailed": ErrConditionFailed, "ErrUnavailable": ErrUnavailable, "ErrBusy": ErrBusy,
		"ErrInternal": ErrInternal, "ErrDiskFull": ErrDiskFull, "ErrTooLarge": ErrTooLarge, "ErrInvalid": ErrInvalid,
		"ErrDisabled": ErrDisabled, "ErrUnsupported": ErrUnsupported, "ErrDenied": ErrDenied,
	} {
		if r.outcome == err {
			return []string{done, refresh, again(read), again(idempotent), again(once), name}
		}
	}
	return nil
}

func TestDocumentationShowsTheRetryTable(t *testing.T) {
	doc := documented(t)
	check := func(name string, code Code) {
		got, want := strings.Join(doc[name], " "), strings.Join(columns(code), " ")
		if got != want {
			t.Errorf("%s: the documentation says %q, the table %q", name, got, want)
		}
		delete(doc, name)
	}
	for code := range rules {
		check(string(code), code)
	}
	check("any other ERR_", Code(wire.ErrUnknown))
	check("any other STATUS_", "STATUS_CORRUPTION")
	for name := range doc {
		t.Errorf("%s is documented and not in the table", name)
	}
}

// I2: nothing repeats a write of class once that may have been done, and without RepeatUnknown no write at all.
func TestNoRowRepeatsWhatMayHaveBeenDone(t *testing.T) {
	codes := []Code{Code(wire.ErrUnknown), "STATUS_IO_ERROR"}
	for code := range rules {
		codes = append(codes, code)
	}
	for _, code := range codes {
		for _, c := range []class{idempotent, once} {
			v := decide(code, c, 1, c == once)
			if v.unknown && v.again {
				t.Errorf("I2: %s, class %d: repeated although it may have been done", code, c)
			}
		}
		if decide(code, read, 1, false).unknown {
			t.Errorf("%s: a read of unknown outcome", code)
		}
	}
}

func TestPauseGrowsAndIsBounded(t *testing.T) {
	for n := 1; n < 100; n++ {
		for range 20 {
			d := pause(n)
			low, high := firstPause/2<<min(n-1, 20), firstPause<<min(n-1, 20)
			if d > maxPause || d > high || d < min(low, maxPause/2) {
				t.Fatalf("pause(%d) = %v", n, d)
			}
		}
	}
}

// Who waits for an election looks at least every electionPause for some seconds, and then no more often than anybody else.
func TestPauseForLeader(t *testing.T) {
	var least time.Duration
	for n := 1; n < 100; n++ {
		d := pauseForLeader(n)
		if n <= electionPauses && d > electionPause || n > electionPauses && d < maxPause/2 {
			t.Fatalf("pauseForLeader(%d) = %v", n, d)
		}
		if n <= electionPauses {
			least += min(firstPause<<min(n-1, 10), electionPause) / 2
		}
	}
	if least < 1500*time.Millisecond {
		t.Errorf("the short pauses may be over after %v", least)
	}
}

func TestStatusCodes(t *testing.T) {
	if statusCode(wire.StatusOK) != "" || statusCode(wire.StatusTryAgain) != codeTryAgain || statusCode(99) != "STATUS_UNKNOWN" || statusCode(-1) != "STATUS_UNKNOWN" {
		t.Error("status codes")
	}
}

func TestAttemptsGetMoreTimeEachAndTheLastOneTheRest(t *testing.T) {
	c := &Client{opts: Options{AttemptTimeout: time.Second, RepeatUnknown: true}.withDefaults()}
	length := func(left time.Duration, q *request) time.Duration {
		now := time.Now()
		return c.attemptEnd(now, now.Add(left), q).Sub(now)
	}
	for _, x := range []struct {
		class   class
		attempt int
		left    time.Duration
		want    time.Duration
	}{
		{read, 1, 10 * time.Second, time.Second},
		{read, 2, 9 * time.Second, 2 * time.Second},
		{read, 3, 7 * time.Second, 7 * time.Second},
		{idempotent, 1, time.Second, time.Second},
		{once, 1, 10 * time.Second, 10 * time.Second},
	} {
		if got := length(x.left, &request{class: x.class, attempt: x.attempt}); got != x.want {
			t.Errorf("class %d, attempt %d with %v left: %v, want %v", x.class, x.attempt, x.left, got, x.want)
		}
	}
}

func TestRepeatsUnansweredIsTheTable(t *testing.T) {
	for _, c := range []class{read, idempotent, once} {
		for _, repeatUnknown := range []bool{false, true} {
			if repeatsUnanswered(c, repeatUnknown) != decide(CodeNoAnswer, c, 1, repeatUnknown).again {
				t.Errorf("class %d, repeat unknown %v", c, repeatUnknown)
			}
		}
	}
}
