package protection

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
)

const (
	forever = time.Duration(math.MaxInt64)
	// sampleEvery is how soon a rule is found that spares the root.
	sampleEvery = 5 * time.Minute
	// sampleAmong is one page of a listing.
	sampleAmong = 1000
)

// expiry is a lifecycle rule that deletes one kind of a folder's files.
type expiry struct {
	s3.Expiry
	what string
	// sharedSince is when the oldest of them was stored, if new backups reuse them.
	sharedSince time.Time
}

// breaks returns from when on the rule can break a backup that is made now.
func (e expiry) breaks(now time.Time) time.Time {
	if !e.sharedSince.IsZero() {
		now = e.sharedSince
	}
	return now.Add(e.At.Sub(e.Stored))
}

// expiries are the rules that were last found in a folder.
type expiries struct {
	rules   []expiry
	unknown error
	at      time.Time
	backups int
}

// refreshed asks about the root each time. A rule may be limited to a prefix or to large files, so it
// also samples each kind of file: rarely, unless the backups have changed or there is a rule.
func (last expiries) refreshed(ctx context.Context, folder blob.Store, backups int) expiries {
	files, ok := blob.LockerOf(folder).(*s3.Store)
	if !ok {
		return expiries{}
	}
	root, err := files.ExpiryOf(ctx, store.RootFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return expiries{unknown: err}
	}
	found := expiries{at: time.Now(), backups: backups}
	if !root.At.IsZero() {
		found.rules = []expiry{{root, store.RootFile, root.Stored}}
	} else if len(last.rules) == 0 && last.backups == backups && time.Since(last.at) < sampleEvery {
		return last
	}
	for _, e := range []expiry{
		{what: store.ObjectFile(""), sharedSince: found.at}, {what: "backups"}, {what: archive.Folder},
		{what: store.KeptFolder}, {what: "table-lists"},
	} {
		if err := e.sample(ctx, files); errors.Is(err, fs.ErrNotExist) { // it was just retired
			found.at = time.Time{}
		} else if err != nil && !errors.Is(err, s3.ErrArchived) { // the plan says whether that matters
			return expiries{unknown: err}
		} else if !e.At.IsZero() {
			found.rules = append(found.rules, e)
		}
	}
	return found
}

// sample asks about the largest of the first files. Objects are named by hashes, so those are a random few.
func (e *expiry) sample(ctx context.Context, files *s3.Store) (err error) {
	largest, seen := blob.Info{}, 0
	for info, err := range files.List(ctx, e.what) {
		if err != nil {
			return err
		} else if info.Bytes >= largest.Bytes {
			largest = info
		}
		if info.Modified.Before(e.sharedSince) {
			e.sharedSince = info.Modified
		}
		seen++
		if seen == sampleAmong {
			break
		}
	}
	if seen > 0 {
		e.Expiry, err = files.ExpiryOf(ctx, largest.Name)
	}
	return err
}

// judgeExpiry compares a folder's lifecycle rules with its retention.
func (f *facts) judgeExpiry(r *admin.Recoverable, d *folder) {
	if err := d.expiries.unknown; err != nil && r.State == admin.RecoverableOK {
		r.State, r.Why = admin.RecoverableUnknown, "cannot check for lifecycle rules: "+err.Error()
	} else if len(d.expiries.rules) > 0 {
		judgeRules(r, d.expiries.rules, f.retentionIn(d), f.now)
	}
}

// judgeRules fails a folder in which a backup that is made now would not last for its retention. A
// longer rule is a warning: the files that backups share get there in the end.
func judgeRules(r *admin.Recoverable, rules []expiry, kept time.Duration, now time.Time) {
	first := rules[0]
	for _, e := range rules {
		if e.breaks(now).Before(first.breaks(now)) {
			first = e
		}
	}
	const remedy = "; exclude the folder from that rule, or let it expire only noncurrent versions"
	said := fmt.Sprintf("the bucket's lifecycle rule %q deletes %s/%s, and can break even a new backup from %s on",
		first.Rule, r.Folder, first.what, stamp(first.breaks(now)))
	if r.State != admin.RecoverableOK || first.breaks(now).Sub(now) >= kept {
		r.Warnings = append(r.Warnings, said+remedy)
		return
	}
	r.State, r.Why = admin.RecoverableExpiring, said+", before its retention ends"+remedy
	r.Fix = "aws s3api get-bucket-lifecycle-configuration --bucket " + first.Bucket
}

// retentionIn returns the longest time for which a folder is to keep a new backup.
func (f *facts) retentionIn(d *folder) (longest time.Duration) {
	for _, p := range f.backupPlans() {
		if p.spec.To == d.URL {
			longest = max(longest, keptFor(p.Cron, p.spec.KeepLast, p.spec.KeepSeconds, f.now), p.spec.Lock.Duration())
		} else if m := d.mirror; m != nil && p.spec.To == f.originOf(d.URL) {
			longest = max(longest, keptFor(p.Cron, m.spec.KeepLast, m.spec.KeepSeconds, f.now), m.spec.Lock.Duration())
		}
	}
	if longest == 0 { // nothing removes backups without a schedule
		return forever
	}
	return longest
}

// keptFor estimates how long a schedule keeps a backup. It starts a window until the next one does.
func keptFor(cron string, count int, seconds int64, now time.Time) time.Duration {
	every, _ := retention.Pauses(cron, now)
	reach := (&create.Spec{KeepLast: count, KeepSeconds: seconds}).Promise().Reach(every)
	if every == 0 || reach > forever-every {
		return forever
	}
	return reach + every
}
