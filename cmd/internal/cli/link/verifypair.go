package link

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/linker/linkplan"
)

// fileToVerify reads a links file, or without a path that of the cluster's pair.
func fileToVerify(a *app.App, cmd *cobra.Command, path string) (*links.File, error) {
	if path != "" {
		return readLinks(path)
	}
	const usage = "specify a LINK, or -f FILE for all links in a file"
	var pair *admin.Pair
	if err := a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) (err error) { pair, err = admin.PairOf(ctx, c); return err }); err != nil {
		return nil, app.Usagef(usage+"; a pair needs neither, but the cluster cannot be asked: %v", err)
	} else if pair == nil {
		return nil, app.Usagef(usage)
	}
	c, err := linkplan.ParsePair(&pair.PairPart)
	if err != nil {
		return nil, err
	}
	return c.File, nil
}

// addPairLinks adds to a file the links that one of its pairs has now. With all, every table must have one.
func addPairLinks(ctx context.Context, a *app.App, file *links.File, x *links.Pair, all bool) error {
	first := (&linkplan.PairConfig{File: file}).Cluster(x.From)
	e := openEnd(ctx, a, a.KeysFor(first.Name, first.Meta))
	defer closeEnds([]*pairEnd{e})
	if e.err != nil {
		return fmt.Errorf("read the links of pair %s at %s: %w", x.Name, x.From, e.err)
	} else if e.pair == nil {
		return app.Preconditionf("cluster %s does not have pair %s: run pegasus link apply", x.From, x.Name)
	}
	have := byName(e.links)
	for _, t := range e.pair.Tables {
		k, linked := have[t.Link]
		if !linked && all {
			return app.Preconditionf("table %s cannot be compared (%s): see pegasus site status, or name one LINK", t.Name, t.Unprotected)
		} else if !linked {
			continue
		}
		one, err := file.PairLink(x, links.Link{Name: k.Name, Table: k.Table, RemoteTable: cmp.Or(k.RemoteTable, k.Table), From: x.From})
		if err != nil {
			return err
		}
		file.Links = append(file.Links, one.Links...)
	}
	return nil
}
