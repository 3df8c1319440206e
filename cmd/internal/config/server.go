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
	Raft      Raft      `key:"raft"`
	Clock     Clock     `key:"clock"`
	Storage   Storage   `key:"storage"`
	Snapshot  Snapshot  `key:"snapshot"`
	Export    Export    `key:"export"`
	Load      Loads     `key:"load"`
	Limits    Limits    `key:"limits"`
	Protocol  Protocol  `key:"protocol"`
	TLS       TLS       `key:"tls"`
	HDFS      HDFS      `key:"hdfs"`
	Backup    Backup    `key:"backup"`
	HTTP      HTTP      `key:"http"`
	Log       Log       `key:"log"`
}

// Cluster names the cluster that the node belongs to.
type Cluster struct {
	Name string `key:"name" required:"true" example:"fra1" desc:"Name of the cluster, the same on all of its nodes: nodes of another name are refused. Lower-case letters, digits and hyphens."`
	ID   int    `key:"id" min:"1" max:"127" desc:"Number of the cluster among all that may ever exchange data. It is part of every row's timetag and decides between writes of the same instant, so no two of these clusters may share it, and it is never changed: a node with another id is refused."`
}

// Node is what this one process is.
type Node struct {
	ID          uint32        `key:"id" required:"true" min:"1" example:"1" desc:"Number of the node, unique in its cluster and never given to another machine."`
	Roles       []string      `key:"roles" oneof:"meta data" desc:"What the node does: meta is a member of the control plane (and must be listed in meta.members), data holds replicas and serves clients."`
	DataDir     string        `key:"data_dir" required:"true" example:"/var/lib/pegasus" desc:"Directory of everything the node keeps: raft log, replicas, identity. It is created when its parent exists. Losing it is losing the node."`
	DataDirs    []string      `key:"data_dirs" example:"[/mnt/disk1/pegasus, /mnt/disk2/pegasus]" desc:"Directories for the rows, each on a disk of its own; none: node.data_dir. New replicas are spread over them; losing one is losing its replicas, which are made anew. Each is created when its parent exists. The raft log stays in node.data_dir, and so does the control plane."`
	Labels      []string      `key:"labels" example:"[rack=r1]" desc:"Where the node stands, each as NAME=VALUE. Replicas of a partition are spread over different values of rack."`
	StopTimeout time.Duration `key:"stop_timeout" min:"0s" desc:"How long a stopping node tries to hand its leaderships to other nodes before it closes anyway."`
}

// Listen holds the three listeners' addresses.
type Listen struct {
	Meta string `key:"meta" desc:"Address of the control plane's listener for clients and tools (only with the meta role)."`
	Data string `key:"data" desc:"Address of the data listener: the clients' protocol and HTTP (only with the data role)."`
	Peer string `key:"peer" desc:"Address of the node-to-node listener: raft, snapshots, heartbeats. See tls for securing it."`
}

// Advertise holds what others are told instead of the listeners' addresses.
type Advertise struct {
	Meta string `key:"meta" example:"10.0.0.1:34601" desc:"HOST:PORT that others are told instead of listen.meta; needed when that is a wildcard address."`
	Data string `key:"data" example:"10.0.0.1:34801" desc:"HOST:PORT that clients are told instead of listen.data; needed when that is a wildcard address. A name is resolved to IPv4 at start, because the clients' protocol carries IPv4 addresses."`
	Peer string `key:"peer" example:"10.0.0.1:34701" desc:"HOST:PORT that other nodes are told instead of listen.peer; needed when that is a wildcard address."`
}

// Meta is the control plane as its members and all other nodes see it.
type Meta struct {
	Members     []Member      `key:"members" reload:"true" required:"true" desc:"The members of the control plane, the same list on every node. One, three or five. It forms a new cluster and tells nodes where to find a running one; change the members of that with pegasus cluster member."`
	Replicas    int           `key:"replicas" min:"1" max:"5" desc:"Replicas of a new table that does not say how many it wants."`
	NodeTimeout time.Duration `key:"node_timeout" min:"1s" desc:"A node that was not heard for this long counts as dead: it gets no new replicas."`
	RepairDelay time.Duration `key:"repair_delay" min:"0s" desc:"How long a node must be dead before its replicas are made anew elsewhere. Longer than a restart takes, or every restart copies data."`
	DropHold    time.Duration `key:"drop_hold" min:"0s" desc:"How long the data of a dropped table is kept, to be recalled, when the drop does not say."`
}

// Raft holds the timing of the raft groups.
type Raft struct {
	Tick              time.Duration `key:"tick" min:"10ms" max:"10s" desc:"Length of a tick, the unit that elections and heartbeats are counted in. It should be the same on every node."`
	ElectionTicks     int           `key:"election_ticks" min:"3" max:"100" desc:"Ticks without a leader's heartbeat before a follower asks to be elected (randomised up to twice of it). It should be the same on every node; while it differs, leases follow the shorter time-out."`
	HeartbeatTicks    int           `key:"heartbeat_ticks" min:"1" max:"50" desc:"Ticks between a leader's heartbeats."`
	LeaseDriftPercent int           `key:"lease_drift_percent" min:"1" max:"50" desc:"By how much the monotonic clocks of two nodes may run at different speeds. A leader's lease is shorter than the election time-out by this share, and by one tick."`
	RetainLogBytes    Size          `key:"retain_log_bytes" min:"1MiB" desc:"Raft log kept per replica for followers that fell behind; one that needs more gets a snapshot."`
}

// Clock bounds what is believed of wall clocks.
type Clock struct {
	MaxSkew time.Duration `key:"max_skew" min:"1ms" max:"1m" desc:"How far the wall clocks of two nodes may be apart: pegasus doctor complains beyond it. Time to live is counted by these clocks."`
}

// Storage holds the budgets of memory and files. They are per node, whatever the number of replicas.
type Storage struct {
	CacheBytes       Size `key:"cache_bytes" min:"8MiB" desc:"Block cache of all replicas together."`
	MemtableBytes    Size `key:"memtable_bytes" min:"16MiB" desc:"Memory for rows that are not in files yet, of all replicas together. At this bound the replica that holds the log back the longest is flushed."`
	TableCacheFiles  int  `key:"table_cache_files" min:"100" desc:"Data files kept open at the same time."`
	LogMemtableBytes Size `key:"log_memtable_bytes" min:"4MiB" desc:"Memtable of the raft log store."`
	LogCacheBytes    Size `key:"log_cache_bytes" min:"1MiB" desc:"Memory for the newest raft entries of all replicas together: what followers and apply read."`

	ScrubBytesPerSecond Size          `key:"scrub_bytes_per_second" reload:"true" desc:"Speed at which this node reads through its files for damage that nobody has met yet; 0 does not."`
	ScrubPause          time.Duration `key:"scrub_pause" min:"1s" desc:"Time between the end of one such reading and the next."`

	SlowSync time.Duration `key:"slow_sync" min:"10ms" desc:"A node whose raft log takes this long to write, or longer, gives its leaderships to other nodes, until it has not for half a minute."`
}

// Snapshot bounds the transfer of whole replicas.
type Snapshot struct {
	BytesPerSecond Size `key:"bytes_per_second" reload:"true" min:"1MiB" desc:"Speed at which this node sends snapshots, all together."`
	Parallel       int  `key:"parallel" min:"1" max:"64" desc:"Snapshots that this node sends at the same time."`
}

// Backup bounds what backups take of the node.
type Backup struct {
	KeyFile        string `key:"key_file" example:"/etc/pegasus/backup.key" desc:"Key that backups are encrypted with, and that restores need: made by pegasus backup key, the same file on every node. Without it the rows are lost. None: backups are not encrypted. It is read at start."`
	BytesPerSecond Size   `key:"bytes_per_second" reload:"true" desc:"What the node writes to remote files for all backups together, and reads from them for all restores together. 0: as fast as it goes."`
}

// Export bounds what other clusters read and write directly on the data listener, beside what Kafka brings them.
type Export struct {
	TokenFile        string   `key:"token_file" example:"/etc/pegasus/link.token" desc:"File with the token that other clusters have to show on the data listener to seed from this cluster, to verify or to repair: the token of this cluster in their links file. It is read anew for each request. None: whoever reaches the listener may."`
	CertificateNames []string `key:"certificate_names" example:"[links.rome.example]" desc:"Names of certificates that do in place of the token: of other clusters, signed by an authority in tls.ca_file."`
	BytesPerSecond   Size     `key:"bytes_per_second" reload:"true" min:"64KiB" desc:"What the node reads for all seeds and verifications together."`
	Parallel         int      `key:"parallel" min:"1" max:"256" desc:"Such requests that the node answers at the same time; the next one is told to come back."`
}

// Loads bound what bulk loads and restores cost a node, beside the work of clients.
type Loads struct {
	BytesPerSecond Size `key:"bytes_per_second" reload:"true" min:"1MiB" desc:"What this node reads per second of remote files to make the files of loads, and again as much of files that other nodes have made."`
	Parallel       int  `key:"parallel" min:"1" max:"64" desc:"Partitions that this node makes files for at the same time, and partitions that it copies files for."`
}

// Limits bound what one client, one connection and one queue can take. At each of them the answer is an error, never growth.
type Limits struct {
	WriteRequestBytes    Size          `key:"write_request_bytes" min:"1KiB" max:"8MiB" desc:"Largest write request. A larger one is refused as a whole."`
	FrameBytes           Size          `key:"frame_bytes" min:"64KiB" max:"1GiB" desc:"Largest frame of the clients' protocol; a connection that announces a larger one is closed. Must exceed limits.write_request_bytes."`
	Connections          int           `key:"connections" min:"10" desc:"Connections that a listener holds at the same time; more are closed at once."`
	BackgroundPercent    int           `key:"background_percent" min:"1" max:"100" desc:"Share of this machine's processors that the work of backups and bulk loads may take, so that clients do not feel it: less where other work wants them as well. Merging the rows of a load with older ones may take as much again. 100: no limit."`
	LinkBytesPerSecond   Size          `key:"link_bytes_per_second" reload:"true" desc:"What this node applies per second of what links bring, in bytes of keys and values, beside the work of clients. 0: as fast as it goes."`
	ConnectionQueueBytes Size          `key:"connection_queue_bytes" min:"64KiB" desc:"Requests not answered and answers not sent of one connection. At this bound nothing more is read from it until the client reads."`
	ListenerQueueBytes   Size          `key:"listener_queue_bytes" min:"1MiB" desc:"The same over all connections of a listener."`
	PartitionQueueBytes  Size          `key:"partition_queue_bytes" min:"1MiB" desc:"Writes of one partition that wait for its raft group. More are refused as busy."`
	ReplyTimeout         time.Duration `key:"reply_timeout" min:"1s" desc:"A connection that takes nothing of what is sent to it for this long is closed."`
	PeerQueueBytes       Size          `key:"peer_queue_bytes" min:"1MiB" desc:"Raft messages that wait for one node. More are dropped; raft sends them again."`
}

// Protocol holds the variants of the clients' protocol.
type Protocol struct {
	HostPorts bool     `key:"host_ports" desc:"Send the hp_* fields (names beside IPv4 addresses). The newest clients want them, clients built before them stumble over them."`
	Providers []string `key:"providers" example:"[hdfs_zjy=hdfs://nn:8020/pegasus]" desc:"Folders of remote files by the names that tools of Apache Pegasus call their providers, each as NAME=ADDRESS. They can name the address itself, too."`
}

// TLS secures the node-to-node listener. The files are read again when they change.
type TLS struct {
	CertFile string `key:"cert_file" example:"/etc/pegasus/node.crt" desc:"Certificate of this node, PEM: for the node-to-node listener, and for HTTP over TLS on the others. All three files or none: without them node-to-node traffic is neither encrypted nor authenticated."`
	KeyFile  string `key:"key_file" example:"/etc/pegasus/node.key" desc:"Private key of tls.cert_file, PEM."`
	CAFile   string `key:"ca_file" example:"/etc/pegasus/ca.crt" desc:"Authority that signed the certificates of all nodes, PEM. A node without a certificate of it is refused."`
}

// Enabled says whether the node-to-node listener is secured.
func (t TLS) Enabled() bool { return t.CertFile != "" && t.KeyFile != "" && t.CAFile != "" }

// HTTP holds what the HTTP side of the listeners serves.
type HTTP struct {
	Pprof bool `key:"pprof" desc:"Serve profiles below /debug/pprof/."`
}

// Log holds what is logged, and how.
type Log struct {
	Level       string        `key:"level" reload:"true" oneof:"debug info warn error" desc:"Least severity that is logged."`
	Format      string        `key:"format" oneof:"text json" desc:"One line of text or one JSON object per log line, on standard error."`
	SlowRequest time.Duration `key:"slow_request" reload:"true" min:"0s" desc:"Requests that take longer are logged with the time of each stage; 0s logs none. A table's replica.slow_query_threshold goes before it."`
}

// DefaultServer returns the configuration of a node before anything was set: what is required is empty.
func DefaultServer() Server {
	return Server{
		Cluster: Cluster{ID: 1},
		Node:    Node{Roles: []string{RoleMeta, RoleData}, StopTimeout: 15 * time.Second},
		Listen:  Listen{Meta: "127.0.0.1:34601", Data: "127.0.0.1:34801", Peer: "127.0.0.1:34701"},
		Meta: Meta{
			Replicas: 3, NodeTimeout: 5 * time.Second, RepairDelay: 5 * time.Minute, DropHold: 7 * 24 * time.Hour,
		},
		Raft: Raft{
			Tick: 50 * time.Millisecond, ElectionTicks: 10, HeartbeatTicks: 2, LeaseDriftPercent: 10, RetainLogBytes: 64 << 20,
		},
		Clock: Clock{MaxSkew: 500 * time.Millisecond},
		Storage: Storage{
			CacheBytes: 256 << 20, MemtableBytes: 256 << 20, TableCacheFiles: 4096,
			LogMemtableBytes: 64 << 20, LogCacheBytes: 64 << 20, SlowSync: time.Second,
			ScrubBytesPerSecond: 16 << 20, ScrubPause: 24 * time.Hour,
		},
		Snapshot: Snapshot{BytesPerSecond: 64 << 20, Parallel: 2},
		Backup:   Backup{BytesPerSecond: 64 << 20},
		Export:   Export{BytesPerSecond: 64 << 20, Parallel: 8},
		Load:     Loads{BytesPerSecond: 32 << 20, Parallel: 1},
		Limits: Limits{
			WriteRequestBytes: 1 << 20, FrameBytes: 32 << 20, Connections: 10000, ConnectionQueueBytes: 8 << 20,
			ListenerQueueBytes: 256 << 20, PartitionQueueBytes: 32 << 20, ReplyTimeout: 10 * time.Second, PeerQueueBytes: 64 << 20, BackgroundPercent: 10,
		},
		HTTP: HTTP{Pprof: true},
		Log:  Log{Level: "info", Format: "text", SlowRequest: 100 * time.Millisecond},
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
