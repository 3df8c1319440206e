package server

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/clock"
	"github.com/pegasuskv/pegasus/cmd/internal/config"
	"github.com/pegasuskv/pegasus/cmd/internal/doctor"
)

// DoctorCommand returns `pegasus doctor`.
func DoctorCommand(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check whether this machine can run a node",
		Long: `Check whether this machine can run the node that a configuration describes: fsync
latency, open file limit, memory, free space, ports, certificates, and clock skew against the control plane
members. Without a configuration file the defaults are checked, with the data in the working
directory. The command changes nothing, and exits with status 10 if a check fails.`,
		Example: `  pegasus doctor
  pegasus doctor --config /etc/pegasus/node.yaml -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, _, err := loadServer(cmd)
			if err != nil {
				return err
			}
			return examine(cmd.Context(), a, cfg)
		},
	}
	addServerFlags(cmd)
	return cmd
}

func examine(ctx context.Context, a *app.App, cfg config.Server) error {
	var found app.Findings
	bar := a.Progress("checking", 0)
	doctor.Run(ctx, checksOf(cfg), func(f doctor.Finding) { found = append(found, f); bar.Add(1) })
	bar.Done()
	if err := a.Out.Print(found); err != nil {
		return err
	}
	if found.Has(doctor.Fail) {
		return app.ErrUnhealthy
	}
	return nil
}

func checksOf(cfg config.Server) []doctor.Check {
	dir := cfg.Node.DataDir
	if dir == "" {
		dir = filepath.Join(".", "pegasus-data")
	}
	checks := []doctor.Check{
		configuration(cfg),
		doctor.DataDir(dir),
		doctor.Space(dir),
		doctor.Fsync(dir),
		doctor.OpenFiles(filesNeeded(cfg)),
		doctor.Memory(memoryNeeded(cfg)),
	}
	if nodes := cfg.NodesOnThisMachine(); nodes > 1 {
		checks = append(checks, doctor.SharedMemory(memoryNeeded(cfg), nodes))
	}
	for _, dir := range cfg.Node.DataDirs {
		checks = append(checks, doctor.DataDir(dir), doctor.Space(dir))
	}
	checks = append(checks, portChecks(cfg)...)
	checks = append(checks, securityChecks(cfg)...)
	for _, m := range cfg.Meta.Members {
		if m.ID != cfg.Node.ID {
			checks = append(checks, doctor.Clock("node "+fmt.Sprint(m.ID), cfg.Clock.MaxSkew, func(ctx context.Context) (time.Time, error) {
				return clock.Ask(ctx, m.Client)
			}))
		}
	}
	return checks
}

// configuration is the check of the configuration itself.
func configuration(cfg config.Server) doctor.Check {
	return func(context.Context) doctor.Finding {
		f := doctor.Finding{Check: "configuration", Verdict: doctor.OK, Found: "no problems"}
		if complaints := flatten(cfg.Validate()); len(complaints) > 0 {
			f.Verdict, f.Found = doctor.Warn, fmt.Sprintf("%d problems, the first: %v", len(complaints), complaints[0])
			f.Advice = "list them all: pegasus config lint FILE"
			return f
		}
		machine, _ := config.MachineMemory() // the memory check reports the error
		if warnings := cfg.Warnings(machine); len(warnings) > 0 {
			f.Verdict, f.Found, f.Advice = doctor.Warn, counted(len(warnings), "probable mistake"), strings.Join(warnings, "; ")
		}
		return f
	}
}

// filesNeeded is the most files that a node has open: data files, connections of up to three listeners, and the rest.
func filesNeeded(cfg config.Server) uint64 {
	const rest = 512 // logs, manifests, raft log store, the node-to-node listener
	return uint64(cfg.Storage.TableCacheFiles + 2*cfg.Limits.Connections + rest)
}

// memoryNeeded is what a node's bounded memories take when they are full.
func memoryNeeded(cfg config.Server) uint64 {
	return uint64(cfg.Storage.Sized().ResidentBytes())
}

func portChecks(cfg config.Server) []doctor.Check {
	listeners := [][2]string{{"listen.peer", cfg.Listen.Peer}}
	if cfg.HasRole(config.RoleMeta) {
		listeners = append(listeners, [2]string{"listen.meta", cfg.Listen.Meta})
	}
	if cfg.HasRole(config.RoleData) {
		listeners = append(listeners, [2]string{"listen.data", cfg.Listen.Data})
	}
	var checks []doctor.Check
	var addresses []string
	for _, l := range listeners {
		checks = append(checks, doctor.Port(l[0], l[1]))
		addresses = append(addresses, l[1])
	}
	return append(checks, doctor.OutgoingPorts(addresses...))
}
