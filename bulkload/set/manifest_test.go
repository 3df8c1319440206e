package set

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/seal"
)

// partitionKeys are the first keys, in order, that belong to each partition of a table of two.
var partitionKeys = func() (all [2][]Key) {
	for i := 0; len(all[0]) < 500 || len(all[1]) < 500; i++ {
		key := keys.Encode(fmt.Appendf(nil, "user%06d", i), []byte("name"))
		p := keys.PartitionOf(keys.RouteHash(key), 2)
		all[p] = append(all[p], key)
	}
	return all
}()

// keyOf returns the n-th key of a partition.
func keyOf(partition int32, n int) Key { return bytes.Clone(partitionKeys[partition][n]) }

func validManifest() *Manifest {
	sum := strings.Repeat("ab", 32)
	return &Manifest{
		Format: Format, LoadID: "load-1", Table: Table{Name: "users", PartitionCount: 2}, Rows: 5, Bytes: 100, ContentDigest: strings.Repeat("0", 32),
		Partitions: []Partition{
			{Index: 0, Files: []File{
				{Name: "data/00000/000001.sst", Bytes: 900, SHA256: sum, Rows: 3, FirstKey: keyOf(0, 0), LastKey: keyOf(0, 2)},
				{Name: "data/00000/000002.sst", Bytes: 900, SHA256: sum, Rows: 2, FirstKey: keyOf(0, 3), LastKey: keyOf(0, 4)},
			}},
			{Index: 1},
		},
	}
}

// hostile holds every way in which a manifest alone can be wrong, with a part of what is said of it.
var hostile = map[string]struct {
	change func(m *Manifest)
	want   string
}{
	"newer format":        {func(m *Manifest) { m.Format = 3 }, "upgrade"},
	"no format":           {func(m *Manifest) { m.Format = 0 }, "formats start at 1"},
	"no load id":          {func(m *Manifest) { m.LoadID = "" }, "load_id"},
	"long table name":     {func(m *Manifest) { m.Table.Name = strings.Repeat("x", 1000) }, "table.name"},
	"long cluster uuid":   {func(m *Manifest) { m.ClusterUUID = strings.Repeat("x", 1000) }, "cluster_uuid"},
	"no digest":           {func(m *Manifest) { m.ContentDigest = "" }, "content_digest"},
	"partition count":     {func(m *Manifest) { m.Table.PartitionCount = 1 << 30 }, "partition_count"},
	"no partitions":       {func(m *Manifest) { m.Table.PartitionCount, m.Partitions = 0, nil }, "partition_count"},
	"partition twice":     {func(m *Manifest) { m.Partitions[1].Index = 0 }, "partitions[1]"},
	"rows":                {func(m *Manifest) { m.Rows++ }, "rows is 6"},
	"path outside":        {func(m *Manifest) { m.Partitions[0].Files[1].Name = "../../etc/passwd" }, "../../etc/passwd"},
	"the manifest itself": {func(m *Manifest) { m.Partitions[0].Files[1].Name = ManifestName }, "twice"},
	"file twice":          {func(m *Manifest) { m.Partitions[0].Files[1].Name = m.Partitions[0].Files[0].Name }, "000001.sst"},
	"negative size":       {func(m *Manifest) { m.Partitions[0].Files[1].Bytes = -1 }, "000002.sst"},
	"huge size":           {func(m *Manifest) { m.Partitions[0].Files[1].Bytes = 1 << 62 }, "000002.sst"},
	"hash":                {func(m *Manifest) { m.Partitions[0].Files[1].SHA256 = "abcd" }, "000002.sst"},
	"empty file":          {func(m *Manifest) { m.Partitions[0].Files[1].Rows = 0 }, "000002.sst"},
	"too many rows":       {func(m *Manifest) { m.Partitions[0].Files[0].Rows = 1<<64 - 1 }, "000002.sst"},
	"files overlap":       {func(m *Manifest) { m.Partitions[0].Files[1].FirstKey = keyOf(0, 2) }, "000002.sst"},
	"files out of order":  {func(m *Manifest) { f := m.Partitions[0].Files; f[0], f[1] = f[1], f[0] }, "000001.sst"},
	"range upside down":   {func(m *Manifest) { f := &m.Partitions[0].Files[1]; f.FirstKey, f.LastKey = f.LastKey, f.FirstKey }, "000002.sst"},
	"other partition":     {func(m *Manifest) { m.Partitions[0].Files[1].LastKey = keyOf(1, 5) }, "belongs to partition 1"},
	"own record":          {func(m *Manifest) { m.Partitions[0].Files[1].LastKey = keys.Own("applied") }, "000002.sst"},
	"no key":              {func(m *Manifest) { m.Partitions[0].Files[0].FirstKey = nil }, "000001.sst"},
}

func TestManifest(t *testing.T) {
	if _, err := Parse(marshal(t, validManifest())); err != nil {
		t.Errorf("a good manifest: %v", err)
	}
	for name, c := range hostile {
		m := validManifest()
		c.change(m)
		_, err := Parse(marshal(t, m))
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), ManifestName) {
			t.Errorf("%s: got %v, want ErrInvalid with %q", name, err, c.want)
		}
	}
}

func TestManifestText(t *testing.T) {
	m := validManifest()
	m.Format = 1 // without a seal, which would tell first
	good := string(marshal(t, m))
	for name, text := range map[string]string{
		"empty":         "",
		"not JSON":      "hello",
		"another JSON":  `{"a": 1}`,
		"truncated":     good[:len(good)/2],
		"text behind":   good + "x",
		"unknown field": strings.Replace(good, `"load_id"`, `"delete_all":true,"load_id"`, 1),
		"key not hex":   strings.Replace(good, `"first_key":"`, `"first_key":"zz`, 1),
	} {
		if _, err := Parse([]byte(text)); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", name, err)
		}
	}
}

// Sets of the first format, whose manifests are not sealed, stay readable. Of later ones every change is found: also of what nothing else
// depends on, such as the name of the load, by which a second one is told from the first.
func TestSeal(t *testing.T) {
	m := validManifest()
	m.Format = 1
	if got, err := Parse(marshal(t, m)); err != nil || got.LoadID != m.LoadID {
		t.Errorf("the first format: %v", err)
	}
	sealed := marshal(t, validManifest())
	for _, bad := range [][]byte{
		bytes.Replace(sealed, []byte("load-1"), []byte("load-2"), 1),
		bytes.Replace(sealed, []byte(`"format":2`), []byte(`"format":1`), 1),
		bytes.TrimSuffix(sealed, []byte("\n")),
	} {
		if _, err := Parse(bad); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", bad, err)
		}
	}
}

func TestCluster(t *testing.T) {
	m := validManifest()
	if err := m.CheckCluster("a"); err != nil {
		t.Errorf("a set for any cluster: %v", err)
	}
	m.ClusterUUID = "b"
	if err := m.CheckCluster("a"); !errors.Is(err, ErrInvalid) {
		t.Errorf("a set for another cluster: %v", err)
	}
}

func FuzzParse(f *testing.F) {
	m := validManifest()
	m.Format = 1 // what is not sealed can be changed
	good, err := json.Marshal(m)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add([]byte(`{"format":1,"partitions":[{}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := Parse(data)
		if err != nil {
			if !errors.Is(err, ErrInvalid) {
				t.Errorf("not ErrInvalid: %v", err)
			}
			return
		}
		if again, err := Parse(marshal(t, m)); err != nil || again.Rows != m.Rows {
			t.Errorf("what was read cannot be written and read again: %v", err)
		}
	})
}

func marshal(t *testing.T, m *Manifest) []byte {
	t.Helper()
	data, err := json.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	if m.Format > 1 {
		data = seal.Add(data)
	}
	return data
}
