package kafka

import (
	"slices"
	"strings"
	"sync"

	"github.com/segmentio/kafka-go/protocol/metadata"
)

// roster is the brokers of one Kafka cluster, as its newest metadata lists them.
type roster struct {
	cluster   string
	addresses []string
}

// rosters holds a roster for each list of bootstrap brokers that this process has used. It outlives
// clients, because a leader change or a split opens a new one, perhaps while the listed brokers are down.
var rosters sync.Map

func rosterKey(bootstrap []string) string { return strings.Join(bootstrap, ",") }

// discovered returns the brokers that are known beyond the bootstrap list.
func discovered(bootstrap []string) roster {
	stored, _ := rosters.Load(rosterKey(bootstrap))
	r, _ := stored.(roster)
	return r
}

// discover remembers the brokers of a metadata response.
func discover(bootstrap []string, m *metadata.Response) {
	r := roster{cluster: m.ClusterID}
	for _, b := range m.Brokers {
		if addr := hostPort(b.Host, b.Port); !slices.Contains(bootstrap, addr) {
			r.addresses = append(r.addresses, addr)
		}
	}
	slices.Sort(r.addresses)
	rosters.Store(rosterKey(bootstrap), r)
}
