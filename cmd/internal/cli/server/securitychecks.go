package server

import (
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/server"
	"github.com/pegasuskv/pegasus/internal/server/doctor"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// securityChecks are doctor's checks of the listeners and certificates.
func securityChecks(cfg config.Server) []doctor.Check {
	checks := []doctor.Check{func(context.Context) doctor.Finding {
		f := doctor.Finding{Check: "authentication", Verdict: doctor.OK, Found: "no unauthenticated listener beyond loopback"}
		if open := cfg.Exposures(); len(open) > 0 {
			f.Verdict = doctor.Warn
			f.Found = strings.Join(open, "; ")
			f.Advice = "pegasus security init writes a secured configuration"
		}
		return f
	}}
	if cfg.TLS.Enabled() {
		checks = append(checks, func(ctx context.Context) doctor.Finding { return checkCertificates(ctx, cfg) })
	}
	return checks
}

func checkCertificates(ctx context.Context, cfg config.Server) doctor.Finding {
	const renew = "pegasus security cert NAME --hosts HOST,ADDRESS issues a node's certificate"
	f := doctor.Finding{Check: "certificates", Verdict: doctor.Fail, Advice: renew}
	t := cfg.TLS
	own, err := pki.Open(pki.Files{CertFile: t.CertFile, KeyFile: t.KeyFile, CAFile: t.CAFile})
	if err == nil && t.ClientCAFile != "" {
		if err = pki.CheckDisjoint(t.CAFile, t.ClientCAFile); err != nil {
			f.Advice = "give clients a CA of their own, or they can act as nodes"
		}
	}
	if err == nil {
		err = own.VerifyOwn()
	}
	if err != nil {
		f.Found = err.Error()
		return f
	}
	f.Verdict = doctor.Warn
	certs, err := pki.Certificates(t.CertFile)
	if err != nil {
		f.Found = err.Error()
		return f
	}
	for _, host := range verifiedNames(ctx, cfg) {
		if certs[0].VerifyHostname(host) != nil {
			f.Found = fmt.Sprintf("%s does not name %s, so connections to that address fail", t.CertFile, host)
			// In other modes clients may use plaintext, but peers never do.
			if peer, _, _ := net.SplitHostPort(cfg.PeerAddr()); cfg.Secured() || host == peer || t.ServerName != "" {
				f.Verdict = doctor.Fail
			}
			return f
		}
	}
	expiry, ca := own.Expiry()
	if ca.Before(expiry) {
		expiry = ca
	}
	f.Found = "valid until " + expiry.UTC().Format(time.DateOnly)
	if time.Until(expiry) > pki.RenewWithin {
		f.Verdict, f.Advice = doctor.OK, ""
	}
	return f
}

// verifiedNames are those that others look for in this node's certificate.
func verifiedNames(ctx context.Context, cfg config.Server) []string {
	if cfg.TLS.ServerName != "" {
		return []string{cfg.TLS.ServerName}
	}
	hosts := cfg.Hosts()
	if !cfg.HasRole(config.RoleData) {
		return hosts
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if addrs, err := server.ResolveIPv4(ctx, cfg.DataAddr()); err == nil { // the check of the name reports an error
		hosts = append(hosts, addrs[0].Addr().String()) // clients are routed to this address
	}
	return hosts
}
