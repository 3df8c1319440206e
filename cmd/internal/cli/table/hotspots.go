package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// hotspots is what `pegasus table hotspots` prints, the hottest first.
type hotspots struct {
	Name       string         `json:"table"`
	Partitions []hotPartition `json:"partitions"`
	Keys       []hotKey       `json:"keys"`
	Problems   []string       `json:"problems"` // partitions and nodes that are left out
}

type hotPartition struct {
	admin.HotPartition
	OfMean float64 `json:"of_mean"` // its requests over the mean of the table's partitions
}

type hotKey struct {
	admin.HotKey
	Text   string `json:"hash_key"` // Quoted without its quotes
	Quoted string `json:"-"`        // safe to print
}

// quoteKey escapes all but printable ASCII: clients choose keys, which must not control a terminal.
func quoteKey(k admin.HotKey) string {
	text := strconv.QuoteToASCII(string(k.HashKey))
	if k.KeyBytes > len(k.HashKey) {
		text += fmt.Sprintf("... (%d bytes)", k.KeyBytes)
	}
	return text
}

func (h hotspots) Table() render.Table {
	t := render.Table{
		Columns: []string{"PARTITION", "NODE", "READS/S", "WRITES/S", "BYTES/S", "SHARE", "HASH KEY"}, Right: []int{0, 1, 2, 3, 4, 5},
		Empty: "no client has used table " + h.Name + " lately",
	}
	for _, p := range h.Partitions {
		t.Rows = append(t.Rows, []string{
			fmt.Sprint(p.Index), fmt.Sprint(p.Node), fmt.Sprint(p.Reads), fmt.Sprint(p.Writes),
			units.Bytes(uint64(p.ReadBytes + p.WriteBytes)), fmt.Sprintf("%.1fx mean", p.OfMean), "(all)",
		})
	}
	for _, k := range h.Keys {
		reads, writes := fmt.Sprint(k.PerSecond), "-"
		if k.Kind == "write" {
			reads, writes = writes, reads
		}
		t.Rows = append(t.Rows, []string{fmt.Sprint(k.Index), "-", reads, writes, "-", fmt.Sprintf("%.0f%%", 100*k.Share), k.Quoted})
	}
	return t
}

func newTableHotspotsCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "hotspots TABLE",
		Short: "List the partitions and hash keys with the most requests",
		Long: `List the partitions of a table with the most requests in about the last 15 seconds, and then the hash
keys that get a large share of a partition's reads or writes. Leaders sample one request in 16, so the
figures of keys are estimates. Exits with status 10 if a leader could not be asked.`,
		Example: "  pegasus table hotspots users\n  pegasus table hotspots users --top 3 -o json",
		Args:    cobra.ExactArgs(1),
	}
	top := cmd.Flags().Int("top", 10, "list at most this many partitions, and as many keys")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *top < 1 {
			return app.Usagef("--top %d: want at least 1", *top)
		}
		return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error {
			h, err := findHotspots(ctx, c, args[0])
			if err != nil {
				return err
			}
			h.Partitions, h.Keys = h.Partitions[:min(*top, len(h.Partitions))], h.Keys[:min(*top, len(h.Keys))]
			for _, problem := range h.Problems {
				fmt.Fprintln(a.Stderr, "warning:", problem)
			}
			if err := a.Out.Print(h); err != nil || len(h.Problems) == 0 {
				return err
			}
			return app.ErrUnhealthy
		})
	}
	return cmd
}

// hotspotCalls bounds the nodes that are asked at once.
const hotspotCalls = 16

func findHotspots(ctx context.Context, c app.Cluster, name string) (hotspots, error) {
	h := hotspots{Name: name, Partitions: []hotPartition{}, Keys: []hotKey{}, Problems: []string{}}
	partitions, err := c.Partitions(ctx, name)
	if err != nil {
		return h, err
	}
	leaders := map[uint32]string{}
	led := map[uint32]int{}
	measured := 0
	for _, p := range partitions {
		if i := slices.IndexFunc(p.Replicas, func(r admin.Replica) bool { return r.Role == "leader" }); i >= 0 {
			leaders[p.Replicas[i].Node] = p.Replicas[i].Addr
			led[p.Replicas[i].Node]++
		} else {
			h.Problems = append(h.Problems, fmt.Sprintf("partition %d has no leader", p.Index))
		}
	}
	var mu sync.Mutex // guards h and measured
	var calls errgroup.Group
	calls.SetLimit(hotspotCalls)
	for node := range maps.Keys(leaders) {
		calls.Go(func() error {
			spots, err := c.Hotspots(ctx, leaders[node], partitions[0].TableID)
			if refused, ok := errors.AsType[*admin.RefusedError](err); ok && refused.Status == http.StatusForbidden {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				h.Problems = append(h.Problems, fmt.Sprintf("the partitions of node %d at %s are left out: %v", node, leaders[node], err))
			}
			h.add(spots)
			if err == nil {
				measured += led[node]
			}
			return nil
		})
	}
	if err := calls.Wait(); err != nil { // other failures are in h.Problems
		return h, err
	}
	h.rank(measured)
	return h, nil
}

func (h *hotspots) add(spots admin.NodeHotspots) {
	for _, p := range spots.Partitions {
		if p.Reads+p.Writes > 0 {
			h.Partitions = append(h.Partitions, hotPartition{HotPartition: p})
		}
	}
	for _, k := range spots.Keys {
		quoted := strconv.QuoteToASCII(string(k.HashKey))
		h.Keys = append(h.Keys, hotKey{HotKey: k, Text: quoted[1 : len(quoted)-1], Quoted: quoteKey(k)})
	}
}

// rank orders the lists of the count partitions that were measured.
func (h *hotspots) rank(count int) {
	var total int64
	for _, p := range h.Partitions {
		total += p.Reads + p.Writes
	}
	for i := range h.Partitions {
		p := &h.Partitions[i]
		p.OfMean = math.Round(100*float64((p.Reads+p.Writes)*int64(count))/float64(total)) / 100
	}
	slices.SortFunc(h.Partitions, func(a, b hotPartition) int {
		return cmp.Or(cmp.Compare(b.Reads+b.Writes, a.Reads+a.Writes), cmp.Compare(a.Index, b.Index))
	})
	slices.SortFunc(h.Keys, func(a, b hotKey) int {
		return cmp.Or(cmp.Compare(b.PerSecond, a.PerSecond), cmp.Compare(a.Quoted, b.Quoted), cmp.Compare(a.Kind, b.Kind))
	})
	slices.Sort(h.Problems)
}
