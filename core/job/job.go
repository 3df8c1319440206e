package job

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// Phase is where a job stands in its life, the same for all kinds.
type Phase string

// The phases. The last three are final.
const (
	Running    Phase = "running"
	Cancelling Phase = "cancelling"
	Done       Phase = "done"
	Failed     Phase = "failed"
	Cancelled  Phase = "cancelled"
)

// Job is one durable job. Runners change the copy that they are given, with the methods below.
type Job struct {
	ID    string `json:"id"`
	Kind  string `json:"kind"`
	Phase Phase  `json:"phase"`
	// State is the runner's own, one of its constants.
	State        string `json:"state"`
	StateUnix    int64  `json:"state_unix"`    // since when
	DeadlineUnix int64  `json:"deadline_unix"` // until when the state may last
	// Why is a sentence for people: what the job waits for or does now, or why it ended as it did.
	Why string `json:"why"`
	// Code is that of the error for which the job has failed, or is being undone.
	Code errcode.Code `json:"code,omitempty"`
	// Retry is the error that the job is retrying. Why ends with it.
	Retry string `json:"retry,omitempty"`
	// Spec is what was asked for and never changes; Data is what the runner remembers.
	Spec json.RawMessage `json:"spec,omitempty"`
	Data json.RawMessage `json:"data,omitempty"`
	// Completed of Total Units; Total 0 = not known yet.
	Completed  int64  `json:"completed"`
	Total      int64  `json:"total"`
	Unit       string `json:"unit,omitempty"`
	CreateUnix int64  `json:"create_unix"`
	EndUnix    int64  `json:"end_unix,omitempty"`
	// CancelReason is set once somebody asked for the job to be cancelled.
	CancelReason string `json:"cancel_reason,omitempty"`

	// What Background remembers: the number of the worker's last change, whether it can't be undone any more, why it is being undone, and when
	// progress was stored last.
	Seq          int64  `json:"seq,omitempty"`
	Decided      bool   `json:"decided,omitempty"`
	Failure      string `json:"failure,omitempty"`
	ProgressUnix int64  `json:"progress_unix,omitempty"`
	// Stoppable says that a decided job can still be cancelled: it then keeps what it has done.
	Stoppable bool `json:"stoppable,omitempty"`

	now time.Time
}

// Ended says whether the job is in a final phase.
func (j *Job) Ended() bool { return j.Phase == Done || j.Phase == Failed || j.Phase == Cancelled }

// Enter puts the job into a state that may last for so long. Entering the same state again starts its time anew.
func (j *Job) Enter(state string, within time.Duration, why string) {
	j.State, j.Why = state, why
	j.StateUnix, j.DeadlineUnix = j.now.Unix(), j.now.Add(within).Unix()
}

// Progress sets how much is done, and says what is being done.
func (j *Job) Progress(completed, total int64, unit, why string) {
	j.Completed = completed
	j.Total = total
	j.Unit = unit
	j.Why = why
}

// Finish ends the job well.
func (j *Job) Finish(why string) { j.end(Done, why) }

// Fail ends the job; the error is what people are told.
func (j *Job) Fail(err error) {
	j.Code = cmp.Or(j.Code, errcode.Of(err))
	j.end(Failed, err.Error())
}

// Cancelled ends a job that was asked to cancel and has cleaned up.
func (j *Job) Cancelled() { j.end(Cancelled, "cancelled: "+j.CancelReason) }

func (j *Job) end(phase Phase, why string) {
	j.Phase = phase
	j.Why = why
	j.Retry = ""
	j.EndUnix = j.now.Unix()
}

// overdue is why a job has to fail whose state has outlived its deadline (J2), nil while it has not.
func (j *Job) overdue() error {
	if j.now.Unix() <= j.DeadlineUnix {
		return nil
	}
	lasted := time.Duration(j.DeadlineUnix-j.StateUnix) * time.Second
	return fmt.Errorf("state %q took longer than %v; last status: %s", j.State, lasted, j.Why)
}

func (j *Job) copyAt(now time.Time) *Job {
	c := *j
	c.now = now
	return &c
}

// equal runs for each job at each step of the control plane, and a job's data may be large.
func (j *Job) equal(o *Job) bool {
	return reflect.DeepEqual(j.copyAt(time.Time{}), o.copyAt(time.Time{}))
}
