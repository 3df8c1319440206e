package mirror

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// Kind is that of the job, and Running its state once both folders have proved usable.
const (
	Kind    = "mirror"
	Running = "mirroring"
)

// The pause between two looks at the origin.
const (
	DefaultEvery       = 5 * time.Second
	minEvery, maxEvery = 100 * time.Millisecond, time.Hour
)

// Spec says which folder is mirrored, and where to.
type Spec struct {
	From string `json:"from"`
	To   string `json:"to"`
	// KeepLast and KeepSeconds are those of create.Spec, for each schedule's backups in the mirror.
	KeepLast    int              `json:"keep_last,omitempty"`
	KeepSeconds int64            `json:"keep_seconds,omitempty"`
	Lock        store.LockPeriod `json:"lock_seconds,omitempty"`
	// BytesPerSecond limits the copying of backups and bulk loads; 0 = by the node's own setting.
	BytesPerSecond int64 `json:"bytes_per_second,omitempty"`
	EveryMS        int64 `json:"every_ms,omitempty"` // 0 = DefaultEvery
	// Folder is the identity that the mirror must have, "" = it may be any or a new one.
	Folder string `json:"folder,omitempty"`
}

// Every returns the pause between two looks at the origin.
func (s *Spec) Every() time.Duration {
	if s.EveryMS == 0 {
		return DefaultEvery
	}
	return time.Duration(s.EveryMS) * time.Millisecond
}

// Same reports whether two URLs name one folder, as far as their spelling shows.
func Same(a, b string) bool { return retention.SameFolder(a, b) }

func inside(url, outer string) bool { return strings.HasPrefix(url, strings.TrimRight(outer, "/")+"/") }

// Check says what is wrong with the spec.
func (s *Spec) Check() error {
	switch {
	case s.From == "" || s.To == "":
		return errors.New(`a mirror needs "from" and "to"`)
	case Same(s.From, s.To):
		return fmt.Errorf("%s cannot be its own mirror: choose another folder", blob.WithoutPassword(s.To))
	case inside(s.From, s.To) || inside(s.To, s.From):
		return errors.New("a mirror and its origin cannot be inside one another: choose a folder elsewhere")
	case s.KeepLast < 0 || s.KeepSeconds < 0 || s.BytesPerSecond < 0:
		return errors.New("the retention and the rate of a mirror cannot be negative")
	case s.EveryMS != 0 && (s.EveryMS < minEvery.Milliseconds() || s.EveryMS > maxEvery.Milliseconds()):
		return fmt.Errorf("a mirror looks at its origin every %v to %v, not every %d ms", minEvery, maxEvery, s.EveryMS)
	}
	return s.Lock.Check(s.To)
}

// CheckWriter keeps the mirror's retention away from backups that are not its own. other is from Worker.Writer.
func (s *Spec) CheckWriter(other string) error {
	if other != "" {
		return fmt.Errorf("%s is written by %s, and a mirror needs a folder of its own: check the order of FROM and TO", s.To, other)
	}
	return nil
}

// CheckDistinct compares the identities of the two folders, "" for one that is unknown.
func (s *Spec) CheckDistinct(from, to string) error {
	if to != "" && to == from {
		return fmt.Errorf("%s is the origin under another name, or a copy of its files: choose an empty folder", s.To)
	}
	return nil
}

// SpecOf decodes the spec of a job, if it is a mirror.
func SpecOf(kind string, raw json.RawMessage) (spec Spec, is bool) {
	is = kind == Kind && json.Unmarshal(raw, &spec) == nil
	return spec, is
}

// saved is what the job remembers.
type saved struct {
	Folder string `json:"folder"` // the mirror's identity
	Away   string `json:"away,omitempty"`
	retention.Outcome
}

// RetentionFailure returns why a job's last attempt to apply its retention has failed, or "".
func RetentionFailure(j *admin.Job) string {
	var s saved
	_ = json.Unmarshal(j.Data, &s) // a job that has not begun has no data
	return s.Failure
}

// Away returns why a job could not open its folders when it started, or "".
func Away(j *admin.Job) string {
	var s saved
	_ = json.Unmarshal(j.Data, &s) // a job that has not begun has no data
	return cmp.Or(s.Away, errcode.OlderMirrorAway(j.Why))
}

// FolderOf returns the mirror's identity in the data of its job, "" before it was opened.
func FolderOf(data json.RawMessage) string {
	var s saved
	_ = json.Unmarshal(data, &s) // there is none at first
	return s.Folder
}
