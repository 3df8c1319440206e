package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pegasuskv/pegasus/internal/server"
	"github.com/pegasuskv/pegasus/internal/server/doctor"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// startChecks are doctor's checks of the files that a starting node may refuse.
func startChecks(cfg config.Server) (checks []doctor.Check) {
	add := func(check, passed string, refusal func(config.Server) error) {
		checks = append(checks, func(context.Context) doctor.Finding {
			if err := refusal(cfg); err != nil {
				return doctor.Finding{Check: check, Verdict: doctor.Fail, Found: err.Error(), Advice: refusesToStart}
			}
			return doctor.Finding{Check: check, Verdict: doctor.OK, Found: passed}
		})
	}
	if cfg.Node.DataDir != "" {
		add("identity", "the data directory is new, or belongs to this node", server.CheckDataDir)
		if nested := server.Nesting(cfg); nested != "" && server.CheckNesting(cfg) == nil { // it was created by an earlier release
			checks = append(checks, func(context.Context) doctor.Finding {
				return doctor.Finding{Check: "nested directories", Verdict: doctor.Warn, Found: nested,
					Advice: "if tables are missing, the other node may have them: stop this node, and configure the directories of the other"}
			})
		}
	}
	if cfg.Backup.KeyFile != "" || len(cfg.Backup.DecryptionKeyFiles) > 0 || cfg.Security.KerberosKeytabFile != "" || cfg.TLS.Enabled() {
		add("key files", "the node can use them", server.CheckKeys)
	}
	if cfg.Security.AuditFile != "" {
		add("audit log", cfg.Security.AuditFile+" can be written to", server.CheckAuditFile)
	}
	if h := cfg.HDFS; h.ConfDir+h.Keytab+h.KerberosConfig+h.CAFile != "" {
		checks = append(checks, func(context.Context) doctor.Finding { return checkHDFSFiles(h) })
	}
	return checks
}

// checkHDFSFiles opens the files that a node needs only at its first use of HDFS.
func checkHDFSFiles(h config.HDFS) doctor.Finding {
	for _, file := range [][2]string{{"conf_dir", h.ConfDir}, {"keytab", h.Keytab}, {"kerberos_config", h.KerberosConfig}, {"ca_file", h.CAFile}} {
		if err := unix.Access(file[1], unix.R_OK); file[1] != "" && err != nil {
			return doctor.Finding{
				Check: "hdfs files", Verdict: doctor.Fail, Found: fmt.Sprintf("hdfs.%s: %s: %v", file[0], file[1], err),
				Advice: "backups, restores and bulk loads on HDFS fail until the node can read it",
			}
		}
	}
	return doctor.Finding{Check: "hdfs files", Verdict: doctor.OK, Found: "readable; pegasus backup ls tests a login"}
}

const refusesToStart = "the node does not start until this is corrected"

// lookupTimeout bounds the check of one name.
const lookupTimeout = 5 * time.Second

// nameChecks resolve the names by which this node and the control plane are dialled. The checks of
// the ports cover the names in listen.*.
func nameChecks(cfg config.Server) (checks []doctor.Check) {
	if key := "listen.data"; cfg.HasRole(config.RoleData) && config.HasHostName(cfg.DataAddr()) {
		if cfg.Advertise.Data != "" {
			key = "advertise.data"
		}
		checks = append(checks, func(ctx context.Context) doctor.Finding { return checkDataName(ctx, key, cfg.DataAddr()) })
	}
	seen := map[string]bool{}
	add := func(key, address string) {
		if host, _, _ := net.SplitHostPort(address); config.HasHostName(address) && !seen[host] {
			seen[host] = true
			checks = append(checks, func(ctx context.Context) doctor.Finding { return checkName(ctx, key, host) })
		}
	}
	add("advertise.meta", cfg.Advertise.Meta)
	add("advertise.peer", cfg.Advertise.Peer)
	for _, m := range cfg.Meta.Members {
		add("meta.members", m.Client)
		add("meta.members", m.Peer)
	}
	return checks
}

func checkDataName(ctx context.Context, key, address string) doctor.Finding {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	f := doctor.Finding{Check: "name " + key}
	switch addrs, err := server.ResolveIPv4(ctx, address); {
	case errors.Is(err, server.ErrNoIPv4):
		f.Verdict = doctor.Fail
		f.Found = err.Error()
		f.Advice = "give advertise.data an IPv4 address, or a name that has one"
	case err != nil:
		f.Verdict = doctor.Warn
		f.Found = err.Error()
		f.Advice = doctor.WaitsForName
	default:
		f.Verdict, f.Found = doctor.OK, fmt.Sprintf("clients are sent to %s", addrs[0])
	}
	return f
}

func checkName(ctx context.Context, key, host string) doctor.Finding {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	f := doctor.Finding{Check: "name " + key}
	if ips, err := net.DefaultResolver.LookupHost(ctx, host); err != nil {
		f.Verdict = doctor.Warn
		f.Found = err.Error()
		f.Advice = "clients and other nodes cannot connect to this name until it resolves"
	} else {
		f.Verdict, f.Found = doctor.OK, fmt.Sprintf("%s is %s", host, ips[0])
	}
	return f
}
