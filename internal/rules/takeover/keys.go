// Package takeover compares what stays at each of two linked clusters, and what the standby needs in order to take over:
// the nodes' configuration, the CAs of clients, replica counts and mirrors. Its functions are pure, so that pegasus site
// status, pegasus site pair and the metrics agree.
package takeover

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/bytesize"
)

// relation is how a standby's value of a key must relate to the writer's.
type relation struct {
	holds func(writer, standby string) bool
	// private values name paths or networks, so that nodes report only whether they are set.
	private bool
}

var (
	same     = relation{holds: func(w, s string) bool { return w == s }}
	onToo    = relation{holds: func(w, s string) bool { return w != "true" || s == "true" }}
	offToo   = relation{holds: func(w, s string) bool { return w == "true" || s != "true" }}
	setToo   = relation{holds: func(w, s string) bool { return w == "" || s != "" }, private: true}
	bothSet  = relation{holds: same.holds, private: true}
	atLeast  = relation{holds: func(w, s string) bool { return amount(s) >= amount(w) }}
	explicit = relation{holds: func(w, s string) bool { return w == "default" || s != "default" }}
	includes = relation{holds: func(w, s string) bool {
		return w == "" || !slices.ContainsFunc(strings.Split(w, ","), func(name string) bool { return !slices.Contains(strings.Split(s, ","), name) })
	}}
)

// amount reads a number, a size or a duration.
func amount(text string) int64 {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n
	}
	if d, err := time.ParseDuration(text); err == nil {
		return int64(d)
	}
	size, _ := bytesize.Parse(text)
	return int64(size)
}

// comparedKey is a key whose value a takeover depends on.
type comparedKey struct {
	key string
	relation
	// minor is set if applications would keep working, and rows would stay as private as they are.
	minor     bool
	otherwise string // what would happen after a takeover
}

const (
	keyReplicas  = "meta.replicas"
	keyProviders = "protocol.providers"
	keyMode      = "security.mode"
	keyKeytab    = "security.kerberos_keytab_file"
	keyClientCA  = "tls.client_ca_file"
	keyRequired  = "tls.required"
	keyPlaintext = "tls.plaintext_networks"
)

var compared = []comparedKey{
	{keyMode, same, false, "other callers would be allowed or refused"},
	{"tls.cert_file", bothSet, false, "clients would expect another protocol"},
	{keyRequired, same, false, "plaintext would be allowed or refused"},
	{keyPlaintext, setToo, false, "Apache Pegasus clients would be refused"},
	{"tls.allow_plaintext_peers", offToo, false, "anyone could act as a node"},
	{keyKeytab, setToo, false, "clients with Kerberos would be refused"},
	{"security.kerberos_realm", includes, false, "allowed users with short names would be refused"},
	{"export.token_file", setToo, true, "exports would need no token, unless security.mode is enforce"},
	{"backup.key_file", setToo, false, "backups would not be encrypted"},
	{"backup.require_authentication", onToo, false, "forged backups could be restored"},
	{"s3.encryption", explicit, false, "objects would have only the bucket's default encryption"},
	{"limits.write_request_bytes", atLeast, false, "large writes would be refused"},
	{"limits.frame_bytes", atLeast, false, "connections with large frames would be closed"},
	{"listen.host_ports", setToo, true, "the Apache Pegasus collector could not connect"},
	{"protocol.host_ports", same, true, "some Apache Pegasus tools would fail"},
	{keyProviders, includes, true, "Apache Pegasus tools would not find their storage"},
	{keyReplicas, atLeast, true, "tables would have fewer replicas"},
	{"meta.drop_hold", atLeast, true, "dropped tables could not be recalled for as long"},
}

// The keys that are not compared by value, by the reason. A test fails for a key that is in no list.
var (
	// checkedApart have a rule of their own: see clientCAs, and the comparison of grants in package readiness.
	checkedApart = []string{keyClientCA, "security.admins"}

	// inUse may differ. A standby uses them all the time for its links, schedules and feeds, whose failures the status reports.
	inUse = []string{
		"tls.key_file", "tls.ca_file", "tls.server_name", "export.certificate_names",
		"security.storage_urls", "security.secret_files", "security.secret_envs",
		"hdfs.conf_dir", "hdfs.user", "hdfs.principal", "hdfs.keytab", "hdfs.credential_cache", "hdfs.kerberos_config", "hdfs.ca_file",
		"s3.endpoint", "s3.region", "s3.addressing_style", "s3.ca_file", "s3.credentials_file", "s3.profile", "s3.kms_key", "s3.buckets",
		"backup.decryption_key_files",
	}

	// ofTheSite describe a site's machines and network, or pace its work. No request depends on them.
	ofTheSite = []string{
		"cluster.name", "cluster.id",
		"node.id", "node.roles", "node.data_dir", "node.data_dirs", "node.labels", "node.stop_timeout",
		"listen.meta", "listen.data", "listen.peer", "advertise.meta", "advertise.data", "advertise.peer",
		"meta.members", "meta.node_timeout", "meta.repair_delay", "meta.compare_every",
		"balance.by_load", "balance.min_load", "balance.sustain", "balance.cooldown", "balance.bytes_per_hour",
		"raft.tick", "raft.election_ticks", "raft.heartbeat_ticks", "raft.lease_drift_percent", "raft.retain_log_bytes", "clock.max_skew",
		"storage.memory_bytes", "storage.cache_bytes", "storage.memtable_bytes", "storage.table_cache_files", "storage.log_memtable_bytes",
		"storage.log_cache_bytes", "storage.compactions", "storage.scrub_bytes_per_second", "storage.scrub_pause", "storage.slow_sync",
		"snapshot.bytes_per_second", "snapshot.parallel", "export.bytes_per_second", "export.parallel", "load.bytes_per_second", "load.parallel",
		"limits.connections", "limits.background_percent", "limits.link_bytes_per_second", "limits.connection_queue_bytes",
		"limits.listener_queue_bytes", "limits.partition_queue_bytes", "limits.reply_timeout", "limits.peer_queue_bytes",
		"security.audit_file", "security.audit_bytes", "hdfs.replication", "backup.bytes_per_second", "backup.archive_interval",
		"http.pprof", "log.level", "log.format", "log.slow_request",
	}
)

// Classes returns the classes that a key of a node's configuration is in, in words. Every key has exactly one.
func Classes(key string) (classes []string) {
	if slices.ContainsFunc(compared, func(k comparedKey) bool { return k.key == key }) || slices.Contains(checkedApart, key) {
		classes = append(classes, "compared")
	}
	if slices.Contains(inUse, key) {
		classes = append(classes, "in use")
	}
	if slices.Contains(ofTheSite, key) {
		classes = append(classes, "of the site")
	}
	return classes
}

// Values selects what a node reports of its configuration. It reveals no path, network or URL.
func Values(all map[string]string) map[string]string {
	values := map[string]string{}
	for _, k := range compared {
		switch value := all[k.key]; {
		case k.private && value != "":
			values[k.key] = "set"
		case k.key == keyProviders:
			values[k.key] = providerNames(value)
		default:
			values[k.key] = value
		}
	}
	return values
}

func providerNames(list string) string {
	var names []string
	for entry := range strings.SplitSeq(list, ",") {
		if name, _, found := strings.Cut(entry, "="); found {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}
