package links

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// PerWrite bounds the links that one write changes, other than by applying them.
const PerWrite = 100

// Write stages rows in one atomic write of the control plane. Env shows a row only once it is durable.
type Write interface {
	PutTable(*metaapi.Table)
	// HasTable reports whether a table's row is staged.
	HasTable(id int32) bool
	PutLink(*Link)
	// DeleteLink and DeletePair call then once the deletion is durable. DeleteLink accepts nil.
	DeleteLink(name string, then func())
	PutPair(*pairing.State)
	DeletePair(then func())
	PutRemote(*admin.Remote)
	DeleteRemote(name string)
	// PutRecords stages new values of Env.LastGeneration and Env.RemovedLinks.
	PutRecords(lastGeneration uint32, removed []admin.RemovedLink)
	// Event adds an entry to the event log.
	Event(kind, subject, action string, tables []string, format string, args ...any)
	// Empty reports whether nothing is staged, and Discard makes it so.
	Empty() bool
	Discard()
	// Catalog returns the catalog as it will be after the write.
	Catalog() Catalog
	// PairCluster returns the commands with which a step of the pair changes this cluster. by names the pair in
	// the event log. checkSchedule decides whether a schedule may be stored.
	PairCluster(by string, checkSchedule func(*job.Schedule) error) pairing.Cluster
}

// Tx changes links, feeds and the pair in one Write.
type Tx struct {
	*Leader
	// PairRequest is what the command asks of the pair, besides the rows that it stages.
	PairRequest PairRequest

	write          Write
	now            time.Time
	log            *slog.Logger
	pairStaged     bool   // the write already has the pair's row, or deletes it
	lastGeneration uint32 // the highest that an edit has staged; several commands may share the write
}

// Begin returns the Tx of a write.
func (l *Leader) Begin(write Write, now time.Time, log *slog.Logger) *Tx {
	return &Tx{Leader: l, write: write, now: now, log: log}
}

// discard forgets everything that the write has staged.
func (tx *Tx) discard() {
	tx.write.Discard()
	tx.pairStaged, tx.lastGeneration = false, 0
}

// NextGeneration returns the stream generation or sync number that follows last. The result is at least the
// unix time, because a rebuilt control plane does not know the numbers of removed links.
func NextGeneration(last uint32, now time.Time) uint32 {
	return max(last+1, uint32(max(0, now.Unix())))
}

// A Caller queues a command on behalf of a client, whom the event log names. The channel gets the command's
// error once its rows are durable, or else the error of the write.
type Caller func(run func(*Tx) error) <-chan error

// Refusal is an error with a code of the client protocol. Any other error of a command means wire.ErrInvalidState,
// or wire.ErrInvalidParameters if it wraps linkrole.ErrInvalid.
type Refusal struct {
	Code wire.ErrorCode
	Text string
}

func (r *Refusal) Error() string { return r.Text }

func refuse(code wire.ErrorCode, format string, args ...any) error {
	return &Refusal{code, fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) error {
	return refuse(wire.ErrInvalidParameters, format, args...)
}

func notFound(format string, args ...any) error {
	return refuse(wire.ErrObjectNotFound, format, args...)
}

// timedOut is the error of a caller that stops waiting for a command, which may still run.
func timedOut(ctx context.Context) error {
	return refuse(wire.ErrTimeout, "timed out, check the state before you retry: %v", ctx.Err())
}
