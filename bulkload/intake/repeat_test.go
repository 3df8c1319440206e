package intake

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/load"
)

// otherDataset has the id and the keys of writeDataset, and other values.
func otherDataset(t *testing.T) dataset {
	d := dataset{dir: t.TempDir()}
	d.url = "file://" + d.dir
	store, err := local.Open(d.url)
	must(t, err)
	defer store.Close()
	opts := set.Options{LoadID: "l", Table: set.Table{Name: "users", PartitionCount: 1}, Scratch: t.TempDir()}
	d.Manifest, err = set.Write(t.Context(), store, opts, func(_ context.Context, w *set.Writer) error {
		part := w.Partition(0)
		for _, key := range keysOf(0, 1) {
			must(t, part.Add(key, expiry, []byte("other")))
		}
		return part.Close()
	})
	must(t, err)
	return d
}

// intake.I2
func TestLoadIDHoldsForItsContent(t *testing.T) {
	first, rebuilt, other := writeDataset(t, partitions), writeDataset(t, 2*partitions), otherDataset(t)
	earlierRelease := func(loaded time.Time) func(*cluster) {
		return func(c *cluster) {
			j := c.jobs["a"]
			j.Data, c.loads[0].Timetag = nil, hlc.NewTimetag(hlc.Of(loaded), 1, false)
			c.jobs["a"] = j
		}
	}
	built := time.UnixMilli(first.CreatedUnixMS)
	for name, k := range map[string]struct {
		sum         string
		forget      func(*cluster)
		same, other string // the reasons of refusals
	}{
		"partitions know it":          {sum: contentOf(first.Manifest), forget: earlierRelease(built.Add(-time.Hour)), other: "other rows"},
		"the job knows it":            {forget: func(*cluster) {}, other: "other rows"},
		"its dataset is there":        {forget: earlierRelease(built.Add(time.Hour)), other: "other rows"},
		"its dataset was built again": {forget: earlierRelease(built.Add(-time.Hour)), same: "unknown", other: "unknown"},
	} {
		inCluster(t, name, first, func(c *cluster) {
			c.sum = k.sum
			c.create("a", nil)
			c.expectLoaded("a")
			c.change(func() { k.forget(c) })
			for _, next := range []struct{ id, url, refusal string }{{"b", rebuilt.url, k.same}, {"c", other.url, k.other}} {
				c.url = next.url
				c.create(next.id, nil)
				phase := job.Done
				if next.refusal != "" {
					phase = job.Failed
				}
				c.expect(next.id, phase, load.Ingested, load.Ingested)
				if why := c.jobs[next.id].Why; !strings.Contains(why, next.refusal) || c.ingests != [partitions]int{1, 1} {
					c.t.Errorf("job %s: %s; ingested %v times", next.id, why, c.ingests)
				}
			}
			if err := CheckRepeat(other.Manifest, tableID, c.jobs["a"].Data); (err == nil) != (c.jobs["a"].Data == nil) {
				c.t.Errorf("the check of a dataset: %v", err)
			}
		})
	}
}

func TestDatasetReplacedDuringItsLoad(t *testing.T) {
	other := otherDataset(t)
	inCluster(t, "load", writeDataset(t, partitions), func(c *cluster) {
		c.sum = contentOf(other.Manifest)
		c.create("a", nil)
		c.expect("a", job.Failed, "", "")
	})
}

func TestFollowerIgnoresAReplacedDataset(t *testing.T) {
	loaded, other := writeDataset(t, partitions), otherDataset(t)
	spec := &Spec{Follow: &Followed{Load: "l", Content: contentOf(loaded.Manifest)}}
	if !spec.isOf(loaded.Manifest, "") || spec.isOf(other.Manifest, "") {
		t.Error("a followed load does not go by its content")
	}
}
