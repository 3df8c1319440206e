package twosites

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// Third is the number of the site that Options.ToThird adds.
const Third = 2

// Name returns that of a site, and of its context.
func Name(site int) string { return append(Names[:], "north")[site] }

// ThirdLink names the link of the ith table from one of the two sites to the third.
func ThirdLink(i, from int) string { return Table(i) + "-" + Names[from] }

// Cluster returns any of the sites.
func (s *Sites) Cluster(site int) *harness.Cluster { return s.all()[site] }

// all returns a new list of the sites.
func (s *Sites) all() []*harness.Cluster {
	if s.third == nil {
		return slices.Clone(s.Clusters[:])
	}
	return append(s.Clusters[:], s.third)
}

func (s *Sites) launchThird(ctx context.Context) error {
	if s.ToThird == "" {
		return nil
	}
	s.third = s.newCluster(Third)
	if err := os.MkdirAll(s.third.Dir, 0o700); err != nil {
		return err
	}
	return cmp.Or(s.third.Launch(s.Nodes), s.Run(ctx, Third, nil, "context", "set", Name(Third)))
}

// thirdLinks share the topics of the links between the two sites.
func (s *Sites) thirdLinks() (entries string) {
	for i := 0; i < s.Tables && s.third != nil; i++ {
		keys := s.ToThird
		if !strings.Contains(keys, "one-way") {
			keys += ", reverse_topic: " + s.Topics + Name(Third) + "." + Table(i)
		}
		for site, name := range Names {
			entries += fmt.Sprintf("  - {name: %s, table: %s, from: %s, to: %s, kafka: main, replication_factor: 1, topic: %s%[3]s.%[2]s, %[6]s}\n",
				ThirdLink(i, site), Table(i), name, Name(Third), s.Topics, keys)
		}
	}
	return entries
}
