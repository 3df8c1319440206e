package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/create"
)

func TestEveryWayOfProtectingLessIsNamed(t *testing.T) {
	old := settings{
		Spec:    create.Spec{Tables: []string{"a", "b"}, KeepLast: 14, KeepSeconds: 86400, Lock: 7200, Archive: true},
		folders: []string{"s3://near", "s3://far"}, cron: "0 2 * * *",
	}
	for i, c := range []struct {
		want   string
		change func(*settings)
	}{
		{"", func(s *settings) { s.cron, s.folders = "30 3 * * *", []string{"s3://far/", "s3://near"} }},
		{"", func(s *settings) { s.KeepLast, s.KeepSeconds, s.All, s.Tables = 0, 0, true, nil }},
		{"DELETED", func(s *settings) { s.KeepLast = 13 }},
		{"DELETED", func(s *settings) { s.KeepLast = 0 }},
		{"DELETED", func(s *settings) { s.KeepSeconds = 0 }},
		{"DELETED", func(s *settings) { s.cron = "* * * * *" }},
		{"", func(s *settings) { s.KeepLast, s.KeepSeconds = 0, 30*86400 }},
		{"72h", func(s *settings) { s.cron = "0 2 * * 1-5" }},
		{"table b", func(s *settings) { s.Tables = s.Tables[:1] }},
		{"s3://far", func(s *settings) { s.folders = s.folders[:1] }},
		{"lock", func(s *settings) { s.Lock = 0 }},
		{"log archive", func(s *settings) { s.Archive = false }},
		{"END", func(s *settings) { s.rehearse = true }},
	} {
		next := old
		c.change(&next)
		if got := old.shrinks(&next, time.Unix(18e8, 0)); len(got) != min(len(c.want), 1) || !strings.Contains(strings.Join(got, ""), c.want) {
			t.Errorf("case %d: %q, want %q", i, got, c.want)
		}
	}
}
