package topologies

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

type fence int

const (
	bestEffort fence = iota
	strict
	witnessed
)

// entry is one link of a links file.
type entry struct {
	name      string
	from, to  uint8
	direction links.Direction
	fence     fence
}

func (e entry) String() string {
	return fmt.Sprintf("%d>%d %s %s", e.from, e.to, e.direction, []string{"best-effort", "strict", "witness"}[e.fence])
}

func (e entry) joins(a, b uint8) bool { return e.from == a && e.to == b || e.from == b && e.to == a }

func (e entry) other(id uint8) uint8 { return e.from + e.to - id }

type topology []entry

func (t topology) clusters() (n uint8) {
	for _, e := range t {
		n = max(n, e.from, e.to)
	}
	return n
}

func (t topology) parse() (*links.File, error) {
	text := "clusters: [{name: '1', id: 1, meta: ['h:1']}, {name: '2', id: 2, meta: ['h:2']}, {name: '3', id: 3, meta: ['h:3']}]\n" +
		"kafka: [{name: k, brokers: ['h:4']}]\nwitnesses: [{name: w, address: 'h:5'}]\nlinks:\n"
	for _, e := range t {
		text += fmt.Sprintf("- {name: %s, table: t, from: '%d', to: '%d', kafka: k, direction: %s%s}\n", e.name, e.from, e.to, e.direction,
			[]string{"", ", fence: strict", ", fence: strict, witness: w"}[e.fence])
	}
	return links.Parse("links.yaml", []byte(text))
}

// between lists what a file can say of two clusters: nothing, one link, or a one-way link in each direction.
// A table can receive only one link from each cluster.
func between(a, b uint8) []topology {
	link := func(from, to uint8, d links.Direction, f fence) entry {
		return entry{fmt.Sprintf("l%d%d", from, to), from, to, d, f}
	}
	all := []topology{nil}
	for f := range witnessed + 1 {
		for _, d := range []links.Direction{links.OneWay, links.Standby, links.Both} {
			all = append(all, topology{link(a, b, d, f)}, topology{link(b, a, d, f)})
		}
		for back := range witnessed + 1 {
			all = append(all, topology{link(a, b, links.OneWay, f), link(b, a, links.OneWay, back)})
		}
	}
	return slices.DeleteFunc(all, func(t topology) bool { _, err := t.parse(); return err != nil })
}

// canonical is the same for topologies that differ only in the numbers of their clusters.
func (t topology) canonical() string {
	var forms []string
	for _, as := range [][]uint8{{0, 1, 2, 3}, {0, 1, 3, 2}, {0, 2, 1, 3}, {0, 2, 3, 1}, {0, 3, 1, 2}, {0, 3, 2, 1}} {
		var list []string
		for _, e := range t {
			if e.from, e.to = as[e.from], as[e.to]; e.direction == links.Both {
				e.from, e.to = min(e.from, e.to), max(e.from, e.to)
			}
			list = append(list, string([]byte{e.from, e.to, e.direction[0], byte(e.fence)}))
		}
		slices.Sort(list)
		forms = append(forms, strings.Join(list, ""))
	}
	return slices.Min(forms)
}

// topologies are all that link lint accepts, those of two clusters first.
var topologies = sync.OnceValue(func() (all []topology) {
	seen, first, second := map[string]bool{"": true}, between(1, 2), between(1, 3)
	for _, c := range between(2, 3) {
		for _, b := range second {
			for _, a := range first {
				t := slices.Concat(a, b, c)
				if key := t.canonical(); !seen[key] {
					seen[key] = true
					if _, err := t.parse(); err == nil {
						all = append(all, t)
					}
				}
			}
		}
	}
	return all
})

// activeActive reports whether the file has several writers. It is the rule of the manual: a cluster writes
// if it is a source, unless it is a standby, or the target of a strict link that has no link back.
func (t topology) activeActive() bool {
	has := func(is func(entry) bool) bool { return slices.ContainsFunc(t, is) }
	writers := 0
	for id := uint8(1); id <= t.clusters(); id++ {
		if has(func(e entry) bool { return e.from == id }) && !has(func(e entry) bool {
			back := has(func(b entry) bool { return b.from == id && b.to == e.from })
			return e.to == id && (e.direction == links.Standby || e.fence != bestEffort && !back)
		}) {
			writers++
		}
	}
	return writers > 1 || has(func(e entry) bool { return e.direction == links.Both })
}

func (t topology) at(id uint8) (own []admin.LinkPart) {
	for _, e := range t {
		if e.from == id || e.to == id {
			own = append(own, e.at(id))
		}
	}
	return own
}

var parts sync.Map // by entry: what link apply stores at each cluster

func (e entry) at(id uint8) admin.LinkPart {
	if known, ok := parts.Load(e); ok {
		return known.(*[4]admin.LinkPart)[id]
	}
	file, err := topology{e}.parse()
	if err != nil {
		panic(err)
	}
	var both [4]admin.LinkPart
	for _, id := range []uint8{e.from, e.to} {
		p, k := file.Parts(linkplane.Name(id))[0], &both[id]
		*k = admin.LinkPart{Name: e.name, Table: p.Table, Remote: p.Remote.Name, ReadOnly: p.ReadOnly, RoleMS: p.RoleTime.Milliseconds()}
		k.Spec = fmt.Appendf(nil, `{"from":"%d","to":"%d","direction":%q}`, e.from, e.to, e.direction)
		if p.Publish != nil {
			k.Stream = &admin.LinkStream{Name: p.Publish.Stream}
		}
		if p.Receive != nil {
			k.Inbound = &admin.LinkInbound{Source: "t", Config: fmt.Appendf(nil, `{"source":{"id":%d},"source_table_id":1,"source_partitions":1}`, p.Remote.ID)}
		}
		if e.fence == witnessed {
			k.Witness = &admin.LinkWitness{Name: "w", ID: "w", MaxLossMS: p.Link.MaxLoss.Milliseconds()}
		}
	}
	parts.Store(e, &both)
	return both[id]
}
