package meta

import (
	"encoding/json"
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
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// pairCluster implements pairing.Cluster with the commands that operators use, for one write.
type pairCluster struct {
	tx            *tx
	checkSchedule func(*job.Schedule) error // only for slow steps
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
	return errorOf(c.tx.dropTable(c.table(id).Name, wire.DropAppOptions{}, c.tx.now))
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
	var table int32 // no table has id 0
	if t := c.tx.state().tableByName(q.Table); t != nil {
		table = t.ID
	}
	return c.tx.links().PutPairLink(q, table, c.tx.by)
}

func (c *pairCluster) PutFeed(feed admin.FeedPart, table int32) error {
	return c.tx.links().PutPairFeed(feed, table)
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
func (c *pairCluster) RemoveFeed(name string)     { _ = c.tx.links().RemoveFeed(name) }
