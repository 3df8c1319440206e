// Package errcode gives errors a code, which travels beside their text in link reports, jobs and API
// responses. Programs branch on the code, so the text can be reworded. Codes are never renamed.
package errcode

import (
	"errors"
	"fmt"
	"io/fs"
)

// Code names a cause. "" means that there is no error, or that an older release has sent it.
type Code string

// Other is the code of an error that no caller tells apart.
const Other Code = "other"

// Why a sync or a stream fails.
const (
	TokenRefused   Code = "token-refused"   // the link's token is unreadable, missing or wrong
	TokenPlaintext Code = "token-plaintext" // the link has a token and no TLS
	PeerForbids    Code = "peer-forbids"    // the source lacks the link, or the grant of link-peer
	ClockAhead     Code = "clock-ahead"
	NoRoomToSave   Code = "no-room-to-save" // for the rows that a resync removes
	ExistingRows   Code = "existing-rows"   // on_existing does not fit the tables
	LinkOutdated   Code = "link-outdated"   // the links file must be applied again
	Splitting      Code = "splitting"
	TopicReplaced  Code = "topic-replaced"
	TopicDiverged  Code = "topic-diverged"
)

// NoLink is the code of a link peer's request for a link that the cluster does not have.
const NoLink Code = "no-link"

// Why a backup folder cannot be used.
const (
	PermissionDenied Code = "permission-denied"
	Unsupported      Code = "unsupported"
	StorageFull      Code = "storage-full"
	NoBucket         Code = "no-bucket"
	ForeignFolder    Code = "foreign-folder"
	NotMounted       Code = "not-mounted"
	BaseDamaged      Code = "base-damaged"
	UnusableFolder   Code = "unusable-folder"   // a setting that needs it was refused
	RestoredSchedule Code = "restored-schedule" // it is another cluster's, whose backups have the schedule
)

// What the plan of a links file warns of.
const (
	NotInFile  Code = "not-in-file"  // only the cluster has the link or feed
	NotJoined  Code = "not-joined"   // the cluster has yet to join its witness
	TopicInUse Code = "topic-in-use" // another cluster publishes to the link's topic
)

// Why a job is refused or has failed.
const (
	UnknownJobKind Code = "unknown-job-kind"
	JobRestarted   Code = "job-restarted"
	NoTable        Code = "no-table"
)

// Why a node is impaired, a replica does not count, or a feed's resync loses deletes.
const (
	DiskFull      Code = "disk-full"
	Certificate   Code = "certificate" // the node's own is rejected, or soon will be
	NotCreated    Code = "not-created"
	OldMembership Code = "old-membership"
	NotFollowing  Code = "not-following" // it runs, but has no leader or lags
	NotFinalized  Code = "not-finalized" // the cluster version is too low
)

// Why a replica has stopped.
const (
	Damaged    Code = "damaged"    // its files cannot be read or written
	Held       Code = "held"       // its disk may have forgotten votes and entries
	Superseded Code = "superseded" // its partition has all its writes
	Ahead      Code = "ahead"      // it has writes that its partition lacks
	Differs    Code = "differs"    // the majority has other rows at the same log index
	Salvaged   Code = "salvaged"   // its partition was rebuilt from it, without some key ranges
	Salvaging  Code = "salvaging"  // it is being built from the readable parts of others
)

// SetsAside reports whether a replica that has stopped with the code is deleted only by an operator.
func (c Code) SetsAside() bool { return c == Ahead || c == Differs || c == Salvaged }

// Coder is an error that has a code.
type Coder interface {
	error
	ErrorCode() Code
}

type coded struct {
	error
	code Code
}

func (e *coded) ErrorCode() Code { return e.code }
func (e *coded) Unwrap() error   { return e.error }

// With returns an error that reads like err, wraps it, and has a code.
func With(code Code, err error) error { return &coded{err, code} }

// New is errors.New with a code.
func New(code Code, text string) error { return With(code, errors.New(text)) }

// Errorf is fmt.Errorf with a code.
func Errorf(code Code, format string, args ...any) error {
	return With(code, fmt.Errorf(format, args...))
}

// Of returns the outermost code in err, Other if it has none, and "" for nil.
func Of(err error) Code {
	switch c, ok := errors.AsType[Coder](err); {
	case err == nil:
		return ""
	case ok && c.ErrorCode() != "":
		return c.ErrorCode()
	case errors.Is(err, fs.ErrPermission):
		return PermissionDenied
	case errors.Is(err, errors.ErrUnsupported):
		return Unsupported
	}
	return Other
}
