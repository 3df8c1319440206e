package compactjob

import (
	"context"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/core/pace"
)

// Path is the job's call to a node, on the peer listener.
const Path = "/internal/v1/compact"

// Stage is a state of the job.
type Stage string

// The stages, in order.
const (
	StageTTL     Stage = "ttl"
	StageSweep   Stage = "sweep"
	StageCompact Stage = "compact"
	stageDone    Stage = "done"
)

func (s Stage) next() Stage {
	switch s {
	case StageTTL:
		return StageSweep
	case StageSweep:
		return StageCompact
	}
	return stageDone
}

func (s Stage) doing() string {
	switch s {
	case StageTTL:
		return "applying default_ttl to existing rows"
	case StageSweep:
		return "removing expired rows"
	}
	return "compacting replicas"
}

// Request asks a node for about a second of work on a partition.
type Request struct {
	Job        string           `json:"job"`
	Stage      Stage            `json:"stage"`
	Partition  keys.PartitionID `json:"partition"`
	From       []byte           `json:"from,omitempty"`
	TTLSeconds uint32           `json:"ttl_seconds,omitempty"`
}

// Response is the result of a Request. Unless it is Done, the next one starts at Next.
type Response struct {
	node.Compacted
	node.Chunk
}

const workPerCall = time.Second

// Serve does a node's part, within a share of its processors.
func Serve(ctx context.Context, n *node.Node, share *pace.Share, q *Request) (*Response, error) {
	if q.Stage == StageCompact {
		c, err := n.Compact(ctx, q.Job, q.Partition)
		return &Response{Compacted: c}, err
	}
	resp := &Response{Chunk: node.Chunk{Next: q.From}}
	for start := time.Now(); !resp.Done && time.Since(start) < workPerCall; {
		began := time.Now()
		chunk, err := nextChunk(ctx, n, q, resp.Next)
		if err != nil {
			return nil, err
		}
		resp.Rows += chunk.Rows
		resp.Next = chunk.Next
		resp.Done = chunk.Next == nil
		if err := share.Rest(ctx, time.Since(began)); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

func nextChunk(ctx context.Context, n *node.Node, q *Request, from []byte) (node.Chunk, error) {
	switch q.Stage {
	case StageTTL:
		return n.ApplyTTLFrom(ctx, q.Partition, from, q.TTLSeconds)
	case StageSweep:
		return n.SweepFrom(ctx, q.Partition, from)
	}
	return node.Chunk{}, fmt.Errorf("unknown stage %q of a compaction: upgrade this node", q.Stage)
}
