package loads

import (
	"fmt"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Each load gives all rows a timetag of its own. A reader sees two of them at a time only in different partitions, and not once the job is done.
func TestReaderWatchesLoads(t *testing.T) {
	testenv.Slow(t)
	const loads, rows = 5, 64
	c := newTableCluster(t, 4)
	p := c.newControl(c.control())
	var longest time.Duration
	var before hlc.Timetag
	for n := range loads {
		id := fmt.Sprint("l", n)
		url, _ := writeSet(t, id, 4, rows)
		p.create(id, url)
		began := time.Now()
		for whole := began; ; time.Sleep(time.Millisecond) {
			j := p.look(id)
			tag, mixed := c.tagOfLoad(rows)
			if mixed {
				longest = max(longest, time.Since(whole))
			} else {
				whole = time.Now()
			}
			if !j.Ended() && time.Since(began) < patience {
				continue
			}
			if j.Phase != job.Done || mixed || tag <= before {
				t.Fatalf("%s: %s; mixed %t, timetag %d after %d", j.Phase, j.Why, mixed, tag, before)
			}
			before = tag
			break
		}
	}
	t.Logf("report: in %d loads a reader saw a mix for %s at most", loads, longest)
}

// tagOfLoad is the timetag of the first row, 0 if it is not there, and whether other partitions have another one.
func (c *cluster) tagOfLoad(rows int) (first hlc.Timetag, mixed bool) {
	tags, of := c.timetags(), map[int32]hlc.Timetag{}
	first = tags[string(rowKey(0))]
	for i := range rows {
		tag, p := tags[string(rowKey(i))], keys.PartitionOf(keys.RouteHash(rowKey(i)), c.partitions)
		if other, seen := of[p]; seen && other != tag {
			c.t.Fatalf("partition %d has rows of two loads: %d and %d", p, other, tag)
		}
		of[p], mixed = tag, mixed || tag != first
	}
	return first, mixed
}
