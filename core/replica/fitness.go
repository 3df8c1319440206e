package replica

import (
	"cmp"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport"
)

// impairment ranks how unfit a node is to lead. Nodes exchange these numbers.
type impairment uint64

const (
	unimpaired impairment = iota
	suspect               // a disk was slow within slowHold, no directory takes replicas, or the certificate has a fault
	noRoom                // a disk is full
	slowData              // a disk of replicas is slow or hangs
	slowLog               // that of the raft log is, which also delays the node's votes
)

const (
	// slowHold keeps leaderships from returning to a disk that is slow at intervals.
	slowHold = 30 * time.Second
	// An impaired node notifies its peers every reviewEvery. A node without a notice for noticeLife
	// counts as unimpaired, so a healthy cluster sends none.
	reviewEvery = 500 * time.Millisecond
	noticeLife  = 4 // reviews
)

// fitness holds the impairments of a node and its peers. Nothing in it waits for a disk.
type fitness struct {
	own   atomic.Uint64 // an impairment; only Host.Tick writes it
	ticks int           // since the last review; belongs to Host.Tick
	disks impairment    // own, without the certificate; belongs to Host.Tick

	mu        sync.Mutex // guards what follows; no other lock is taken under it
	slow      impairment // slowData or slowLog, while a disk is slow
	slowDir   string
	slowUntil int64 // monotonic ns: the end of slowHold
	reviews   int64
	notices   map[keys.NodeID]notice

	certificateFault string
	rejected         bool // new connections fail because of it
}

type notice struct {
	impairment impairment
	review     int64 // the last one before it came
}

func (f *fitness) self() impairment { return impairment(f.own.Load()) }

func (f *fitness) of(node keys.NodeID) impairment {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.notices[node].impairment
}

// SetSlowDir names a directory whose disk is slow or hangs now, or with "" says that none is.
// holdsLog says that the raft log is on it. The node hands over its leaderships (replica.P10).
func (h *Host) SetSlowDir(dir string, holdsLog bool) {
	f, now := &h.fitness, h.opts.Mono()
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case dir != "" && holdsLog:
		f.slow, f.slowDir = slowLog, dir
	case dir != "":
		f.slow, f.slowDir = slowData, dir
	case f.slow != unimpaired:
		f.slow, f.slowUntil = unimpaired, now+int64(slowHold)
	}
}

// SlowDir returns the directory whose disk is slow, or was within the last 30 seconds; else "".
func (h *Host) SlowDir() string {
	dir, _ := h.fitness.slowness(h.opts.Mono())
	return dir
}

// SetCertificateFault says why the node's certificate is about to be rejected, or with "" that it is
// sound. Other nodes then avoid this one as a leader. Once it is rejected, the node also hands over its
// leaderships (replica.P10).
func (h *Host) SetCertificateFault(why string, rejected bool) {
	f := &h.fitness
	f.mu.Lock()
	defer f.mu.Unlock()
	f.certificateFault, f.rejected = why, rejected
}

// CertificateFault returns the arguments of the last SetCertificateFault.
func (h *Host) CertificateFault() (why string, rejected bool) {
	f := &h.fitness
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.certificateFault, f.rejected
}

// Impaired reports whether another node has lately said that it should not lead.
func (h *Host) Impaired(node keys.NodeID) bool { return h.fitness.of(node) != unimpaired }

func (f *fitness) slowness(now int64) (dir string, _ impairment) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.slow == unimpaired && now >= f.slowUntil {
		return "", unimpaired
	}
	return f.slowDir, cmp.Or(f.slow, suspect)
}

func (h *Host) diskImpairment() impairment {
	_, slow := h.fitness.slowness(h.opts.Mono())
	switch {
	case h.diskFull.Load():
		return max(slow, noRoom)
	case !h.HasPlace():
		return max(slow, suspect)
	}
	return slow
}

// tickFitness runs a review when one is due. It counts ticks, so a pause of the process expires nothing.
func (h *Host) tickFitness(out *outbox) {
	f, own := &h.fitness, h.diskImpairment()
	f.disks = own
	if why, _ := h.CertificateFault(); why != "" {
		own = max(own, suspect)
	}
	changed := impairment(f.own.Swap(uint64(own))) != own
	f.ticks++
	if !changed && time.Duration(f.ticks)*h.opts.TickInterval < reviewEvery {
		return
	}
	f.ticks = 0
	review, expired := f.nextReview()
	if changed {
		h.changed()
	}
	if expired {
		h.Each((*Group).rouse) // Status.Lagging changes
	}
	if own == unimpaired && !changed {
		return
	}
	told := map[keys.NodeID]bool{0: true, h.opts.Node: true}
	for _, g := range h.all() {
		for _, m := range g.review(review) {
			if !told[m.Node] {
				told[m.Node] = true
				out.add(m.Node, own.envelope())
			}
		}
	}
}

// nextReview returns the number of a new review, and whether a notice has expired.
func (f *fitness) nextReview() (review int64, expired bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reviews++
	before := len(f.notices)
	maps.DeleteFunc(f.notices, func(_ keys.NodeID, n notice) bool { return f.reviews-n.review > noticeLife })
	return f.reviews, len(f.notices) < before
}

// noticesGroup is a group that no node has, so an older release ignores its messages. A notice is a
// raft heartbeat for it, with the sender's impairment as the commit index.
var noticesGroup = keys.PartitionID{Table: -1, Index: 1}

func (i impairment) envelope() transport.Envelope {
	m := message(raftpb.MsgHeartbeat, 0, 0, 0)
	*m.Commit = uint64(i)
	return transport.Envelope{Group: noticesGroup, Msg: m}
}

func (h *Host) receiveNotice(from keys.NodeID, m *raftpb.Message) {
	f, told := &h.fitness, min(impairment(m.GetCommit()), slowLog)
	f.mu.Lock()
	before := f.notices[from].impairment
	f.notices[from] = notice{told, f.reviews}
	f.mu.Unlock()
	if told != before {
		h.Each((*Group).rouse) // Status.Lagging changes
	}
}
