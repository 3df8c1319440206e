package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/server/clock"
	"github.com/pegasuskv/pegasus/internal/server/descriptors"
	"github.com/pegasuskv/pegasus/internal/server/doctor"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/storage/inspect"
)

// DoctorCommand returns `pegasus doctor`.
func DoctorCommand(a *app.App) *cobra.Command {
	var folders []string
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check whether this machine can run a node",
		Long: `Check whether this machine can run the node that a configuration describes: fsync
latency, open file limit, memory, free space, ports, host names, key files, certificates, the data
directory's identity, and the control plane members' clocks and sites. Without a configuration
file the defaults are checked, with the data in the working directory. The command exits with status 10
if a check fails. It changes nothing, except that --storage writes and removes a file of 8 MiB.`,
		Example: `  pegasus doctor
  pegasus doctor --dev
  pegasus doctor --config /etc/pegasus/node.yaml -o json
  pegasus doctor --config /etc/pegasus/node.yaml --storage s3://backups/east`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, _, err := loadServer(cmd)
			if err != nil {
				return app.Usagef("%w", err)
			}
			if err := app.CheckURLs(folders); err != nil {
				return err
			}
			checks := checksOf(cfg, cmd.Flag("config").Value.String() != "" || isDev(cmd))
			return examine(cmd.Context(), a, append(checks, storageChecks(cfg, folders)...))
		},
	}
	addServerFlags(cmd)
	cmd.Flags().StringArrayVar(&folders, "storage", nil, "`URL` of a backup folder to test with the node's credentials; repeatable")
	return cmd
}

func examine(ctx context.Context, a *app.App, checks []doctor.Check) error {
	var found app.Findings
	bar := a.Progress("checking", 0)
	doctor.Run(ctx, checks, func(f doctor.Finding) { found = append(found, f); bar.Add(1) })
	bar.Done()
	if err := a.Out.Print(found); err != nil {
		return err
	}
	if found.Has(doctor.Fail) {
		return app.ErrUnhealthy
	}
	return nil
}

func checksOf(cfg config.Server, complete bool) []doctor.Check {
	dir := cfg.Node.DataDir
	if dir == "" {
		dir = devServer().Node.DataDir
	}
	checks := []doctor.Check{
		configuration(cfg, complete),
		doctor.DataDir(dir),
		doctor.Space(dir),
		doctor.Fsync(dir),
		doctor.OpenFiles(cfg, descriptors.Limit(), countReplicas(dir, cfg.Node.DataDirs)),
		doctor.Memory(memoryNeeded(cfg)),
	}
	if nodes := cfg.NodesOnThisMachine(); nodes > 1 {
		checks = append(checks, doctor.SharedMemory(memoryNeeded(cfg), nodes))
	}
	for _, dir := range cfg.Node.DataDirs {
		checks = append(checks, doctor.DataDir(dir), doctor.Space(dir))
	}
	checks = slices.Concat(checks, startChecks(cfg), portChecks(cfg), nameChecks(cfg), securityChecks(cfg))
	for _, m := range cfg.Meta.Members {
		if m.ID != cfg.Node.ID {
			checks = append(checks, doctor.Clock("node "+fmt.Sprint(m.ID), cfg.Clock.MaxSkew, func(ctx context.Context) (time.Time, error) {
				return clock.Ask(ctx, m.Client)
			}))
		}
	}
	if self := (admin.Node{ID: uint32(cfg.Node.ID), Labels: cfg.Labels()}); spread.SiteOf(self.Labels) != "" && len(cfg.Meta.Members) > 0 {
		checks = append(checks, doctor.ControlPlaneSites(self, ownCluster(cfg)))
	}
	return checks
}

// ownCluster reaches the control plane with the node's certificate.
func ownCluster(cfg config.Server) admin.Cluster {
	t := cfg.TLS
	own := direct.Options{
		Name: cfg.Cluster.Name, Secured: cfg.Secured(),
		TLS: links.TLS{CAFile: t.CAFile, CertFile: t.CertFile, KeyFile: t.KeyFile, ServerName: t.ServerName},
	}
	for _, m := range cfg.Meta.Members {
		own.Metas = append(own.Metas, m.Client)
	}
	return own.Control(5 * time.Second)
}

// configuration is the check of the configuration itself. Without a file, the required keys may be
// missing: the caller asks only about the machine.
func configuration(cfg config.Server, complete bool) doctor.Check {
	return func(context.Context) doctor.Finding {
		f := doctor.Finding{Check: "configuration", Verdict: doctor.OK, Found: "no problems"}
		if complaints := flatten(cfg.Validate()); len(complaints) > 0 {
			wrong := slices.IndexFunc(complaints, func(err error) bool { return complete || !errors.Is(err, config.ErrNotSet) })
			f.Verdict = doctor.Warn
			if wrong >= 0 {
				f.Verdict = doctor.Fail
			}
			f.Found = fmt.Sprintf("%s, such as %v", units.Plural(len(complaints), "problem"), complaints[max(wrong, 0)])
			f.Advice = "list them all: pegasus config lint FILE"
			return f
		}
		machine, _ := config.MachineMemory() // the memory check reports the error
		if warnings := cfg.Warnings(machine); len(warnings) > 0 {
			f.Verdict = doctor.Warn
			f.Found = units.Plural(len(warnings), "probable mistake")
			f.Advice = strings.Join(warnings, "; ")
		}
		return f
	}
}

// countReplicas counts the replicas' folders in the data directories.
func countReplicas(dir string, more []string) (n int) {
	more = slices.DeleteFunc(slices.Clone(more), func(other string) bool { return filepath.Clean(other) == filepath.Clean(dir) })
	for _, dir := range append(more, filepath.Join(dir, "replicas")) {
		entries, _ := os.ReadDir(dir) // other checks report a directory that cannot be read
		n += len(slices.DeleteFunc(entries, func(e os.DirEntry) bool { return !e.IsDir() }))
	}
	return n
}

// memoryNeeded is what a node's bounded memories take when they are full.
func memoryNeeded(cfg config.Server) uint64 {
	return uint64(cfg.Storage.Sized().ResidentBytes())
}

func portChecks(cfg config.Server) (checks []doctor.Check) {
	running := cfg.Node.DataDir == "" || isLocked(cfg.Node.DataDir)
	var addresses []string
	for _, l := range cfg.Listeners() {
		checks = append(checks, doctor.Port("listen."+l.Name, l.Listen, running))
		addresses = append(addresses, l.Listen)
	}
	if cfg.Node.DataDir != "" && running {
		checks = append(checks, func(context.Context) doctor.Finding {
			return doctor.Finding{
				Check: "lock", Verdict: doctor.Warn, Found: cfg.Node.DataDir + " is in use",
				Advice: "this is expected if the node is running; a second process does not start there",
			}
		})
	}
	return append(checks, doctor.OutgoingPorts(addresses...))
}

// isLocked reports whether a node or pegasus debug runs in a data directory.
func isLocked(dir string) bool {
	d, err := inspect.Open(dir)
	if err == nil {
		_ = d.Close() // nothing was written
	}
	return errors.Is(err, inspect.ErrInUse)
}
