package intake

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/load"
)

// A load id is a name that users choose. The content of a load is what identifies it (I2).

// contentOf identifies the rows of a dataset, whoever wrote it and for whatever partition count.
// Partitions keep it as load.State.Sum.
func contentOf(m *set.Manifest) string { return fmt.Sprintf("%d:%s", m.Rows, m.ContentDigest) }

// CheckRepeat returns an error if a job that is done has loaded other rows into a table under a
// dataset's load id. data is that job's.
func CheckRepeat(m *set.Manifest, table int32, data json.RawMessage) error {
	var s saved
	if json.Unmarshal(data, &s) != nil || s.Checking || s.Load != partitionLoad(m.LoadID) || s.Table != table || s.Content == "" || s.Content == contentOf(m) {
		return nil
	}
	return errOtherRows(s.Load)
}

func errOtherRows(id string) error {
	return fmt.Errorf("the table has ingested other rows under load id %s: build the dataset with a new id, or with none", id)
}

// checkRepeat returns nil if the load that all partitions have ingested is the one of s.
func (w *Worker) checkRepeat(ctx context.Context, s *saved, ingested []load.State) error {
	switch content := w.ingestedContent(ctx, s, ingested); content {
	case s.Content:
		return nil
	case "":
		return fmt.Errorf("the table has ingested load id %s under an earlier release, and it is unknown whether with these rows: "+
			"to load them, build the dataset with a new id, or with none", s.Load)
	}
	return errOtherRows(s.Load)
}

// ingestedContent returns the content of a load that was ingested, "" if that is unknown.
func (w *Worker) ingestedContent(ctx context.Context, s *saved, ingested []load.State) string {
	if i := slices.IndexFunc(ingested, func(l load.State) bool { return l.Sum != "" }); i >= 0 {
		return ingested[i].Sum
	}
	for _, j := range w.Cluster.Jobs() { // the nodes were of an earlier release
		other, err := readSaved(j.ID, j.Data)
		if j.Kind == Kind && j.Phase == job.Done && err == nil && other != nil && other.Decided != 0 &&
			other.Load == s.Load && other.Table == s.Table && other.Content != "" {
			return other.Content
		}
	}
	// So was the control plane. Only the dataset itself can tell, unless it was built again since.
	files, err := w.Open(ctx, ingested[0].From)
	if err != nil {
		return ""
	}
	defer files.Close()
	m, err := set.Read(ctx, files)
	if err != nil || partitionLoad(m.LoadID) != s.Load || hlc.Timestamp(m.CreatedUnixMS*1000) > ingested[0].Timetag.Timestamp() {
		return ""
	}
	return contentOf(m)
}

// checkStaged returns an error if a partition has staged other rows than the job was started for.
func checkStaged(ctx context.Context, spec *Spec, s *saved, d *load.Driver) error {
	if s.Content == "" {
		return nil
	}
	states, err := d.States(ctx)
	if slices.ContainsFunc(states, func(l load.State) bool { return l.Sum != "" && l.Sum != s.Content }) {
		return fmt.Errorf("%w: %s was replaced by other rows with the same load id: start the load again", set.ErrInvalid, spec.From)
	}
	return err
}
