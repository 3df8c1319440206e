package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/meta/transcript"
)

func TestTranscripts(t *testing.T) {
	transcript.Walk(t, "testdata/*.txt", func(t *testing.T) func(transcript.Command) string {
		m := &model{rules: Rules{RackLabel: "rack", Repair: true, Balance: true, MaxIncoming: 2, MaxMoves: 2, MaxTransfers: 2}}
		return func(c transcript.Command) string { return m.command(t, c) }
	})
}

func (m *model) command(t *testing.T, c transcript.Command) string {
	m.log = nil
	switch c.Verb {
	case "node": // node ID [rack=R] [dead] [gone] [draining] [full] [closed] [impaired] [slow]
		m.setNode(c)
	case "rules": // rules [repair=] [balance=] [leaders-only=] [incoming=] [moves=] [transfers=]
		m.setRules(c)
	case "table": // table ID PARTITIONS REPLICAS
		if err := m.create(num[int32](t, c.Args[0]), num[int32](t, c.Args[1]), num[int](t, c.Args[2])); err != nil {
			return err.Error()
		}
		return m.members()
	case "partition": // partition ID want=N leader=N, input: member lines NUMBER@NODE [lost] [lagging] [learner]
		m.setPartition(t, c)
	case "lose": // lose PARTITION MEMBER
		id, _ := keys.ParsePartitionID(c.Args[0])
		m.partition(id).member(num[uint64](t, c.Args[1])).Lost = true
	case "lag": // lag PARTITION MEMBER
		id, _ := keys.ParsePartitionID(c.Args[0])
		m.partition(id).member(num[uint64](t, c.Args[1])).Lagging = true
	case "want": // want N
		for i := range m.t.Partitions {
			m.t.Partitions[i].Want = num[int](t, c.Args[0])
		}
	case "traffic", "size", "disks", "relieve", "gauge", "plan-disks":
		m.loadCommand(t, c)
	case "plan":
		for _, op := range Plan(&m.t, m.rules) {
			m.log = append(m.log, op.String())
		}
	case "run":
		for i := 0; m.round(); i++ {
			if i > 1000 {
				t.Fatal("no rest after 1000 rounds")
			}
		}
	case "round": // one step of each operator
		m.round()
	case "members":
		return m.members()
	case "load":
		return m.loadText()
	case "outstanding":
		moves, transfers := Outstanding(&m.t, m.rules)
		return fmt.Sprintf("moves %d, transfers %d", moves, transfers)
	default:
		t.Fatalf("unknown verb %q", c.Verb)
	}
	for _, e := range m.errs {
		t.Error(e)
	}
	return strings.Join(m.log, "\n")
}

func num[T int | int32 | uint64 | keys.NodeID](t *testing.T, s string) T {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return T(n)
}

func (m *model) setNode(c transcript.Command) {
	id, _ := strconv.Atoi(c.Args[0])
	flags := c.Args[1:]
	n := Node{ID: keys.NodeID(id), Labels: map[string]string{"rack": c.Named["rack"]}, Alive: true}
	n.Gone = slices.Contains(flags, "gone")
	n.Alive = !n.Gone && !slices.Contains(flags, "dead")
	n.Draining, n.Full, n.Closed = slices.Contains(flags, "draining"), slices.Contains(flags, "full"), slices.Contains(flags, "closed")
	if slices.Contains(flags, "impaired") {
		n.Impaired = "its disk is full"
	}
	if n.Slow = slices.Contains(flags, "slow"); n.Slow {
		n.Impaired = "its disk is slow"
	}
	for i := range m.t.Nodes {
		if m.t.Nodes[i].ID == n.ID {
			m.t.Nodes[i] = n
			return
		}
	}
	m.t.Nodes = append(m.t.Nodes, n)
}

func (m *model) setRules(c transcript.Command) {
	for k, v := range c.Named {
		n, _ := strconv.Atoi(v)
		switch k {
		case "repair":
			m.rules.Repair = v == "true"
		case "balance":
			m.rules.Balance = v == "true"
		case "leaders-only":
			m.rules.LeadersOnly = v == "true"
		case "incoming":
			m.rules.MaxIncoming = n
		case "moves":
			m.rules.MaxMoves = n
		case "transfers":
			m.rules.MaxTransfers = n
		}
	}
}

func (m *model) setPartition(t *testing.T, c transcript.Command) {
	id, err := keys.ParsePartitionID(c.Args[0])
	if err != nil {
		t.Fatal(err)
	}
	p := Partition{ID: id, Want: num[int](t, c.Named["want"]), Leader: num[uint64](t, c.Named["leader"])}
	for _, line := range c.Input {
		f := strings.Fields(line)
		number, node, _ := strings.Cut(f[0], "@")
		o := Member{Member: metaapi.Member{Number: num[uint64](t, number), Node: num[keys.NodeID](t, node)}}
		o.Learner, o.Lost, o.Lagging = slices.Contains(f, "learner"), slices.Contains(f, "lost"), slices.Contains(f, "lagging")
		p.Members = append(p.Members, o)
		p.NextMember = max(p.NextMember, o.Number+1)
	}
	m.t.Partitions = append(m.t.Partitions, p)
}

func (m *model) members() string {
	var out []string
	for _, p := range m.t.Partitions {
		line := p.ID.String() + " leader=" + strconv.FormatUint(p.Leader, 10)
		for _, o := range p.Members {
			line += fmt.Sprintf(" %d@%d", o.Number, o.Node)
			if o.Learner {
				line += "(learner)"
			}
		}
		out = append(out, line)
	}
	return strings.Join(out, "\n")
}

func (m *model) loadText() string {
	v := newView(&m.t, m.rules)
	var out []string
	for _, id := range v.order {
		out = append(out, fmt.Sprintf("node %d: replicas %d, leaders %d", id, v.load.replicas[id], v.load.leaders[id]))
	}
	return strings.Join(out, "\n")
}

// A new table is spread evenly over racks, nodes and leaders, also beside tables that are there already.
func TestPlaceIsEven(t *testing.T) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 1))
		m := &model{rules: Rules{RackLabel: "rack"}}
		racks := 1 + r.IntN(4)
		perRack := 1 + r.IntN(3)
		for i := range racks * perRack {
			m.t.Nodes = append(m.t.Nodes, Node{ID: keys.NodeID(i + 1), Alive: true, Labels: map[string]string{"rack": strconv.Itoa(i % racks)}})
		}
		for table := range int32(1 + r.IntN(3)) {
			replicas := 1 + r.IntN(min(5, len(m.t.Nodes)))
			if err := m.create(table+1, 1<<(1+r.IntN(5)), replicas); err != nil {
				t.Fatal(err)
			}
			m.checkEven(t, seed, table+1)
		}
	}
}

func (m *model) checkEven(t *testing.T, seed uint64, table int32) {
	v := newView(&m.t, m.rules)
	var replicas, leaders []int
	for _, id := range v.order {
		replicas = append(replicas, v.load.tableReplicas[tableNode{table, id}])
		leaders = append(leaders, v.load.tableLeaders[tableNode{table, id}])
	}
	if slices.Max(replicas)-slices.Min(replicas) > 1 || slices.Max(leaders)-slices.Min(leaders) > 2 {
		t.Errorf("seed %d table %d: replicas %v, leaders %v", seed, table, replicas, leaders)
	}
	for i := range m.t.Partitions {
		p := &m.t.Partitions[i]
		counts := v.racks(p, 0)
		for _, id := range v.order {
			for _, other := range v.order {
				if d := counts[v.rack(id)] - counts[v.rack(other)]; d > 1 {
					t.Errorf("seed %d: %s is crowded in rack %s: %v", seed, p.ID, v.rack(id), counts)
				}
			}
		}
	}
}
