package meta

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/meta/transcript"
)

// detailed is what a node says that finds no leader.
func (c *fakeCluster) detailed(n *fakeNode) *metaapi.Heartbeat {
	hb := c.heartbeat(n)
	hb.Detail, hb.ClusterUUID = true, c.leader().lead.state.cluster.UUID
	for i := range hb.Replicas {
		r := &hb.Replicas[i]
		if d := n.disk.replicas[keys.ReplicaID{Partition: r.Partition, Member: r.Member}]; r.Members == nil {
			r.Members, r.ConfIndex = d.members, d.confIndex
		}
	}
	hb.Tables = append(hb.Tables, n.known...)
	return hb
}

// rebuild begins the control plane anew with what some nodes say.
func (c *fakeCluster) rebuild(heard ...keys.NodeID) {
	list := map[keys.NodeID]gathered{}
	for _, id := range heard {
		list[id] = gathered{c.now, c.detailed(c.nodes[id])}
	}
	opts := c.options(1)
	opts.setDefaults()
	clear(c.store.rows)
	for _, r := range rebuildFrom(c.now, &opts, list).rows() {
		c.store.rows[string(r.Key)] = r.Value
	}
	for id := range c.metas {
		c.startMeta(id)
	}
	c.store.elect(1)
}

// Nodes that were not heard by a rebuild may have the last copies: these stay, and make whole what nobody knew the members of.
func TestNodesComeBackAfterRebuild(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(cmd("create t 8 3"))
	c.addNode(4, "a")
	c.step(5 * time.Minute)
	for id := keys.NodeID(1); id <= 3; id++ {
		c.kill(c.nodes[id])
	}
	c.wipe(c.nodes[1])
	c.rebuild(4)
	var unknown []*partition // nothing of them is on node 4
	c.step(time.Second)
	for _, p := range c.leader().lead.state.sortedPartitions() {
		if len(p.Members) == 0 {
			unknown = append(unknown, p)
		}
	}
	if len(unknown) < 2 {
		t.Fatalf("%d partitions without members, want some:\n%s", len(unknown), c.showPartitions())
	}

	late := c.nodes[3]
	stray := keys.ReplicaID{Partition: keys.PartitionID{Table: 2}, Member: 1} // of a table that node 4 knows nothing of
	late.disk.replicas[stray] = fakeReplica{applied: 9}
	var broken keys.ReplicaID // cannot be opened now
	for rid, r := range late.disk.replicas {
		if rid.Partition == unknown[0].ID {
			broken, r.quarantined = rid, "too many open files"
			late.disk.replicas[rid] = r
		}
	}
	before := len(late.disk.replicas)
	c.start(late)
	c.step(time.Minute)
	if len(late.disk.replicas) != before {
		t.Fatalf("node 3 came back with %d replicas and has %d", before, len(late.disk.replicas))
	}
	if got := c.recoveries(false); !strings.Contains(got, unknown[1].ID.String()+" keeps ") || strings.Contains(got, unknown[1].ID.String()+" keeps 0@0") {
		t.Errorf("nothing can be recovered of %s:\n%s", unknown[1].ID, got)
	}

	r := late.disk.replicas[broken]
	r.quarantined = ""
	late.disk.replicas[broken] = r
	delete(late.disk.replicas, stray)
	for id := keys.NodeID(1); id <= 3; id++ {
		c.kill(c.nodes[id])
		c.start(c.nodes[id])
	}
	c.calm(1)

	// A table that was known then goes as a whole when it is dropped.
	c.command(transcript.Command{Verb: "drop", Args: []string{"t"}, Named: map[string]string{"hold": "1"}})
	c.step(10 * time.Second)
	c.checkReplicas(c.leader().lead)
}

// What the nodes say is enough to know tables, partitions and members again, also where members have changed since the beginning.
func TestRebuildFromNodes(t *testing.T) {
	c := newFakeCluster(t, 1, 4)
	c.step(3 * time.Second)
	for _, body := range []string{`{"name":"t","partitions":4,"envs":{"default_ttl":"60"}}`, `{"name":"u","partitions":2}`} {
		if status, text := c.request(1, http.MethodPost, "/api/v1/tables", body); status != http.StatusOK {
			t.Fatal(text)
		}
	}
	c.step(5 * time.Second)
	c.kill(c.nodes[4]) // its replicas are made anew elsewhere
	c.step(90 * time.Second)
	want := c.leader().lead.state
	list := map[keys.NodeID]gathered{}
	for id, n := range c.nodes {
		if id != 4 {
			list[id] = gathered{c.now, c.detailed(n)}
		}
	}
	opts := c.options(1)
	opts.setDefaults()
	got := rebuildFrom(c.now, &opts, list)
	if got.out.Refused != "" || len(got.out.Problems) != 0 || len(got.out.Nodes) != 3 {
		t.Fatalf("%+v", got.out)
	}
	st := newState()
	for _, r := range got.rows() {
		if err := st.load(string(r.Key[len(rowPrefix):]), r.Value); err != nil {
			t.Fatal(err)
		}
	}
	if st.cluster.UUID != want.cluster.UUID || st.settings.NextTable <= want.settings.NextTable {
		t.Errorf("cluster %+v, settings %+v", st.cluster, st.settings)
	}
	for id, table := range want.tables {
		if o := st.tables[id]; o == nil || o.Name != table.Name || o.PartitionCount != table.PartitionCount || o.Envs["default_ttl"] != table.Envs["default_ttl"] {
			t.Errorf("table %d is %+v", id, o)
		}
	}
	for id, p := range want.partitions {
		o := st.partitions[id]
		if o == nil || o.ConfIndex != p.ConfIndex || o.NextMember <= p.NextMember ||
			!slices.EqualFunc(o.Members, p.Members, func(a, b member) bool { return a.Member == b.Member && a.Generation == b.Generation && a.Confirmed }) {
			t.Errorf("partition %s is %+v, was %+v", id, o, p)
		}
	}
	for id, n := range want.nodes {
		if o := st.nodes[id]; id != 4 && (o == nil || o.Incarnation != n.Incarnation || o.StartUnixMS != n.StartUnixMS || st.sequences[id] == 0) {
			t.Errorf("node %d is %+v", id, o)
		}
	}

	// What is not as it should be is said.
	for what, row := range map[string]struct {
		change func(map[keys.NodeID]gathered)
		want   string
	}{
		"nobody heard": {func(m map[keys.NodeID]gathered) { clear(m) }, "no data node is sending heartbeats"},
		"old heartbeats": {func(m map[keys.NodeID]gathered) {
			for id, g := range m {
				m[id] = gathered{c.now.Add(-time.Minute), g.hb}
			}
		}, "no data node is sending heartbeats"},
		"two clusters": {func(m map[keys.NodeID]gathered) {
			hb := *m[1].hb
			hb.ClusterUUID = "other"
			m[1] = gathered{c.now, &hb}
		}, "different clusters"},
		"majority missing": {func(m map[keys.NodeID]gathered) { delete(m, 1); delete(m, 2) }, "only 1 of its 3 voters are reachable"},
		"tables disagree": {func(m map[keys.NodeID]gathered) {
			hb := *m[1].hb
			hb.Tables = slices.Clone(hb.Tables)
			hb.Tables[0].Envs = nil
			m[1] = gathered{c.now, &hb}
		}, "in 2 different ways"},
		"table not known": {func(m map[keys.NodeID]gathered) {
			for id, g := range m {
				hb := *g.hb
				hb.Tables = hb.Tables[1:]
				m[id] = gathered{c.now, &hb}
			}
		}, `it is named "unknown_1"`},
		"partition missing": {func(m map[keys.NodeID]gathered) {
			for id, g := range m {
				hb := *g.hb
				hb.Replicas = slices.DeleteFunc(slices.Clone(hb.Replicas), func(r metaapi.ReplicaReport) bool { return r.Partition.Index == 1 })
				m[id] = gathered{c.now, &hb}
			}
		}, "no node has a replica"},
	} {
		changed := map[keys.NodeID]gathered{}
		for id, g := range list {
			changed[id] = g
		}
		row.change(changed)
		out := rebuildFrom(c.now, &opts, changed).out
		if all := out.Refused + strings.Join(out.Problems, "\n"); !strings.Contains(all, row.want) {
			t.Errorf("%s: %q", what, all)
		}
	}

	// Beside a leader nothing is rebuilt, by any member.
	for id := keys.NodeID(1); id <= 2; id++ {
		if status, text := c.request(id, http.MethodPost, "/api/v1/unsafe/rebuild-meta", `{"tables":[1,2]}`); status != http.StatusConflict || !strings.Contains(text, "nothing to rebuild") {
			t.Errorf("member %d: %d %s", id, status, text)
		}
	}
}
