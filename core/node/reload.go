package node

import (
	"time"

	"golang.org/x/time/rate"
)

// SetExportRate changes ExportOptions.BytesPerSecond of a running node. The rate must be positive.
func (n *Node) SetExportRate(bytesPerSecond int) { n.exports.pace.SetLimit(rate.Limit(bytesPerSecond)) }

// SetSlowRequest changes HandlerOptions.SlowRequest of a running node.
func (n *Node) SetSlowRequest(threshold time.Duration) {
	n.handler.slow.threshold.Store(int64(threshold))
}

// SetCopyRate changes the rate at which files are copied from other members. It must be positive.
func (l *Loads) SetCopyRate(bytesPerSecond int) { l.limit.SetLimit(rate.Limit(bytesPerSecond)) }
