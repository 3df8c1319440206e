package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/audit"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/server/metrics"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/guard"
	"github.com/pegasuskv/pegasus/internal/services/kerberos"
	"github.com/pegasuskv/pegasus/internal/services/linker"
	"github.com/pegasuskv/pegasus/internal/shared/endpoint"
)

// auditFile is the default audit log, in the data directory.
const auditFile = "audit.jsonl"

// security is what protects the meta and data listeners, and the backups.
type security struct {
	cfg            *config.Server // at the start
	archiveFolders func() []string
	log            *slog.Logger

	backupKey *store.Key // nil: backups are not encrypted
	guard     *guard.Guard
	audit     *audit.Log
	own       *pki.Keyring       // nil without the tls files
	clientCAs *pki.Keyring       // nil without tls.client_ca_file
	kerberos  *kerberos.Acceptor // nil without a keytab

	node           pki.Node
	peers          linker.Refusals
	keptFolders    atomic.Pointer[[]string] // see keepArchives
	plaintextPeers atomic.Bool              // tls.allow_plaintext_peers
	confirmed      atomic.Int64             // Unix milliseconds at which the snapshot was last known to be current
}

func (sec *security) backupKeys() *metaapi.BackupKeys {
	return &metaapi.BackupKeys{Encrypts: sec.backupKey.ID(), Decrypts: sec.backupKey.IDs()}
}

// openKeys reads the backup key, the keytab and certificates, so that a mistake in them stops the start.
func (sec *security) openKeys() (err error) {
	if _, err = store.ReadKey(sec.cfg.Backup.KeyFile); err != nil {
		return fmt.Errorf("backup.key_file: %w", err)
	}
	if sec.backupKey, err = store.ReadKeyRing(sec.cfg.Backup.KeyFile, sec.cfg.Backup.DecryptionKeyFiles...); err != nil {
		return fmt.Errorf("backup.decryption_key_files: %w", err)
	}
	if sec.cfg.Backup.RequireAuthentication {
		if sec.backupKey, err = sec.backupKey.RequiringAuthentication(); err != nil {
			return fmt.Errorf("backup.require_authentication: %w: set backup.key_file", err)
		}
	}
	t := sec.cfg.TLS
	sec.plaintextPeers.Store(t.AllowPlaintextPeers)
	if path := sec.cfg.Security.KerberosKeytabFile; path != "" {
		if sec.kerberos, err = kerberos.Open(path); err != nil {
			return fmt.Errorf("security.kerberos_keytab_file: %w", err)
		}
	}
	if !t.Enabled() {
		return nil
	}
	sec.own, err = pki.Open(pki.Files{CertFile: t.CertFile, KeyFile: t.KeyFile, CAFile: t.CAFile})
	if err != nil && sec.cfg.Security.Mode == config.ModeOff && t.ClientCAFile == "" {
		if err := sec.certificates().Check(); err != nil {
			return fmt.Errorf("tls: %w", err)
		}
		sec.log.Warn("the tls files have a problem: fix it, and restart the node before changing security.mode", "error", err)
		return nil // a node that authenticates no clients may run with, say, an expired certificate
	} else if err != nil {
		return fmt.Errorf("tls: %w", err)
	}
	if t.ClientCAFile == "" {
		return nil
	}
	if err := sec.own.VerifyOwn(); err != nil {
		return fmt.Errorf("tls.cert_file: %w: issue one with pegasus security cert --hosts", err)
	}
	if err := pki.CheckDisjoint(t.CAFile, t.ClientCAFile); err != nil {
		return fmt.Errorf("tls.client_ca_file: %w: every client could act as a node; use a CA of their own for clients", err)
	}
	if sec.clientCAs, err = pki.Open(pki.Files{CAFile: t.ClientCAFile}); err != nil {
		return fmt.Errorf("tls.client_ca_file: %w", err)
	}
	return nil
}

// openGuard needs the data directory and the control plane.
func (s *Server) openGuard() error {
	cfg, sec := s.cfg.Security, &s.security
	sec.audit = audit.New(audit.Options{
		Path: cmp.Or(cfg.AuditFile, s.path(auditFile)), MaxBytes: int64(cfg.AuditBytes), Node: s.cfg.Node.ID, Logger: s.log,
	})
	if cfg.AuditFile != "" {
		if err := sec.audit.Check(); err != nil {
			return auditFileError(err)
		}
	}
	s.grants = &grants{self: keys.NodeID(s.cfg.Node.ID), meta: s.meta, book: s.book, peers: s.transport, security: sec}
	denials := metrics.NewDenials(s.registry)
	opts := guard.Options{Kerberos: sec.kerberos, Denied: denials.Count, Record: func(e audit.Entry) {
		if isAudited(sec.guard.Config()) {
			sec.audit.Record(e)
		}
	}}
	if s.meta != nil {
		opts.Control = s.meta
		endpoint.Grants.Serve(s.transport, s.grants.serveSnapshot)
	}
	sec.guard = guard.New(s.cfg, opts)
	sec.node = pki.Node{Keys: sec.own, StoredCA: sec.storedCA, StoredMetas: sec.storedMetas}
	sec.peers.Node, s.remotes.Node = &sec.node, &sec.node
	sec.guard.SetAuthorities(poolOf(sec.own), poolOf(sec.clientCAs))
	sec.confirmed.Store(s.started.UnixMilli())
	s.registry.MustRegister(metrics.Security(s.security.metrics))
	s.live.onReload(func(cfg config.Server) {
		sec.plaintextPeers.Store(cfg.TLS.AllowPlaintextPeers)
		sec.guard.SetConfig(cfg)
		for _, exposure := range cfg.Exposures() {
			s.log.Warn(exposure)
		}
	})
	return nil
}

// certificates are this node's, nil if it has none.
func (sec *security) certificates() *transport.TLSOptions {
	if sec.cfg.TLS.CertFile == "" {
		return nil
	}
	return &transport.TLSOptions{
		CertFile: sec.cfg.TLS.CertFile, KeyFile: sec.cfg.TLS.KeyFile, CAFile: sec.cfg.TLS.CAFile, ServerName: sec.cfg.TLS.ServerName,
	}
}

func auditFileError(err error) error {
	return fmt.Errorf("security.audit_file: %w: create its directory, and let the node write there", err)
}

// poolOf returns the current CAs. The pointer changes only when they do.
func poolOf(k *pki.Keyring) *x509.CertPool {
	if k == nil {
		return nil
	}
	_, pool := k.Current()
	return pool
}

// listenerTLS is for the meta and data listeners, nil without a certificate. A certificate is only
// requested: the guard verifies it, so that it can audit a refusal and tell the client why.
func (sec *security) listenerTLS() *tls.Config {
	if sec.own == nil {
		if files := sec.certificates(); files != nil {
			return transport.ServerTLS(*files, sec.log)
		}
		return nil
	}
	base := sec.own.ServerConfig()
	base.DynamicRecordSizingDisabled = true // small first records only help browsers
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c, err := base.GetConfigForClient(hello)
		if err == nil && sec.clientCAs != nil {
			c.ClientAuth, c.ClientCAs = tls.RequestClientCert, nil
		}
		return c, err
	}}
}

// checkCAsEvery is how soon a change of the CA files reaches open connections.
const checkCAsEvery = time.Second

func (sec *security) run(ctx context.Context, g *errgroup.Group, reportCertificate func(why string, rejected bool)) {
	if sec.own != nil {
		g.Go(func() error { sec.watchCertificate(ctx, reportCertificate); return nil })
	}
	g.Go(func() error { return sec.audit.Run(ctx) })
	g.Go(func() error {
		for sec.own != nil && retry.Sleep(ctx, checkCAsEvery) == nil {
			sec.guard.SetAuthorities(poolOf(sec.own), poolOf(sec.clientCAs))
		}
		return nil
	})
}

// expiries returns when the certificates in use expire, by their configuration keys.
func (sec *security) expiries() map[string]time.Time {
	at := map[string]time.Time{}
	if sec.own != nil {
		at["tls.cert_file"], at["tls.ca_file"] = sec.own.Expiry()
	}
	if sec.clientCAs != nil {
		_, at["tls.client_ca_file"] = sec.clientCAs.Expiry()
	}
	return at
}

func (sec *security) snapshotAge() time.Duration {
	return time.Since(time.UnixMilli(sec.confirmed.Load()))
}

func (sec *security) metrics() metrics.SecurityState {
	return metrics.SecurityState{
		Mode: sec.guard.Config().Security.Mode, Expiries: sec.expiries(), PolicyAge: sec.snapshotAge(), AuditDropped: sec.audit.Dropped(),
		PeerRefusals: sec.peers.All(),
	}
}

// staleSnapshot is the age from which health warns that a node's grants may be outdated.
const staleSnapshot = time.Minute

func (sec *security) status() *admin.NodeSecurity {
	cfg := sec.guard.Config()
	status := &admin.NodeSecurity{Mode: cfg.Security.Mode, Admins: cfg.Security.Admins, KerberosRealm: cfg.Security.KerberosRealm, Warnings: cfg.Exposures()}
	warn := func(format string, args ...any) {
		status.Warnings = append(status.Warnings, fmt.Sprintf(format, args...))
	}
	expiries := sec.expiries()
	for _, key := range slices.Sorted(maps.Keys(expiries)) {
		if at := expiries[key]; time.Until(at) < pki.RenewWithin {
			warn("%s expires on %s: replace it as docs/security.md describes", key, at.UTC().Format(time.DateOnly))
		}
	}
	for _, k := range []*pki.Keyring{sec.own, sec.clientCAs} {
		if k != nil && k.Err() != nil {
			warn("%v", k.Err())
		}
	}
	if sec.clientCAs != nil {
		if err := pki.CheckDisjoint(cfg.TLS.CAFile, cfg.TLS.ClientCAFile); err != nil {
			warn("clients may be able to act as nodes: %v", err)
		}
	}
	if sec.kerberos != nil && sec.kerberos.Err() != nil {
		warn("security.kerberos_keytab_file: %v", sec.kerberos.Err())
	}
	if cfg.Security.Mode != config.ModeOff && sec.snapshotAge() > staleSnapshot {
		warn("grants and tokens have not been confirmed by the control plane for over %v, so revocations may not apply", staleSnapshot)
	}
	for _, remote := range slices.Sorted(maps.Keys(sec.peers.All())) {
		warn("cluster %s does not accept the credentials of its links: see pegasus link status", remote)
	}
	for _, folder := range sec.archiveFolders() {
		if cfg.Security.Mode != config.ModeOff && !sec.guard.Lists(folder) {
			warn("the log archive in %s is outside security.storage_urls, so security.mode: enforce stops it", folder)
		}
	}
	if kept := sec.keptFolders.Load(); kept != nil {
		for _, folder := range *kept {
			warn("%s", keptFolderWarning(folder))
		}
	}
	snapshot := sec.guard.Snapshot()
	if snapshot == nil {
		return status
	}
	status.PolicyRevision = snapshot.Policy.Revision
	for _, remote := range slices.Sorted(maps.Keys(snapshot.NodeCAs)) {
		if err := sec.forLinks().CheckCA(remote, snapshot.NodeCAs[remote]); err != nil {
			warn("%v", err)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(snapshot.Tables)) {
		if t := snapshot.Tables[id]; len(t.AllowedUsers) > 0 && cfg.Security.Mode != config.ModeEnforce {
			warn("table %s sets %s, which protects nothing unless security.mode is enforce", t.Name, access.AllowedUsersEnv)
			break
		}
	}
	return status
}

// checkReload refuses reloadable keys that depend on others which need a restart. Applied alone,
// they would lock everyone out.
func (sec *security) checkReload(merged config.Server) error {
	if err := merged.CheckSecurity(); err != nil {
		return err
	}
	if merged.Security.Mode != config.ModeOff && sec.own == nil {
		return errors.New("security.mode: the tls files had a problem when the node started: fix them, and restart the node")
	}
	return nil
}

// keepArchives adds to a reloaded security.storage_urls the folders of the running log archives that
// it has dropped. A typo would otherwise stop them, and leave a gap that no backup can fill.
func (sec *security) keepArchives(old config.Server, next *config.Server) {
	var kept []string
	changed := !slices.Equal(old.Security.StorageURLs, next.Security.StorageURLs)
	for _, folder := range sec.archiveFolders() {
		if changed && guard.Allows(&old, folder) && !guard.Allows(next, folder) {
			kept = append(kept, folder)
			sec.log.Error(keptFolderWarning(folder))
		}
	}
	next.Security.StorageURLs = slices.Concat(next.Security.StorageURLs, kept)
	sec.keptFolders.Store(&kept)
}

func keptFolderWarning(folder string) string {
	return "the log archive in " + folder + " is outside security.storage_urls, and runs only until the node restarts: " +
		"correct the list, or run pegasus archive stop, and send SIGHUP again"
}

// auditReload records changes of the keys that decide who may do what, also the one that turns the
// audit log off.
func (sec *security) auditReload(old, next config.Server) {
	var changes []string
	after := config.Fields(next)
	for i, f := range config.Fields(old) {
		if section, _, _ := strings.Cut(f.Key, "."); (section == "security" || section == "tls") && f.Value() != after[i].Value() {
			changes = append(changes, fmt.Sprintf("%s: %q -> %q", f.Key, f.Value(), after[i].Value()))
		}
	}
	if len(changes) > 0 && (isAudited(&old) || isAudited(&next)) {
		sec.audit.Record(audit.Entry{From: "SIGHUP", Action: "reload", Request: strings.Join(changes, "; "), Result: audit.OK})
	}
}

func isAudited(cfg *config.Server) bool {
	return cfg.Security.AuditFile != "" || cfg.Security.Mode != config.ModeOff
}
