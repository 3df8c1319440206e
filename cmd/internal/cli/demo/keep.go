package demo

import (
	"context"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/internal/server/console"
)

// protect gives the table that was swapped in an archive and a tested backup of its own.
func (d *demo) protect(ctx context.Context) (string, error) {
	if _, err := d.command(ctx, "archive", "start", "demo", "--to", d.backups()); err != nil {
		return "", err
	}
	if err := d.job(ctx, "backup", "create", "--tables", "demo", "--to", d.backups()); err != nil {
		return "", err
	}
	err := d.job(ctx, "backup", "rehearse", "--from", d.backups())
	return "restored and verified", err
}

// linger says how to reach the clusters, and returns when ctx ends.
func (d *demo) linger(ctx context.Context) {
	fmt.Fprintln(d.out)
	for _, c := range []*demoCluster{d.demoCluster, d.second} {
		if len(c.metas) > 0 {
			fmt.Fprintf(d.out, "Cluster %s\n  web console:  http://%s%s\n", c.name, c.metas[0], console.Path)
			fmt.Fprintf(d.out, "  commands:     pegasus cluster protection --meta %s\n", strings.Join(c.metas, ","))
		}
	}
	fmt.Fprintln(d.out, "\nPress Ctrl-C to stop the clusters and remove their data.")
	<-ctx.Done()
}
