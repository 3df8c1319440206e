package protection

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
)

func TestAnExpiryRuleAgainstTheRetention(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		sharedSince time.Time
		count       int
		days        int64
		fails       bool
	}{
		"a shorter count":        {sharedSince: now, count: 14},
		"a longer count":         {count: 31, fails: true},
		"a huge count":           {count: 1 << 30, fails: true},
		"a shorter window":       {days: 28},
		"the base of a window":   {days: 30, fails: true},
		"no limit":               {fails: true},
		"reused files have aged": {sharedSince: now.Add(-20 * day), count: 14, fails: true},
	} {
		r := admin.Recoverable{State: admin.RecoverableOK}
		rules := []expiry{
			{Expiry: s3.Expiry{Stored: now, At: now.Add(999 * day)}},
			{Expiry: s3.Expiry{Stored: now.Add(-10 * day), At: now.Add(20 * day)}, sharedSince: c.sharedSince},
		}
		judgeRules(&r, rules, keptFor("0 2 * * *", c.count, c.days*86400, now), now)
		if (r.State == admin.RecoverableExpiring) != c.fails || (len(r.Warnings) == 0) != c.fails {
			t.Errorf("%s: %+v", name, r)
		}
	}
}
