package compactjob

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestRefusal(t *testing.T) {
	ttl := map[string]string{"default_ttl": "60"}
	for _, c := range []struct {
		spec  admin.CompactSpec
		table Table
		want  string
	}{
		{admin.CompactSpec{}, Table{ReadOnly: "a link", Receives: true}, "<nil>"},
		{admin.CompactSpec{}, Table{Envs: map[string]string{"manual_compact.disabled": "true"}}, "is disabled"},
		{admin.CompactSpec{ApplyTTLSeconds: 60}, Table{Envs: ttl}, "<nil>"},
		{admin.CompactSpec{ApplyTTLSeconds: 600}, Table{Envs: ttl}, "not the 600 seconds"},
		{admin.CompactSpec{ApplyTTLSeconds: 60, AllowInbound: true}, Table{Envs: ttl, ReadOnly: "a link"}, "read-only"},
		{admin.CompactSpec{ApplyTTLSeconds: 60}, Table{Envs: ttl, Receives: true}, "--allow-inbound"},
		{admin.CompactSpec{ApplyTTLSeconds: 60, AllowInbound: true}, Table{Envs: ttl, Receives: true}, "<nil>"},
	} {
		if got := fmt.Sprint(Refusal(c.spec, c.table)); !strings.Contains(got, c.want) {
			t.Errorf("%+v on %+v: got %s, want %q", c.spec, c.table, got, c.want)
		}
	}
}

func TestATriggerStartsOneJob(t *testing.T) {
	now, envs := time.Unix(1772410200, 0), map[string]string{"manual_compact.once.trigger_time": "1772410140"}
	const id = "compact-7-20260302T000900"
	other := func(phase job.Phase, table int) *job.Job {
		return &job.Job{ID: "other", Kind: admin.CompactKind, Phase: phase, Data: json.RawMessage(fmt.Sprintf(`{"table_id":%d}`, table))}
	}
	for name, c := range map[string]struct {
		known *job.Job
		want  string
	}{
		"after an earlier job":   {other(job.Done, 7), id},
		"beside another table":   {other(job.Running, 8), id},
		"while one runs":         {other(job.Running, 7), ""},
		"after it was cancelled": {&job.Job{ID: id, Kind: admin.CompactKind, Phase: job.Cancelled}, ""},
	} {
		if got := Triggered(now, 7, "users", envs, []*job.Job{c.known}); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAStoppedJobSaysThatTTLsStay(t *testing.T) {
	j := &job.Job{Spec: json.RawMessage(`{"table":"t","apply_ttl_seconds":60}`)}
	if got := (Worker{}).Remains(j); got != "" {
		t.Errorf("before it began: %s", got)
	}
	j.Data = json.RawMessage(`{"table_id":1,"stage":"ttl"}`)
	if got := (Worker{}).Remains(j); !strings.Contains(got, "keep their TTL of 60 s") {
		t.Errorf("afterwards: %q", got)
	}
}
