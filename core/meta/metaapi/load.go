package metaapi

import "github.com/pegasuskv/pegasus/core/keys"

// Load is the client traffic of a partition per second, smoothed by its leader.
type Load struct {
	Reads      int64 `json:"reads,omitempty"`
	Writes     int64 `json:"writes,omitempty"`
	ReadBytes  int64 `json:"read_bytes,omitempty"`
	WriteBytes int64 `json:"write_bytes,omitempty"`
}

// DiskMove orders a node to move one of its followers to another of its disks.
type DiskMove struct {
	Replica keys.ReplicaID `json:"replica"`
	Dir     string         `json:"dir"` // as in Disk
}
