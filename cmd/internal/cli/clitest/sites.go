package clitest

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// Sites are fake clusters by name. A name that is missing does not answer.
type Sites map[string]*Fake

// NewSites returns clusters that know each other as remotes, and have no links yet.
func NewSites(names ...string) Sites {
	sites := Sites{}
	for i, name := range names {
		f := NewFake()
		f.ClusterInfo.Name = name
		f.ClusterInfo.ID = uint8(i + 1)
		f.JobList = nil
		for j, other := range names {
			if j != i {
				f.RemoteList = append(f.RemoteList, admin.Remote{Name: other, ID: uint8(j + 1), Meta: []string{other + ":1"}})
			}
		}
		sites[name] = f
	}
	return sites
}

// At returns the cluster that has these addresses.
func (s Sites) At(metas []string) (app.Cluster, error) {
	if f := s[strings.TrimSuffix(metas[0], ":1")]; f != nil {
		return f, nil
	}
	return nil, admin.ErrUnreachable
}

// Run carries out a command line at a cluster. It builds only one group of commands, which is much faster.
func (s Sites) Run(at string, group func(*app.App) *cobra.Command, line string) Result {
	return run(context.Background(), "", line+" --meta "+at+":1", func(a *app.App) {
		a.Root = func(a *app.App) *cobra.Command {
			root := &cobra.Command{
				SilenceErrors: true, SilenceUsage: true,
				PersistentPreRunE: func(cmd *cobra.Command, _ []string) error { return a.Begin(cmd) },
			}
			config.AddFlags(root.PersistentFlags(), config.DefaultClient())
			root.AddCommand(group(a))
			return root
		}
		a.Connect = func(keys config.ClientKeys) (app.Cluster, error) { return s.At(keys.Meta) }
	})
}
