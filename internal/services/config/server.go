package config

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// The roles that a node can have.
const (
	RoleMeta = "meta"
	RoleData = "data"
)

// Server is the configuration of `pegasus server`: a process that is a member of the control plane, holds data, or both.
type Server struct {
	Cluster   Cluster   `key:"cluster"`
	Node      Node      `key:"node"`
	Listen    Listen    `key:"listen"`
	Advertise Advertise `key:"advertise"`
	Meta      Meta      `key:"meta"`
	Balance   Balance   `key:"balance"`
	Raft      Raft      `key:"raft"`
	Clock     Clock     `key:"clock"`
	Storage   Storage   `key:"storage"`
	Snapshot  Snapshot  `key:"snapshot"`
	Export    Export    `key:"export"`
	Load      Loads     `key:"load"`
	Limits    Limits    `key:"limits"`
	Protocol  Protocol  `key:"protocol"`
	TLS       TLS       `key:"tls"`
	Security  Security  `key:"security"`
	HDFS      HDFS      `key:"hdfs"`
	S3        S3        `key:"s3"`
	Backup    Backup    `key:"backup"`
	HTTP      HTTP      `key:"http"`
	Log       Log       `key:"log"`
}

// Cluster names the cluster that the node belongs to.
type Cluster struct {
	Name string `key:"name" required:"true" example:"fra1" desc:"Name of the cluster, the same on all its nodes; a node with another name is rejected. Lower-case letters, digits and hyphens."`
	ID   int    `key:"id" min:"1" max:"127" desc:"ID of the cluster, unique among all clusters that may ever exchange data. It is part of every row's timetag and breaks last-write-wins ties. It can never be changed: a node with another ID is rejected."`
}

// Node is what this one process is.
type Node struct {
	ID          uint32        `key:"id" required:"true" min:"1" example:"1" desc:"ID of the node, unique in its cluster. Never reuse it for another machine."`
	Roles       []string      `key:"roles" oneof:"meta data" desc:"Roles of the node: meta is a control plane member (and must be listed in meta.members); data hosts replicas and serves clients."`
	DataDir     string        `key:"data_dir" required:"true" example:"/var/lib/pegasus" desc:"Directory for the node's raft log, replicas and identity. It is created if its parent exists. A new node refuses one that contains another node's directory, or is inside one. Losing it loses the node."`
	DataDirs    []string      `key:"data_dirs" example:"[/mnt/disk1/pegasus, /mnt/disk2/pegasus]" desc:"Directories for replica data, one per disk (default: node.data_dir). New replicas are spread over them, and the replicas of a lost directory are rebuilt. Each is created if its parent exists. The raft log and the control plane stay in node.data_dir."`
	Labels      []string      `key:"labels" example:"[rack=r1]" desc:"Location labels, each NAME=VALUE. The replicas of a partition are spread over different values of site, and then of rack."`
	StopTimeout time.Duration `key:"stop_timeout" min:"0s" desc:"How long a stopping node tries to transfer its leaderships before it shuts down anyway."`
}

// Listen holds the listeners' addresses.
type Listen struct {
	Meta string `key:"meta" desc:"Address of the control plane listener for clients and tools (meta role only)."`
	Data string `key:"data" desc:"Address of the data listener, which serves the client protocol and HTTP (data role only)."`
	Peer string `key:"peer" desc:"Address of the node-to-node listener for raft, snapshots and heartbeats. The tls keys secure it."`

	HostPorts string `key:"host_ports" example:"10.0.0.1:34602" desc:"Address of a second control plane listener, whose answers carry the hp_* fields that the Apache Pegasus collector needs and that admin-cli and pegic fail on (meta role only). It has the TLS, authorization and limits of listen.meta. Empty: none."`
}

// Advertise holds what others are told instead of the listeners' addresses.
type Advertise struct {
	Meta string `key:"meta" example:"10.0.0.1:34601" desc:"HOST:PORT to advertise instead of listen.meta. Required if that is a wildcard address."`
	Data string `key:"data" example:"10.0.0.1:34801" desc:"HOST:PORT to advertise instead of listen.data. Required if that is a wildcard address. The client protocol carries only IPv4 addresses, so a starting node waits until a name resolves, and then follows changes of its address."`
	Peer string `key:"peer" example:"10.0.0.1:34701" desc:"HOST:PORT to advertise instead of listen.peer. Required if that is a wildcard address."`
}

// Meta is the control plane as its members and all other nodes see it.
type Meta struct {
	Members     []Member      `key:"members" reload:"true" required:"true" desc:"The control plane members: one, three or five, with the same list on every node. The list bootstraps a new cluster and tells nodes where to find a running one. To change the members of a running cluster, use pegasus cluster member."`
	Replicas    int           `key:"replicas" min:"1" max:"5" desc:"Default replica count of a new table."`
	NodeTimeout time.Duration `key:"node_timeout" min:"1s" desc:"Time without a heartbeat after which a node is considered dead and gets no new replicas."`
	RepairDelay time.Duration `key:"repair_delay" min:"0s" desc:"How long a node must be dead before its replicas are rebuilt elsewhere. Keep it longer than a restart, or every restart copies data."`
	DropHold    time.Duration `key:"drop_hold" min:"0s" desc:"Default time that a dropped table is retained and can be recalled."`

	CompareEvery time.Duration `key:"compare_every" min:"0s" desc:"How often the rows of each partition's replicas are compared. 0s leaves that to pegasus table verify."`
}

// Raft holds the timing of the raft groups.
type Raft struct {
	Tick              time.Duration `key:"tick" min:"10ms" max:"10s" desc:"Length of a tick, the unit of election timeouts and heartbeats. Use the same value on every node."`
	ElectionTicks     int           `key:"election_ticks" min:"3" max:"100" desc:"Election timeout in ticks, randomized up to twice this value. Use the same value on every node; while values differ, leases follow the shorter timeout."`
	HeartbeatTicks    int           `key:"heartbeat_ticks" min:"1" max:"50" desc:"Ticks between a leader's heartbeats."`
	LeaseDriftPercent int           `key:"lease_drift_percent" min:"1" max:"50" desc:"Maximum difference in rate between the monotonic clocks of two nodes. A leader's lease is shorter than the election timeout by this share and one tick."`
	RetainLogBytes    Size          `key:"retain_log_bytes" min:"1MiB" desc:"Raft log retained per replica for lagging followers. A follower that needs more gets a snapshot."`
}

// Clock bounds what is believed of wall clocks.
type Clock struct {
	MaxSkew time.Duration `key:"max_skew" min:"1ms" max:"1m" desc:"Maximum skew between the wall clocks of two nodes, checked by pegasus doctor. TTLs depend on these clocks."`
}

// Storage holds the budgets of memory and files. They are per node, whatever the number of replicas.
type Storage struct {
	MemoryBytes      Size `key:"memory_bytes" min:"256MiB" auto:"true" desc:"Memory budget of the node's process. The cache and memtable sizes are derived from it unless they are set. auto: half of the machine's memory, or of the cgroup's limit if that is lower. Set it when several nodes share a machine."`
	CacheBytes       Size `key:"cache_bytes" min:"8MiB" auto:"true" desc:"Size of the block cache that all replicas share. auto: three eighths of storage.memory_bytes."`
	MemtableBytes    Size `key:"memtable_bytes" min:"16MiB" auto:"true" desc:"Most unflushed data of all replicas; small tables use less. At the limit, the replica with the oldest unflushed log is flushed. Memtables occupy up to four times as much memory. auto: a sixteenth of storage.memory_bytes, and at most 256MiB per core."`
	TableCacheFiles  int  `key:"table_cache_files" min:"100" auto:"true" desc:"Maximum number of open data files. At most a quarter of the process's limit of open files is used. auto: half of what that limit leaves beside limits.connections and 5,000 replicas, up to 4,096 per GiB of storage.memory_bytes, but at least 4,096."`
	LogMemtableBytes Size `key:"log_memtable_bytes" min:"4MiB" max:"4095MiB" auto:"true" desc:"Memtable size of the raft log store, whose index takes up to a quarter as much. auto: an eighth of storage.memtable_bytes, within 64MiB to 256MiB, but at most 1/32 of storage.memory_bytes."`
	LogCacheBytes    Size `key:"log_cache_bytes" min:"1MiB" auto:"true" desc:"Size of the cache of recent raft entries, which all replicas share for replication and apply. auto: 1/32 of storage.memory_bytes, and at most 64MiB."`
	Compactions      int  `key:"compactions" min:"1" max:"1024" auto:"true" desc:"Compactions that run at a time on this node while they keep up with the writes. Twice as many run when they fall behind, and a replica that would soon stall never waits. auto: half of the cores."`

	ScrubBytesPerSecond Size          `key:"scrub_bytes_per_second" reload:"true" desc:"Rate at which the scrubber reads this node's files to detect latent corruption. 0 disables scrubbing."`
	ScrubPause          time.Duration `key:"scrub_pause" min:"1s" desc:"Pause between two scrubs."`

	SlowSync time.Duration `key:"slow_sync" min:"10ms" desc:"If a raft log write takes this long, or a probe of a data directory twice as long, the node transfers its leaderships away until its writes have been faster for 30 seconds."`
}

// Balance configures balancing by load and disk use. The control plane's leader goes by its own values.
type Balance struct {
	ByLoad       bool          `key:"by_load" desc:"Balance by measured load and disk use, and not only by the numbers of replicas and leaders. Use the same balance keys on all control plane members."`
	MinLoad      int           `key:"min_load" min:"1" desc:"Load below which no node counts as overloaded, in units per second. A read is one unit, a write three at the leader and one at each follower, and each 4 KiB counts as another request."`
	Sustain      time.Duration `key:"sustain" min:"1s" desc:"How long an imbalance between nodes must last before anything is moved."`
	Cooldown     time.Duration `key:"cooldown" min:"1s" desc:"How long balancing leaves a partition alone after moving it for load or disk use."`
	BytesPerHour Size          `key:"bytes_per_hour" min:"1MiB" desc:"Average rate at which the cluster copies replicas for load and disk use. Repairs, drains and balancing by counts are not limited by it."`
}

// Snapshot bounds the transfer of whole replicas.
type Snapshot struct {
	BytesPerSecond Size `key:"bytes_per_second" reload:"true" adaptive:"true" min:"1MiB" desc:"Total rate at which this node sends snapshots. auto: unlimited between idle nodes, and otherwise 64MiB to 640MiB by the foreground latency of sender and receiver; 64MiB to other sites, between disks, and if limits.background_percent is a number."`
	Parallel       int  `key:"parallel" min:"1" max:"64" desc:"Maximum number of snapshots that this node sends concurrently, and likewise that it receives. Further ones wait. A transfer keeps its slot until it ends or stalls for 30 seconds. The control plane has one more slot of its own."`
}

// Backup bounds what backups take of the node.
type Backup struct {
	KeyFile            string   `key:"key_file" example:"/etc/pegasus/backup.key" desc:"File with the key that encrypts backups and decrypts them for restores. Create it with pegasus backup key, and use the same file on every node. If the key is lost, the backups cannot be restored. Without a key, backups are not encrypted. Read at startup."`
	DecryptionKeyFiles []string `key:"decryption_key_files" example:"[/etc/pegasus/backup-2025.key]" desc:"Files with further keys, which only decrypt: earlier keys that backups or archived log still need, and the next key before any node encrypts with it. pegasus backup keys says when one can go. Read at startup."`
	BytesPerSecond     Size     `key:"bytes_per_second" reload:"true" adaptive:"true" desc:"Total rate limit of this node for backup uploads, and likewise for restore downloads. 0: unlimited. auto: unlimited on an idle node, and otherwise 16MiB to 320MiB by foreground latency; 64MiB if limits.background_percent is a number."`

	RequireAuthentication bool `key:"require_authentication" desc:"Refuse backups and archived log that no backup key has authenticated. Without it, whoever can write to a folder can add unencrypted ones. Set it once nothing from before the key or cluster version 3 is needed. Read at startup."`

	ArchiveInterval time.Duration `key:"archive_interval" min:"100ms" max:"20s" desc:"How long a log archive gathers writes into one file. A lost site loses up to this much more. On S3 each file is a paid request."`
}

// Export bounds what other clusters read and write directly on the data listener, beside what Kafka brings them.
type Export struct {
	TokenFile        string   `key:"token_file" example:"/etc/pegasus/link.token" desc:"File with the token that other clusters must present on the data listener for a resync, verification or repair. It is this cluster's token in their links file, and is reread for each request. Without it, anyone who can reach the listener is allowed. With security.mode: enforce, roles decide instead."`
	CertificateNames []string `key:"certificate_names" example:"[links.rome.example]" desc:"Certificate names of other clusters that are accepted instead of the token. The certificates must be signed by a CA in tls.ca_file."`
	BytesPerSecond   Size     `key:"bytes_per_second" reload:"true" min:"64KiB" desc:"Total rate at which this node reads rows for initial syncs, resyncs and verifications. The same limit applies separately to the snapshots and bulk loads of change feeds."`
	Parallel         int      `key:"parallel" min:"1" max:"256" desc:"Maximum number of concurrent sync and verification requests. Further ones are told to retry."`
}

// Loads bound what bulk loads and restores cost a node, beside the work of clients.
type Loads struct {
	BytesPerSecond Size `key:"bytes_per_second" reload:"true" adaptive:"true" min:"1MiB" desc:"Rate limit for reading remote files to prepare a bulk load. The same limit applies separately to copying the prepared files of a bulk load or restore from other nodes. auto: unlimited on an idle node, and otherwise 8MiB to 160MiB by foreground latency; 32MiB if limits.background_percent is a number."`
	Parallel       int  `key:"parallel" min:"1" max:"64" auto:"true" desc:"Maximum number of partitions for which this node prepares files concurrently, and likewise for which it copies files. auto: one per core and per GiB of storage.memory_bytes, whichever is less, within 1 to 8; fewer are prepared while disk space is short."`
}

// Limits bound what one client, one connection and one queue can take. At each of them the answer is an error, never growth.
type Limits struct {
	WriteRequestBytes    Size          `key:"write_request_bytes" min:"1KiB" max:"8MiB" desc:"Maximum size of a write request. A larger one is rejected entirely."`
	FrameBytes           Size          `key:"frame_bytes" min:"64KiB" max:"1GiB" desc:"Maximum frame size of the client protocol. A connection that announces a larger frame is closed. Must exceed limits.write_request_bytes."`
	Connections          int           `key:"connections" min:"10" desc:"Maximum number of connections per listener, or fewer if the process's limit of open files is too low. Further clients are refused; admin requests are still served."`
	BackgroundPercent    int           `key:"background_percent" adaptive:"true" min:"1" max:"100" desc:"Maximum share of this machine's CPU for backups and bulk loads, reduced further when other work needs it. Merging a load with older rows may use the same share again. 100: unlimited. auto: unlimited on an idle node, and otherwise 2.5 to 50 by foreground latency."`
	LinkBytesPerSecond   Size          `key:"link_bytes_per_second" reload:"true" desc:"Rate limit for applying duplicated rows on this node, in bytes of keys and values. 0: unlimited."`
	ConnectionQueueBytes Size          `key:"connection_queue_bytes" min:"64KiB" desc:"Maximum bytes of unanswered requests and unsent responses per connection. At this limit the node stops reading from it until the client reads."`
	ListenerQueueBytes   Size          `key:"listener_queue_bytes" min:"1MiB" auto:"true" desc:"Maximum bytes of unanswered requests and unsent responses per listener. auto: 1/16 of storage.memory_bytes, at most 256MiB."`
	PartitionQueueBytes  Size          `key:"partition_queue_bytes" min:"1MiB" desc:"Limit on the writes that are queued for one partition's raft group. Further ones are rejected as busy."`
	ReplyTimeout         time.Duration `key:"reply_timeout" min:"1s" desc:"A connection whose peer reads nothing for this long is closed."`
	PeerQueueBytes       Size          `key:"peer_queue_bytes" min:"1MiB" desc:"Limit on the raft messages that are queued for one node. Further ones are dropped, and raft retransmits them."`
}

// Protocol holds the variants of the clients' protocol.
type Protocol struct {
	HostPorts bool     `key:"host_ports" desc:"Send the hp_* fields (host names in addition to IPv4 addresses). The Apache Pegasus collector needs them, and admin-cli and pegic fail on them. To serve both, leave this off and set listen.host_ports."`
	Providers []string `key:"providers" example:"[hdfs_zjy=hdfs://nn:8020/pegasus]" desc:"Storage provider names for Apache Pegasus tools, each NAME=ADDRESS. Tools can also pass the address itself."`
}

// TLS secures the listeners. The files are read again when they change.
type TLS struct {
	CertFile string `key:"cert_file" example:"/etc/pegasus/node.crt" desc:"Certificate of this node (PEM), for all listeners. Set all three tls files or none. Without them, node-to-node traffic is neither encrypted nor authenticated."`
	KeyFile  string `key:"key_file" example:"/etc/pegasus/node.key" desc:"Private key of tls.cert_file (PEM)."`
	CAFile   string `key:"ca_file" example:"/etc/pegasus/ca.crt" desc:"CA that signed the certificates of all nodes (PEM). A node without a certificate from it is rejected, and whoever has one is trusted as a node."`

	ServerName string `key:"server_name" example:"nodes.east.example" desc:"Name that the certificates of all nodes have. The node verifies it instead of the address that it dials, so certificates need no IP address. Set it where addresses change, as in Kubernetes, and give clients the same client.server_name."`

	ClientCAFile        string   `key:"client_ca_file" example:"/etc/pegasus/client-ca.crt" desc:"CA that signs the certificates of clients and operators (PEM). It must differ from tls.ca_file."`
	Required            bool     `key:"required" reload:"true" desc:"Refuse plaintext requests on the meta and data listeners, in every security.mode. Only /healthz, /readyz and the clock stay open."`
	PlaintextNetworks   []string `key:"plaintext_networks" reload:"true" example:"[10.1.0.0/16]" desc:"Source networks that tls.required does not apply to, for Apache Pegasus clients, which have no TLS."`
	AllowPlaintextPeers bool     `key:"allow_plaintext_peers" reload:"true" desc:"Also talk to nodes that have no certificate yet. Set it only for the rolling restart that turns TLS on: meanwhile anyone can act as a node."`
}

// Enabled says whether the node-to-node listener is secured.
func (t TLS) Enabled() bool { return t.CertFile != "" && t.KeyFile != "" && t.CAFile != "" }

// HTTP holds what the HTTP side of the listeners serves.
type HTTP struct {
	Pprof bool `key:"pprof" desc:"Serve Go profiles under /debug/pprof/."`
}

// Log holds what is logged, and how.
type Log struct {
	Level       string        `key:"level" reload:"true" oneof:"debug info warn error" desc:"Minimum severity to log."`
	Format      string        `key:"format" oneof:"text json" desc:"Format of the log on standard error: text, or one JSON object per line."`
	SlowRequest time.Duration `key:"slow_request" reload:"true" min:"0s" desc:"Slower requests are logged with the time of each stage; 0s disables this. A table's replica.slow_query_threshold takes precedence."`
}

// DefaultServer returns the configuration of a node before anything was set: what is required is empty.
func DefaultServer() Server {
	return Server{
		Cluster: Cluster{ID: 1},
		Node:    Node{Roles: []string{RoleMeta, RoleData}, StopTimeout: 15 * time.Second},
		Listen:  Listen{Meta: "127.0.0.1:34601", Data: "127.0.0.1:34801", Peer: "127.0.0.1:34701"},
		Meta: Meta{
			Replicas: 3, NodeTimeout: 5 * time.Second, RepairDelay: 5 * time.Minute, DropHold: 7 * 24 * time.Hour,
			CompareEvery: 7 * 24 * time.Hour,
		},
		Raft: Raft{
			Tick: 50 * time.Millisecond, ElectionTicks: 10, HeartbeatTicks: 2, LeaseDriftPercent: 10, RetainLogBytes: 64 << 20,
		},
		Clock: Clock{MaxSkew: 500 * time.Millisecond},
		Storage: Storage{
			SlowSync:            time.Second,
			ScrubBytesPerSecond: 16 << 20, ScrubPause: 24 * time.Hour,
		},
		Balance:  Balance{ByLoad: true, MinLoad: 500, Sustain: 30 * time.Second, Cooldown: 5 * time.Minute, BytesPerHour: 100 << 30},
		Snapshot: Snapshot{BytesPerSecond: Auto, Parallel: 2},
		S3:       defaultS3(),
		Backup:   Backup{BytesPerSecond: Auto, ArchiveInterval: 2 * time.Second},
		Export:   Export{BytesPerSecond: 64 << 20, Parallel: 8},
		Load:     Loads{BytesPerSecond: Auto},
		Limits: Limits{
			WriteRequestBytes: 1 << 20, FrameBytes: 32 << 20, Connections: 10000, ConnectionQueueBytes: 8 << 20,
			PartitionQueueBytes: 32 << 20, ReplyTimeout: 10 * time.Second, PeerQueueBytes: 64 << 20, BackgroundPercent: Auto,
		},
		Security: Security{Mode: ModeOff, AuditBytes: 64 << 20},
		HTTP:     HTTP{Pprof: true},
		Log:      Log{Level: "info", Format: "text", SlowRequest: 100 * time.Millisecond},
	}
}

// HasRole says whether the node has a role.
func (s Server) HasRole(role string) bool { return slices.Contains(s.Node.Roles, role) }

// Labels returns node.labels as a map. Only for a configuration that Validate accepted.
func (s Server) Labels() map[string]string { return byName(s.Node.Labels) }

// Providers returns protocol.providers as a map. Only for a configuration that Validate accepted.
func (s Server) Providers() map[string]string { return byName(s.Protocol.Providers) }

// byName makes a map of a list of NAME=VALUE.
func byName(list []string) map[string]string {
	values := make(map[string]string, len(list))
	for _, entry := range list {
		name, value, _ := strings.Cut(entry, "=")
		values[name] = value
	}
	return values
}

// MetaAddr is what clients and tools are told of the control plane's listener: the advertised address, else the listener's own.
func (s Server) MetaAddr() string { return cmp.Or(s.Advertise.Meta, s.Listen.Meta) }

// DataAddr is what clients are told of the data listener.
func (s Server) DataAddr() string { return cmp.Or(s.Advertise.Data, s.Listen.Data) }

// PeerAddr is what other nodes are told of the node-to-node listener.
func (s Server) PeerAddr() string { return cmp.Or(s.Advertise.Peer, s.Listen.Peer) }
