package meta

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// pairCluster implements pairing.Cluster with the commands that operators use, for one write.
type pairCluster struct {
	tx            *tx
	checkSchedule func(*job.Schedule) error // only for slow steps
}

func errorOf(out outcome) error {
	if out.ok() {
		return nil
	}
	return errors.New(out.hint)
}

func (c *pairCluster) table(id int32) *metaapi.Table { return c.tx.state().tables[id] }

func (c *pairCluster) Create(name string, partitions int32, envs map[string]string, readOnly string) (int32, error) {
	replicas := min(int32(c.tx.l.opts.Replicas), c.tx.state().openNodes())
	id, out := c.tx.createTable(name, wire.CreateAppOptions{PartitionCount: partitions, ReplicaCount: replicas, Envs: envs}, filling{readOnly: readOnly})
	return id, errorOf(out)
}

func (c *pairCluster) SetReplicas(id, count int32) error {
	_, out := c.tx.setReplicas(c.table(id).Name, count)
	return errorOf(out)
}

func (c *pairCluster) Drop(id int32) error {
	return errorOf(c.tx.dropTable(c.table(id).Name, wire.DropAppOptions{}))
}

func (c *pairCluster) Rename(names map[int32]string) error {
	for _, id := range slices.Sorted(maps.Keys(names)) {
		out := c.tx.state().mayRename(c.table(id))
		if holder := c.tx.state().tableByName(names[id]); out.ok() && (holder == nil || names[holder.ID] == "") {
			out = c.tx.freeName(names[id])
		}
		if !out.ok() {
			return errorOf(out)
		}
	}
	c.tx.rename(names)
	return nil
}

func (c *pairCluster) SetEnvs(id int32, envs map[string]string) error {
	return errorOf(c.tx.editEnvs(c.table(id).Name, envs, sortedKeys(c.table(id).Envs)))
}

func (c *pairCluster) SetReadOnly(id int32, why string) {
	t := *c.table(id)
	t.ReadOnly = why
	c.tx.putTable(&t)
}

func (c *pairCluster) SetPolicy(p access.Policy) { c.tx.putPolicy(p) }

func (c *pairCluster) EditAllowedUsers(edit func(int32, []string) []string) {
	c.tx.editAllowedUsers(edit)
}

func (c *pairCluster) PutLink(q pairing.LinkOrder) error {
	st := c.tx.state()
	var old *admin.LinkPart
	if k := st.Links[q.Name]; k != nil && k != st.PairLink(st.tableByName(q.Table).ID) {
		return fmt.Errorf("its link of table %s with %s has the name %s too: give that link another name", k.Table, k.Remote, q.Name)
	} else if k != nil {
		old = &k.LinkPart
	}
	part, err := c.tx.l.opts.Pairs.Link(&st.Pair.PairPart, q, old)
	if err != nil {
		return err
	}
	// An earlier failover of the table ended with its link: the plan of the pair has compared the rows.
	e, edit := c.tx.editLinks(), linkrole.Edit{Since: c.tx.now, Applied: []string{q.Name}, SameSources: true, Resume: map[string]bool{q.Name: false}}
	if out := e.putLink(&link{LinkPart: part}, edit); !out.ok() {
		return errorOf(out)
	}
	e.forgetFailovers()
	if len(e.links) > maxLinks {
		return fmt.Errorf("a cluster has at most %d links: exclude tables from the pair", maxLinks)
	}
	if table := e.links[q.Name].TableID; q.WritesAtPeer {
		roles := e.rolesOf(table)
		if err := roles.MoveToken(q.Name, &admin.TurnQuery{Turn: admin.TurnGone, If: metaapi.AnyTurn, By: c.tx.by, Why: "the rows are at " + part.Remote}); err != nil {
			return err
		}
		e.adopt(table, roles)
	}
	if _, out := e.checkFences(edit); !out.ok() {
		return errorOf(out)
	}
	return errorOf(e.finish(false))
}

// switchEvery is the pause between two switchovers that the pair starts for one link.
const switchEvery = 30 * time.Second

func (c *pairCluster) Switch(link string) error {
	s := c.tx.l.s
	now := c.tx.now
	prefix := fmt.Sprintf("pair-%.8s-", pairing.Hash(link))
	for id, j := range c.tx.state().jobs {
		switch {
		case !strings.HasPrefix(id, prefix) || j.Ended() && now.Sub(time.Unix(j.CreateUnix, 0)).Abs() > switchEvery:
		case j.Ended() && j.Phase != job.Done:
			return fmt.Errorf("job %s has failed: %s", id, j.Why)
		default:
			return pairing.ErrLater
		}
	}
	spec, _ := json.Marshal(map[string]string{"link": link, "to": c.tx.state().Pair.Site, "by": c.tx.by, "why": "the other tables are written here"})
	s.after = append(s.after, func() {
		s.board.Create(now, fmt.Sprint(prefix, now.Unix()), "switchover", spec, func(_ *job.Job, err error) {
			if err != nil {
				s.log.Warn("the pair cannot start a switchover", "link", link, "error", err)
			}
		})
	})
	return pairing.ErrLater
}

func (c *pairCluster) PutSchedule(wanted *job.Schedule) error {
	stored, out := c.tx.putSchedule(new(*wanted))
	if !out.ok() {
		return errorOf(out)
	}
	stored.Paused = wanted.Paused
	c.tx.stageSchedule(stored)
	return c.checkSchedule(wanted)
}

// RemoveSchedule and RemoveFeed can fail only if there is nothing to remove.
func (c *pairCluster) RemoveSchedule(name string) { c.tx.removeSchedule(name) }
func (c *pairCluster) RemoveFeed(name string)     { c.tx.removeFeed(name) }

func (c *pairCluster) PutFeed(feed admin.FeedPart, table int32) error {
	var old *admin.FeedPart
	if t, stream, out := c.tx.state().feedNamed(feed.Name); out.ok() {
		old = new(feedPart(t, &stream))
	}
	own, err := c.tx.l.opts.Pairs.Feed(&c.tx.state().Pair.PairPart, feed, c.table(table).PartitionCount, old)
	if err != nil {
		return err
	}
	e := c.tx.editLinks()
	return cmp.Or(errorOf(e.putFeed(&own)), errorOf(e.finish(false)))
}

// A table whose source is dropped stays until nothing has arrived for quietFor. If its link does not run, or
// Kafka has more, that is stalledFor: enough for a restart, or for Kafka to replace a broker.
const quietFor, stalledFor = 3 * time.Second, time.Minute

// arrivals is a link's progress, and since when that is unchanged.
type arrivals struct {
	indexes uint64
	since   time.Time
}

// linkIsDrained is pairing.Site.Drained.
func (l *leading) linkIsDrained(k *link) bool {
	in := l.links.Monitor.Side(l.state.tables[k.TableID], metaapi.SideIn, k.Name, 0, true)
	now, patience := &arrivals{since: l.opts.Now()}, quietFor
	if len(in.Reports) == 0 {
		patience = stalledFor
	}
	for _, r := range in.Reports {
		now.indexes += r.Index
		if r.Unread || r.State == admin.LinkUnreported || r.QueuedBytes > 0 && !k.Consistent() {
			patience = stalledFor
		}
	}
	if last := l.pairWatch.arrivals[k.Name]; last != nil && last.indexes == now.indexes {
		return now.since.Sub(last.since) >= patience
	}
	l.pairWatch.arrivals[k.Name] = now
	return false
}
