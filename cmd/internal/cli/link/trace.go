package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/cmd/internal/shell"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// traceStep is one station of a row.
type traceStep struct {
	At   string `json:"at"`
	What string `json:"what"`
}

// traceView is what `pegasus link trace` prints.
type traceView struct {
	Steps   []traceStep `json:"steps"`
	Verdict string      `json:"verdict"`
	Arrived bool        `json:"arrived"` // both sides have the same
}

func (v traceView) Table() render.Table {
	t := render.Table{Note: v.Verdict}
	for _, s := range v.Steps {
		t.Rows = append(t.Rows, []string{s.At, s.What})
	}
	return t
}

func newLinkTraceCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "trace LINK HASHKEY [SORTKEY]",
		Short: "Trace one row through a link",
		Long: `Trace one row through a link. The output shows each cluster's version of the row,
with its origin and time, whether the newer version was published, and how far the other cluster has
received. Run it at either cluster. Escape binary keys as in pegasus kv: \x00. Exits with status 10
if the versions differ.`,
		Example: "  pegasus link trace users-to-rome user17 name",
		Args:    cobra.RangeArgs(2, 3),
	}
	access := accessFlags(cmd, bothClusters)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var parts [2][]byte
		for i, text := range args[1:] {
			raw, err := shell.Unescape(text)
			if err != nil {
				return app.Usagef("key %q: %v", text, err)
			}
			parts[i] = raw
		}
		j := &handover.Job{Spec: handover.Spec{Link: args[0]}}
		return withHandover(a, cmd, j, access, func(ctx context.Context, h handoverCmd) error {
			v, err := h.trace(ctx, keys.Encode(parts[0], parts[1]))
			if err == nil {
				err = a.Out.Print(v)
			}
			if err == nil && !v.Arrived {
				err = app.ErrUnhealthy
			}
			return err
		})
	}
	return cmd
}

// held is what a cluster has under a key.
type heldRow struct {
	end       *handover.Site
	partition int32
	row       *export.Row // nil = nothing
	header    *export.Header
}

func lookUp(ctx context.Context, network *handover.Live, e *handover.Site, key []byte) (h heldRow, err error) {
	h = heldRow{end: e, partition: keys.PartitionOf(keys.RouteHash(key), e.Table.Partitions)}
	nodes, err := network.Cluster(ctx, e.Remote)
	if err != nil {
		return h, err
	}
	partition := export.Partition{Table: e.Table.ID, Partition: h.partition, Count: e.Table.Partitions}
	rows, err := nodes.Rows(ctx, export.RowsQuery{Partition: partition, Keys: [][]byte{key}})
	if err != nil {
		return h, err
	}
	defer rows.Close()
	h.header = rows.Header()
	for {
		f, err := rows.Next()
		if errors.Is(err, io.EOF) {
			return h, nil
		}
		if err != nil {
			return h, err
		}
		if len(f.Rows) > 0 {
			h.row = &f.Rows[0]
		}
	}
}

// tag is that of the row, 0 without one.
func (h *heldRow) tag() hlc.Timetag {
	if h.row == nil {
		return 0
	}
	return h.row.Timetag
}

const traceTime = "2006-01-02 15:04:05.000"

// trace looks the key up at both clusters, and follows the newer of the two rows.
func (h handoverCmd) trace(ctx context.Context, key []byte) (v traceView, err error) {
	here, there, err := h.Sites(ctx)
	if err != nil {
		return v, err
	}
	from, err := lookUp(ctx, h.network, here, key)
	if err != nil {
		return v, err
	}
	to, err := lookUp(ctx, h.network, there, key)
	if err != nil {
		return v, err
	}
	if to.tag() > from.tag() {
		from, to = to, from
	}
	names := map[uint8]string{here.ID: here.Name, there.ID: there.Name}
	v.Steps = append(v.Steps, from.step(names))
	if from.tag() != to.tag() {
		v.Steps = append(v.Steps, from.published(), to.received(&from))
	}
	v.Steps = append(v.Steps, to.step(names))
	v.Arrived = from.tag() == to.tag()
	v.Verdict = verdictOf(&from, &to)
	return v, nil
}

// step says what the cluster has.
func (h *heldRow) step(names map[uint8]string) traceStep {
	s := traceStep{At: fmt.Sprintf("%s, partition %d", h.end.Name, h.partition), What: "no row and no tombstone"}
	if h.row == nil {
		return s
	}
	tag := h.row.Timetag
	by := names[tag.Cluster()]
	if by == "" {
		by = fmt.Sprintf("cluster %d", tag.Cluster())
	}
	what := fmt.Sprintf("%d bytes, written", len(h.row.Data))
	if tag.Deleted() {
		what = "deleted"
	}
	s.What = fmt.Sprintf("%s at %s by %s", what, tag.Timestamp().Time().UTC().Format(traceTime), by)
	if !h.row.Live(h.header.Now) && !tag.Deleted() {
		s.What += ", expired since"
	}
	return s
}

// published says whether the row has left for Kafka.
func (h *heldRow) published() traceStep {
	s := traceStep{At: "published", What: "this cluster does not publish on this link"}
	out := h.end.Link.Out
	if out == nil {
		return s
	}
	for _, r := range out.Reports {
		if r.Partition != h.partition {
			continue
		}
		up := time.UnixMicro(int64(r.ReachedMicros)).UTC()
		s.What = fmt.Sprintf("up to %s (%s)", up.Format(traceTime), strings.TrimSuffix(r.State+", "+r.Why, ", "))
		if at := h.tag().Timestamp().Time(); up.Before(at) {
			s.What = "not yet: " + s.What
		}
	}
	return s
}

// complete says whether the cluster has everything that the other one's clients wrote up to the row.
func (h *heldRow) complete(from *heldRow) (closed hlc.Timestamp, ok bool) {
	closed = h.header.ClosedOf(from.header)
	return closed, closed != 0 && closed >= from.tag().Timestamp()
}

// received says up to where the other cluster's partition was received.
func (h *heldRow) received(from *heldRow) traceStep {
	s := traceStep{At: "received", What: fmt.Sprintf("nothing from partition %d of %s yet", from.partition, from.end.Name)}
	if closed, _ := h.complete(from); closed != 0 {
		s.What = fmt.Sprintf("partition %d of %s up to %s", from.partition, from.end.Name, closed.Time().UTC().Format(traceTime))
	}
	if in := h.end.Link.In; in != nil && in.State != admin.LinkRunning && in.Worst != nil {
		s.What += fmt.Sprintf("; %s: %s", in.State, in.Worst.Why)
	}
	return s
}

func verdictOf(from, to *heldRow) string {
	_, complete := to.complete(from)
	switch {
	case from.row == nil:
		return "Neither cluster has the row or a tombstone for it."
	case from.tag() == to.tag():
		return "Both clusters have the same version."
	case from.tag().Cluster() != from.end.ID:
		return fmt.Sprintf("The newer version is from cluster %d. Links do not forward writes, so %s must receive it directly from that cluster.", from.tag().Cluster(), to.end.Name)
	case complete:
		return fmt.Sprintf("%s has received all writes up to that time, but lacks this one: pegasus link verify %s --repair", to.end.Name, to.end.Link.Name)
	}
	return fmt.Sprintf("The row is in transit to %s. If it does not arrive: pegasus link status %s", to.end.Name, to.end.Link.Name)
}
