package linkplan

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// NodeChecker is a cluster whose nodes can be asked about links.
type NodeChecker interface {
	Nodes(ctx context.Context) ([]admin.Node, error)
	CheckLinks(ctx context.Context, addr string, q admin.LinkCheck) ([]admin.LinkProblem, error)
}

const (
	nodesAtOnce = 16
	nodeTimeout = time.Minute
)

// singleLinks returns the check of a plan's feeds, and of its links outside a pair.
func (out *Plan) singleLinks(s *site) admin.LinkCheck {
	check := admin.LinkCheck{LinkSet: out.Set, Partitions: map[string]int{}}
	check.Links = slices.DeleteFunc(slices.Clone(check.Links), func(k admin.LinkPart) bool { return out.maintains(&admin.Link{LinkPart: k}) })
	for name, t := range s.tables {
		check.Partitions[name] = t.Partitions
	}
	return check
}

// askNodes adds what the live nodes find. Each has its own files, so all are asked.
func askNodes(ctx context.Context, out *Plan, s *site, c NodeChecker, check admin.LinkCheck) {
	if len(check.Links)+len(check.Feeds) == 0 {
		return
	}
	nodes, err := c.Nodes(ctx)
	if err != nil {
		out.note("", "the nodes' credentials were not checked: %v", err)
		return
	}
	addrs, first := map[uint32]string{}, uint32(0)
	for _, m := range s.info.Metas {
		if m.Alive {
			addrs[m.Node] = m.Client
		}
	}
	for _, n := range slices.Backward(nodes) {
		if n.State == "alive" {
			addrs[n.ID], first = n.Addr, n.ID
		} else if n.State == "dead" {
			out.note("", "the credentials of node %d were not checked, because it is dead", n.ID)
		}
	}
	check.Cluster = s.cluster.Name
	ids := slices.Sorted(maps.Keys(addrs))
	found := make([][]admin.LinkProblem, len(ids))
	var asking errgroup.Group
	asking.SetLimit(nodesAtOnce)
	for i, id := range ids {
		q := check
		q.EveryTopic = id == first
		asking.Go(func() error { found[i] = askNode(ctx, c, addrs[id], q); return nil })
	}
	_ = asking.Wait() // errors are findings
	out.addProblems(ids, found)
}

func askNode(ctx context.Context, c NodeChecker, addr string, q admin.LinkCheck) []admin.LinkProblem {
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	switch found, err := c.CheckLinks(ctx, addr, q); {
	case admin.Refused(err, http.StatusNotFound):
		return []admin.LinkProblem{{What: "credentials were not checked: the release is too old for that"}}
	case err != nil:
		return []admin.LinkProblem{{What: fmt.Sprintf("credentials were not checked: %v", err)}}
	default:
		return found
	}
}

// addProblems names each problem once, with the nodes that have it.
func (out *Plan) addProblems(ids []uint32, found [][]admin.LinkProblem) {
	var order []admin.LinkProblem
	nodes := map[admin.LinkProblem][]uint32{}
	for i, problems := range found {
		for _, p := range problems {
			if nodes[p] == nil {
				order = append(order, p)
			}
			nodes[p] = append(nodes[p], ids[i])
		}
	}
	for _, p := range order {
		f := Finding{Link: p.Link, Feed: p.Feed, Code: p.Code, What: fmt.Sprintf("on nodes %v: %s", nodes[p], p.What)}
		out.Brokers = max(out.Brokers, p.Brokers)
		if p.Code == errcode.TopicInUse { // applying the link would disturb the other cluster
			out.Errors = append(out.Errors, f)
		} else if p.Blocks {
			out.Blockers = append(out.Blockers, f)
		} else if !slices.Contains(out.Notes, Finding{p.Link, p.Feed, p.What, p.Code}) {
			out.Notes = append(out.Notes, f)
		}
	}
}
