package linkrole

import (
	"errors"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// The target of a link in consistent mode advances in steps, from one consistent cut of its source to the next:
//
//	event                                   from            to
//	the control plane chooses a cut         any             a step from ReachedPointMicros to Point
//	Fence                                   a Point         InLastStep: the step continues, and no other begins
//	EndLastStep                             InLastStep      LastStepEnded: the table may open for writes
//	the fence is lifted                     LastStepEnded   steps continue, after a resync
//	the file changes the link's source      any             no Point

// ConsistentPoint is the progress of a target in consistent mode. A step is the table's advance from one cut to the next.
type ConsistentPoint struct {
	// Point is the cut that the table is advancing to, or has last reached; nil before the first.
	Point *metaapi.LinkPoint `json:"point,omitempty"`
	// ReachedPointMicros is the time of the cut that the table was at when the latest step began, or when EndLastStep
	// ended it; 0 if the table was not consistent then. It is the recovery point while no report shows a later one.
	ReachedPointMicros uint64 `json:"point_before,omitempty"`
	// LastStepEnded says that the source is fenced off, and that the table applies nothing more.
	LastStepEnded bool `json:"finished,omitempty"`
}

// ErrFinishing is wrapped if a failover must wait for the last step of a consistent link.
var ErrFinishing = errors.New("the table has not reached its consistent point")

// Consistent reports whether this end is a target in consistent mode.
func (k *Link) Consistent() bool { return k.receives() && k.Inbound.Points }

// PublishesCuts reports whether this end is a source that publishes consistent cuts now.
func (k *Link) PublishesCuts() bool {
	return k.publishes() && k.Stream.CutEveryMS > 0 && k.Paused == ""
}

// CutGroup returns the name of the group whose tables this source cuts together with the link's
// table. It is "" if the table is cut by itself, or not at all. version4 says that the cluster has
// version 4, below which it cuts every table by itself.
func (k *Link) CutGroup(version4 bool) string {
	if !version4 || !k.PublishesCuts() {
		return ""
	}
	return k.Group
}

// InLastStep reports whether the source is fenced off, and the table is still advancing to its last consistent point.
func (k *Link) InLastStep() bool {
	return k.Consistent() && k.Point != nil && k.HasFencedPeer() && !k.LastStepEnded
}

// EndLastStep stops a consistent link whose source is fenced off. exact says that the table is at the step's point.
func (t *Table) EndLastStep(name string, exact bool) {
	k := t.edit(name, "finish", "the last step")
	k.LastStepEnded = true
	k.ReachedPointMicros = 0
	if exact {
		k.ReachedPointMicros = k.Point.Micros
	}
}
