package set

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/bits"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/seal"
)

const (
	// Format is the version that this package writes. It reads all from 1 on; from 2 on the manifest is sealed.
	Format = 2
	// ManifestName is the file that makes a folder a set.
	ManifestName = "set.json"

	// MaxManifestBytes, MaxPartitions and MaxFileBytes bound what a set may ask of its reader.
	MaxManifestBytes = 64 << 20
	MaxPartitions    = 1 << 16
	MaxFileBytes     = 8 << 30

	maxNameBytes = 256 // of a load id, a table, a cluster
)

// ErrInvalid: the set is not one that can be loaded, and will not become one by waiting.
var ErrInvalid = errors.New("invalid dataset")

// Manifest says what a set holds.
type Manifest struct {
	Format        int         `json:"format"`
	LoadID        string      `json:"load_id"` // names the load: the same one twice changes nothing
	CreatedUnixMS int64       `json:"created_unix_ms"`
	CreatedBy     string      `json:"created_by"`
	ClusterUUID   string      `json:"cluster_uuid"` // the cluster that it is meant for, "" = any
	Table         Table       `json:"table"`
	Rows          uint64      `json:"rows"`
	Bytes         uint64      `json:"bytes"`          // hash keys, sort keys and user data of all rows
	ContentDigest string      `json:"content_digest"` // of all rows, as digest.Sum writes it
	Partitions    []Partition `json:"partitions"`     // one for each index, in order
}

// Table is the table that a set was built for.
type Table struct {
	Name           string `json:"name"`
	PartitionCount int32  `json:"partition_count"` // by which the rows are spread; the table that takes them may have another
}

// Partition lists the files of one partition, in order of their keys.
type Partition struct {
	Index int32  `json:"index"`
	Files []File `json:"files"`
}

// File is a sorted table.
type File struct {
	Name     string `json:"name"`   // below the set's folder
	Bytes    int64  `json:"bytes"`  // of the file
	SHA256   string `json:"sha256"` // of the file, 64 hex digits
	Rows     uint64 `json:"rows"`
	FirstKey Key    `json:"first_key"` // both are in the file
	LastKey  Key    `json:"last_key"`
}

// Key is an encoded key; JSON has it in hex.
type Key []byte

// MarshalText implements encoding.TextMarshaler.
func (k Key) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, k), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (k *Key) UnmarshalText(text []byte) error {
	key, err := hex.AppendDecode(nil, text)
	if err != nil {
		return fmt.Errorf("key %.80q is not in hex", text)
	}
	*k = key
	return nil
}

// Files is the number of files of all partitions.
func (m *Manifest) Files() (n int) {
	for _, p := range m.Partitions {
		n += len(p.Files)
	}
	return n
}

// FileBytes is the size of all files together.
func (m *Manifest) FileBytes() (n int64) {
	for _, p := range m.Partitions {
		for _, f := range p.Files {
			n += f.Bytes
		}
	}
	return n
}

// Digest is the content digest of all rows (digest.Options: Stored and Content).
func (m *Manifest) Digest() (digest.Digest, error) {
	sum, err := digest.ParseSum(m.ContentDigest)
	return digest.Digest{Sum: sum, Rows: m.Rows, Bytes: m.Bytes}, err
}

// CheckCluster says whether the set may be loaded into the cluster with this uuid.
func (m *Manifest) CheckCluster(uuid string) error {
	if m.ClusterUUID != "" && m.ClusterUUID != uuid {
		return fmt.Errorf("%w: %s: it was built for cluster %s, and this is %s: load it there, or build one for this cluster",
			ErrInvalid, ManifestName, m.ClusterUUID, uuid)
	}
	return nil
}

// Read reads the manifest of a set (B1). fs.ErrNotExist if the folder holds none: then the set is not complete, or not one.
func Read(ctx context.Context, store blob.Store) (*Manifest, error) {
	info, err := store.Stat(ctx, ManifestName)
	if errors.Is(err, fs.ErrNotExist) {
		if _, apache := store.Stat(ctx, "bulk_load_info"); apache == nil {
			return nil, fmt.Errorf("%s is a bulk-load folder of Apache Pegasus: convert it with pegasus bulkload build --from-pegasus: %w", store, err)
		}
		return nil, fmt.Errorf("%s has no %s: it is not a bulk-load dataset, or its build did not finish: build it again: %w", store, ManifestName, err)
	}
	if err != nil {
		return nil, err
	}
	if info.Bytes > MaxManifestBytes {
		return nil, fmt.Errorf("%w: %s/%s has %d bytes, more than the %d that a manifest may have", ErrInvalid, store, ManifestName, info.Bytes, MaxManifestBytes)
	}
	data, err := blob.ReadAll(ctx, store, ManifestName, MaxManifestBytes)
	if err != nil {
		return nil, err
	}
	m, err := Parse(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", store, err)
	}
	return m, nil
}

// Parse reads a manifest (B1).
func Parse(data []byte) (*Manifest, error) {
	var version struct {
		Format *int `json:"format"`
	}
	if err := json.Unmarshal(data, &version); err != nil {
		return nil, invalidManifest("%v: it is truncated or changed: copy the dataset again, or rebuild it", err)
	}
	switch {
	case version.Format == nil:
		return nil, invalidManifest("it has no format field: this is not the manifest of a bulk-load dataset")
	case *version.Format > Format:
		return nil, invalidManifest("it has format %d, and this release reads up to format %d: upgrade the cluster, or build the dataset with this release", *version.Format, Format)
	case *version.Format < 1:
		return nil, invalidManifest("it has format %d, and formats start at 1", *version.Format)
	}
	if *version.Format > 1 {
		var err error
		if data, err = seal.Remove(data); err != nil {
			return nil, invalidManifest("%w: copy the dataset again, or rebuild it", err)
		}
	}
	m := new(Manifest)
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(m); err != nil {
		return nil, invalidManifest("%v", err)
	}
	if err := m.check(); err != nil {
		return nil, err
	}
	return m, nil
}

func invalidManifest(format string, args ...any) error {
	return fmt.Errorf("%w: %s: %w", ErrInvalid, ManifestName, fmt.Errorf(format, args...))
}

func (m *Manifest) checkNames() error {
	for _, name := range []struct{ key, value string }{{"load_id", m.LoadID}, {"table.name", m.Table.Name}} {
		if name.value == "" || len(name.value) > maxNameBytes {
			return invalidManifest("%s has %d bytes: want 1 to %d", name.key, len(name.value), maxNameBytes)
		}
	}
	if len(m.ClusterUUID) > maxNameBytes {
		return invalidManifest("cluster_uuid has %d bytes: want at most %d", len(m.ClusterUUID), maxNameBytes)
	}
	return nil
}

func (m *Manifest) check() error {
	if err := m.checkNames(); err != nil {
		return err
	}
	if _, err := m.Digest(); err != nil {
		return invalidManifest("content_digest: %w", err)
	}
	if n := m.Table.PartitionCount; n < 1 || n > MaxPartitions || int(n) != len(m.Partitions) {
		return invalidManifest("table.partition_count is %d, and %d partitions are listed: want the same, from 1 to %d", n, len(m.Partitions), MaxPartitions)
	}
	return m.checkPartitions()
}

func (m *Manifest) checkPartitions() error {
	names := map[string]bool{ManifestName: true}
	var rows uint64
	for i, p := range m.Partitions {
		if int(p.Index) != i {
			return invalidManifest("partitions[%d] has index %d: want one for each index, in order", i, p.Index)
		}
		var last Key
		for _, f := range p.Files {
			if err := m.checkFile(p.Index, f, last); err != nil {
				return invalidManifest("file %.200q of partition %d: %w", f.Name, i, err)
			}
			if names[f.Name] {
				return invalidManifest("file %q is listed twice", f.Name)
			}
			names[f.Name], last = true, f.LastKey
			sum, carry := bits.Add64(rows, f.Rows, 0)
			if carry != 0 {
				return invalidManifest("file %q: the total row count overflows", f.Name)
			}
			rows = sum
		}
	}
	if rows != m.Rows {
		return invalidManifest("rows is %d, and its files have %d", m.Rows, rows)
	}
	return nil
}

// checkFile holds for a file of a partition whose file before it ends with the key last.
func (m *Manifest) checkFile(partition int32, f File, last Key) error {
	if err := blob.CheckName(f.Name); err != nil {
		return err
	}
	if f.Bytes < 1 || f.Bytes > MaxFileBytes {
		return fmt.Errorf("bytes is %d: want 1 to %d", f.Bytes, int64(MaxFileBytes))
	}
	if sum, err := hex.DecodeString(f.SHA256); err != nil || len(sum) != 32 {
		return fmt.Errorf("sha256 %.80q: want 64 hex digits", f.SHA256)
	}
	for _, key := range []Key{f.FirstKey, f.LastKey} {
		if err := m.checkKey(partition, key); err != nil {
			return err
		}
	}
	switch order := bytes.Compare(f.FirstKey, f.LastKey); {
	case f.Rows == 0:
		return errors.New("it has no rows: leave it out")
	case order > 0, order == 0 && f.Rows != 1:
		return fmt.Errorf("a row count of %d contradicts first_key %x and last_key %x", f.Rows, clip(f.FirstKey), clip(f.LastKey))
	case last != nil && bytes.Compare(f.FirstKey, last) <= 0:
		return fmt.Errorf("it begins with key %x, which is not above %x, the last one of the file before it: files of a partition must not overlap, "+
			"and are listed in order", clip(f.FirstKey), clip(last))
	}
	return nil
}

// checkKey says whether a key can be one of a partition.
func (m *Manifest) checkKey(partition int32, key []byte) error {
	if _, _, err := keys.Split(key); err != nil {
		return fmt.Errorf("key %x: %w", clip(key), err)
	}
	if p := keys.PartitionOf(keys.RouteHash(key), m.Table.PartitionCount); p != partition {
		return fmt.Errorf("key %x belongs to partition %d of %d, not %d", clip(key), p, m.Table.PartitionCount, partition)
	}
	return nil
}

// clip shortens a key for a message.
func clip(key []byte) []byte { return key[:min(len(key), 64)] }
