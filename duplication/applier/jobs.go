package applier

import (
	"encoding/json"
	"fmt"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/position"
)

// Job is one applier that belongs on this node.
type Job struct {
	Link       string
	Table      int32 // that receives
	TableName  string
	Source     stream.PartitionOf
	Shape      position.Shape
	Paused     string              // by whom and why, "" = it is not
	Config     links.InboundConfig // of the link
	Err        error               // why it cannot run as it is
	Yield      int64               // see Options
	Seed       int64               // see Options
	Resolution metaapi.Resolution  // of that seed
	config     string              // Config as it came: another one needs another applier
}

// key tells the jobs of a node apart.
type key struct {
	table     int32
	link      string
	partition int32
}

func (j *Job) key() key { return key{j.Table, j.Link, j.Source.Partition} }

// same says whether an applier of one job does for the other.
func (j *Job) same(o *Job) bool {
	return j.Source == o.Source && j.Shape == o.Shape && j.Paused == o.Paused && j.Yield == o.Yield && j.Seed == o.Seed && j.config == o.config &&
		j.Resolution == o.Resolution
}

// Jobs lists the appliers that belong on a node: that of source partition p where target partition p mod M is led.
func Jobs(tables []metaapi.Table, leads func(keys.PartitionID) bool) []Job {
	var out []Job
	for i := range tables {
		t := &tables[i]
		if t.Status == metaapi.TableDropped {
			continue
		}
		for j := range t.Inbound {
			out = append(out, jobsOf(t, &t.Inbound[j], leads)...)
		}
	}
	return out
}

func jobsOf(t *metaapi.Table, in *metaapi.Inbound, leads func(keys.PartitionID) bool) []Job {
	job := Job{Link: in.Link, Table: t.ID, TableName: t.Name, Paused: in.Paused, Yield: in.Yield, Seed: in.Seed, config: string(in.Config)}
	job.Source, job.Resolution = stream.PartitionOf{Cluster: in.Cluster}, in.Resolution
	job.Shape = position.Shape{Sources: 1, Targets: max(1, t.PartitionCount)}
	if c, err := parseConfig(in.Config); err != nil {
		job.Err = err
	} else {
		job.Config, job.Source.Table, job.Shape.Sources = *c, c.SourceTableID, c.SourcePartitions
	}
	var out []Job
	for p := range job.Shape.Sources {
		if leads(keys.PartitionID{Table: t.ID, Index: job.Shape.Runner(p)}) {
			job.Source.Partition = p
			out = append(out, job)
		}
	}
	return out
}

func parseConfig(raw json.RawMessage) (*links.InboundConfig, error) {
	c, err := links.ParseInboundConfig(raw)
	switch {
	case err != nil:
		return nil, err
	case c.SourceTableID <= 0 || c.SourcePartitions <= 0:
		return nil, fmt.Errorf("the link does not identify the source table (id %d, %d partitions): apply the link again", c.SourceTableID, c.SourcePartitions)
	}
	return c, nil
}
