package node

import (
	"strconv"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// era is the node's view of metaapi.HeartbeatReply.Era, which names the shares of counters. A share
// that was rolled back must not be incremented again: the lower sum would overwrite the higher one
// at other sites. Only the goroutine that sends heartbeats changes it.
type era struct{ now atomic.Pointer[eraOf] }

type eraOf struct {
	cluster uint8
	number  uint64
}

func (e *era) number() uint64 {
	if now := e.now.Load(); now != nil {
		return now.number
	}
	return 0
}

// hear adopts the cluster's era. It begins a new one before a forced recovery, and if the control
// plane's release has none. The clock only makes that unique.
func (e *era) hear(reply *metaapi.HeartbeatReply, now time.Time) {
	number := max(e.number(), reply.Era)
	if number == 0 || len(reply.Recover) > 0 {
		number = max(number+1, uint64(now.UnixMicro()))
	}
	if number != e.number() && reply.Refused == "" {
		e.now.Store(&eraOf{reply.ClusterID, number})
	}
}

// renew begins a new era, before a salvage.
func (e *era) renew(now time.Time) {
	if old := e.now.Load(); old != nil {
		e.now.Store(&eraOf{old.cluster, max(old.number+1, uint64(now.UnixMicro()))})
	}
}

// share names the rows that only this cluster writes in this era and table, "" before the first
// heartbeat.
func (e *era) share(table int32) string {
	now := e.now.Load()
	if now == nil {
		return ""
	}
	return strconv.Itoa(int(now.cluster)) + "." + strconv.Itoa(int(table)) + "." + strconv.FormatUint(now.number, 36)
}
