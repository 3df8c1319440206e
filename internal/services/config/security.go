package config

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/basics/localpath"
)

// The values of security.mode.
const (
	ModeOff     = "off"
	ModeLog     = "log"
	ModeEnforce = "enforce"
)

// Security configures authentication, authorization and the audit log.
type Security struct {
	Mode   string   `key:"mode" reload:"true" oneof:"off log enforce" desc:"off allows every request. log allows them too, and writes those that enforce would refuse to the audit log. enforce refuses every request that the caller's roles do not allow. log and enforce need the tls files."`
	Admins []string `key:"admins" reload:"true" example:"[admin]" desc:"Common names of client certificates that have the role admin without a grant, also while the control plane is down."`

	KerberosKeytabFile string `key:"kerberos_keytab_file" example:"/etc/pegasus/pegasus.keytab" desc:"Keytab of the service principal, for Apache Pegasus clients that use Kerberos. It is reread when it changes."`
	KerberosRealm      string `key:"kerberos_realm" reload:"true" example:"EXAMPLE.COM" desc:"Realm whose principals may be listed by their short names in a table's replica_access_controller.allowed_users."`

	StorageURLs []string `key:"storage_urls" reload:"true" example:"[hdfs://nn:8020/pegasus]" desc:"Folders in or below which this node may read and write backups, archives and datasets. If the list is empty, enforce allows none, and the other modes allow all. Data directories are never allowed."`
	SecretFiles []string `key:"secret_files" reload:"true" example:"[/etc/pegasus/links]" desc:"Files, and directories of files, that a link or feed may name as credentials. If the list is empty, enforce allows none, and the other modes allow all."`
	SecretEnvs  []string `key:"secret_envs" reload:"true" example:"[KAFKA_PASSWORD]" desc:"Environment variables that a link or feed may name as credentials. If the list is empty, enforce allows none, and the other modes allow all."`

	AuditFile  string `key:"audit_file" example:"/var/log/pegasus/audit.jsonl" desc:"File of the audit log. By default it is audit.jsonl in node.data_dir, and is written unless security.mode is off."`
	AuditBytes Size   `key:"audit_bytes" min:"1MiB" desc:"Size at which the audit log is rotated. Four older files are kept, as FILE.1 to FILE.4."`
}

// Secured reports whether the node uses TLS and its certificate for requests to the meta and data
// listeners of its own cluster.
func (s Server) Secured() bool {
	return (s.Security.Mode != ModeOff || s.TLS.Required) && !s.TLS.AllowPlaintextPeers
}

// CheckSecurity is the part of Validate that is about the security and tls keys.
func (s Server) CheckSecurity() error {
	var found complaints
	s.checkSecurity(&found)
	return found.err()
}

func (s Server) checkSecurity(found *complaints) {
	t, sec := s.TLS, s.Security
	for _, need := range []struct {
		key string
		set bool
	}{
		{"security.mode", sec.Mode == ModeLog || sec.Mode == ModeEnforce}, {"tls.required", t.Required},
		{"tls.client_ca_file", t.ClientCAFile != ""}, {"tls.allow_plaintext_peers", t.AllowPlaintextPeers},
		{"tls.server_name", t.ServerName != ""},
	} {
		if need.set && !t.Enabled() {
			found.add(need.key, "needs tls.cert_file, tls.key_file and tls.ca_file: pegasus security init creates them")
		}
	}
	if t.AllowPlaintextPeers && (sec.Mode == ModeEnforce || t.Required) {
		found.add("tls.allow_plaintext_peers", "lets anyone act as a node: turn it off before security.mode: enforce and tls.required")
	}
	if sec.Mode == ModeEnforce && len(s.Export.CertificateNames) > 0 {
		found.add("export.certificate_names", "cannot be used with security.mode: enforce, because certificates from tls.ca_file "+
			"are nodes: give other clusters tokens with the role link-peer, and remove their CAs from tls.ca_file")
	}
	if sec.Mode == ModeEnforce && (len(sec.Admins) == 0 || t.ClientCAFile == "") {
		found.add("security.admins", "security.mode: enforce needs at least one name here, and tls.client_ca_file, "+
			"or nobody could repair the cluster without its control plane")
	}
	if t.ClientCAFile != "" && filepath.Clean(t.ClientCAFile) == filepath.Clean(t.CAFile) {
		found.add("tls.client_ca_file", "is the same as tls.ca_file, so every client could act as a node: use a CA of their own for clients")
	}
	for _, network := range t.PlaintextNetworks {
		if _, err := netip.ParsePrefix(network); err != nil {
			found.add("tls.plaintext_networks", "%q is not a network such as 10.1.0.0/16", network)
		}
	}
	for _, url := range sec.StorageURLs {
		found.addError("security.storage_urls", blob.CheckURL(url))
		if strings.Contains(url, "*") {
			found.add("security.storage_urls", "%q: give a folder without *; everything below it is allowed", url)
		}
	}
	for _, path := range sec.SecretFiles {
		if !filepath.IsAbs(localpath.Expand(path)) || strings.Contains(path, "*") {
			found.add("security.secret_files", "%q: give the absolute path of a file or directory, without *", path)
		}
	}
}

// Exposures describes the listeners that other machines can use without authenticating.
func (s Server) Exposures() (found []string) {
	var open []string
	for _, l := range s.Listeners() {
		if l.Name != "peer" && !isLoopback(l.Listen) {
			open = append(open, "listen."+l.Name)
		}
	}
	if len(open) > 0 && s.Security.Mode != ModeEnforce {
		found = append(found, fmt.Sprintf("anyone who can reach %s can read, change and drop every table, because "+
			"security.mode is %s: see docs/security.md", strings.Join(open, " or "), s.Security.Mode))
	}
	switch {
	case isLoopback(s.Listen.Peer):
	case !s.TLS.Enabled():
		found = append(found, "anyone who can reach listen.peer can act as a node, because the tls files are not set: see docs/security.md")
	case s.TLS.AllowPlaintextPeers:
		found = append(found, "anyone who can reach listen.peer can act as a node: turn tls.allow_plaintext_peers off once all nodes have certificates")
	}
	return found
}

func isLoopback(listen string) bool {
	host, _, _ := net.SplitHostPort(listen)
	addr, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && addr.IsLoopback()
}

// Hosts returns the names and addresses by which others dial this node.
func (s Server) Hosts() (hosts []string) {
	addrs := []string{s.PeerAddr()}
	if s.HasRole(RoleMeta) {
		addrs = append(addrs, s.MetaAddr())
	}
	if s.HasRole(RoleData) {
		addrs = append(addrs, s.DataAddr())
	}
	for _, m := range s.Meta.Members {
		if m.ID == s.Node.ID {
			addrs = append(addrs, m.Client, m.Peer)
		}
	}
	for _, addr := range addrs {
		if host, _, err := net.SplitHostPort(addr); err == nil && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}
