package applier

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"sync"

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
	FirstSeed  int64               // see metaapi.Inbound
	Withdrawn  bool                // see metaapi.Inbound
	config     string              // Config as it came: another one needs another applier
	partitions int32               // the source's count as the runner has stored it, 0 = not known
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
		j.Resolution == o.Resolution && j.Withdrawn == o.Withdrawn && j.TableName == o.TableName
}

// Jobs lists the appliers that belong on a node: that of source partition p where target partition p mod M is led.
// It knows nothing of splits at the source: see JobsAt.
func Jobs(tables []metaapi.Table, leads func(keys.PartitionID) bool) []Job {
	return JobsAt(tables, func(id keys.PartitionID) ([]stream.Seeding, bool) { return nil, leads(id) })
}

// JobsAt is Jobs, including the partitions that the source has split off since its link was applied.
// led returns the seed records of a partition that the node leads, which name them.
func JobsAt(tables []metaapi.Table, led func(keys.PartitionID) ([]stream.Seeding, bool)) []Job {
	var out []Job
	for i := range tables {
		t := &tables[i]
		if t.Status == metaapi.TableDropped {
			continue
		}
		for j := range t.Inbound {
			out = append(out, jobsOf(t, &t.Inbound[j], led)...)
		}
	}
	return out
}

func jobsOf(t *metaapi.Table, in *metaapi.Inbound, led func(keys.PartitionID) ([]stream.Seeding, bool)) []Job {
	var job *Job // made only if the node leads a partition
	var out []Job
	for q := range max(1, t.PartitionCount) {
		seeds, ok := led(keys.PartitionID{Table: t.ID, Index: q})
		if !ok {
			continue
		}
		if job == nil {
			job = jobOf(t, in)
		}
		for p := q; p < job.Shape.Sources; p += job.Shape.Targets {
			j := *job
			j.Source.Partition = p
			i := slices.IndexFunc(seeds, func(s stream.Seeding) bool { return s.Source == j.Source })
			if i >= 0 && stream.SplitsTo(j.Shape.Sources, seeds[i].Partitions) {
				j.partitions = seeds[i].Partitions
			}
			out = append(out, j)
		}
		out = append(out, childrenAt(*job, q, seeds)...)
	}
	slices.SortFunc(out, func(a, b Job) int { return cmp.Compare(a.Source.Partition, b.Source.Partition) })
	return out
}

// jobOf returns what the jobs of a link have in common.
func jobOf(t *metaapi.Table, in *metaapi.Inbound) *Job {
	job := &Job{Link: in.Link, Table: t.ID, TableName: t.Name, Paused: in.Paused, Yield: in.Yield, Seed: in.Seed, config: string(in.Config)}
	job.Source = stream.PartitionOf{Cluster: in.Cluster}
	job.Resolution = in.Resolution
	job.Withdrawn = in.Withdrawn
	job.FirstSeed = in.FirstSeed
	job.Shape = position.Shape{Sources: 1, Targets: max(1, t.PartitionCount)}
	if c, err := configs.parse(job.config); err != nil {
		job.Err = err
	} else {
		job.Config = *c
		job.Source.Table = c.SourceTableID
		job.Shape.Sources = c.SourcePartitions
	}
	return job
}

// configs spares a node from decoding the settings of all links several times a second.
var configs configCache

// maxConfigs is twice the number of links that a cluster can have. A full cache is emptied.
const maxConfigs = 2000

type configCache struct {
	mu     sync.Mutex // guards parsed, whose values are immutable
	parsed map[string]*links.InboundConfig
}

func (c *configCache) parse(raw string) (config *links.InboundConfig, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.parsed == nil || len(c.parsed) > maxConfigs {
		c.parsed = map[string]*links.InboundConfig{}
	}
	if c.parsed[raw] == nil {
		c.parsed[raw], err = parseConfig(json.RawMessage(raw))
	}
	return c.parsed[raw], err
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
