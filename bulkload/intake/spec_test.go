package intake

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/load"
)

// followed is a load of cluster 2, whose dataset has the id "l".
var followed = &Followed{Link: "users-link", Load: "l", Timetag: hlc.NewTimetag(1000, 2, false)}

func TestSpecIsValidated(t *testing.T) {
	for name, c := range map[string]struct {
		spec  any
		valid bool
	}{
		"minimal":            {Spec{From: "f", Table: "t"}, true},
		"followed":           {Spec{From: "f", Table: "t", Follow: followed}, true},
		"not an object":      {"text", false},
		"no dataset":         {Spec{Table: "t"}, false},
		"no table":           {Spec{From: "f"}, false},
		"negative limit":     {Spec{From: "f", Table: "t", MaxTouchedBytes: -1}, false},
		"followed, bad id":   {Spec{From: "f", Table: "t", Follow: &Followed{Load: "../l", Timetag: followed.Timetag}}, false},
		"followed, no clock": {Spec{From: "f", Table: "t", Follow: &Followed{Load: "l"}}, false},
	} {
		if err := new(Worker).Check(encode(t, c.spec)); (err == nil) != c.valid {
			t.Errorf("%s: %v", name, err)
		}
	}
	for limit, want := range map[int64]int64{0: DefaultTouchedBytes, 5: 5} {
		s, err := parseSpec(encode(t, Spec{From: "f", Table: "t", MaxTouchedBytes: limit}))
		if err != nil || s.MaxTouchedBytes != want {
			t.Errorf("limit %d becomes %d (%v), want %d", limit, s.MaxTouchedBytes, err, want)
		}
	}
}

// Ids are stored, so a release that changed them would ingest a load twice.
func TestIDs(t *testing.T) {
	for id, want := range map[string]string{"load-1": "load-1", "": "x-e3b0c44298fc1c149afbf4c8996fb924"} {
		if got := partitionLoad(id); got != want {
			t.Errorf("%q becomes %q, want %q", id, got, want)
		}
	}
	long := strings.Repeat("a/", 100)
	if a, b := partitionLoad(long+"1"), partitionLoad(long+"2"); a == b || load.CheckID(a) != nil {
		t.Errorf("long ids become %q and %q", a, b)
	}
	if got, want := followed.JobID(9), "follow-000000000003e804-9"; got != want {
		t.Errorf("job id %q, want %q", got, want)
	}
}

func TestJobOfAFollowedLoadNamesItsTable(t *testing.T) {
	f := &Followed{Timetag: 1}
	if f.isForAnother(f.JobID(4), 4) || !f.isForAnother(f.JobID(44), 4) || f.isForAnother("by-hand", 4) {
		t.Error("only the JobID of another table may be refused")
	}
}

func TestFollowedLink(t *testing.T) {
	for _, c := range []struct {
		kind string
		spec any
		want string
	}{
		{FollowKind, Spec{Follow: followed}, followed.Link},
		{Kind, Spec{Follow: followed}, ""},
		{FollowKind, Spec{}, ""},
		{FollowKind, "text", ""},
	} {
		if got := FollowedLink(c.kind, encode(t, c.spec)); got != c.want {
			t.Errorf("%s %+v: got %q, want %q", c.kind, c.spec, got, c.want)
		}
	}
}
