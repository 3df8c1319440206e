package protection

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
)

// sampledObjects is how many files of a table are looked for at each reading. That notices a folder
// whose data was deleted; only pegasus backup verify notices a single file.
const sampledObjects = 4

// base is what is kept of a table in a manifest, to follow its log and to check its files.
type base struct {
	partitions []*manifest.Partition // without their files
	sample     []manifest.File
	damage     string // that the folder's notes or the manifest show
}

// bases caches the bases of the backups that consecutive readings use.
type bases struct {
	noted         []string // damaged objects, sorted
	used, earlier map[manifest.ID]map[int32]*base
}

// begin starts a reading, and forgets what the last one did not use.
func (b *bases) begin(ctx context.Context, s *store.Store) error {
	noted, err := s.NotedDamaged(ctx)
	if err != nil {
		return err
	}
	if slices.Sort(noted); !slices.Equal(noted, b.noted) {
		b.noted, b.used = noted, nil
	}
	b.earlier, b.used = b.used, map[manifest.ID]map[int32]*base{}
	return nil
}

func (b *bases) of(ctx context.Context, s *store.Store, e entry) (*base, error) {
	id := manifest.ID(e.ID)
	if b.used[id] == nil && b.earlier[id] != nil {
		b.used[id] = b.earlier[id]
	}
	if b.used[id] == nil {
		m, err := s.Manifest(ctx, id)
		if unusable(err) {
			return &base{damage: err.Error()}, nil
		} else if err != nil {
			return nil, err
		}
		b.used[id] = map[int32]*base{}
		for i := range m.Tables {
			b.used[id][m.Tables[i].ID] = b.baseOf(&m.Tables[i])
		}
	}
	if found := b.used[id][e.tableID]; found != nil {
		return found, nil
	}
	return &base{damage: "its manifest was replaced"}, nil
}

func (b *bases) baseOf(t *manifest.Table) *base {
	found := new(base)
	var objects []manifest.File
	for _, p := range t.Partitions {
		for _, f := range p.Files {
			if _, noted := slices.BinarySearch(b.noted, f.Object); noted {
				found.damage = fmt.Sprintf("file %s of partition %d was found damaged", f.Name, p.Index)
			}
			if f.Object != "" {
				objects = append(objects, f)
			}
		}
		p.Files = nil
		found.partitions = append(found.partitions, &p)
	}
	for i, n := 0, min(len(objects), sampledObjects); i < n; i++ {
		found.sample = append(found.sample, objects[i*len(objects)/n])
	}
	return found
}

// check says why a base cannot be restored, or "".
func (b *base) check(ctx context.Context, s *store.Store) (damage string, err error) {
	if b.damage != "" {
		return b.damage, nil
	}
	sample := &manifest.Manifest{Tables: []manifest.Table{{Partitions: []manifest.Partition{{Files: b.sample}}}}}
	problems, err := s.Verify(ctx, sample, store.VerifyOptions{Quick: true})
	if len(problems) > 0 {
		p := problems[0]
		return p.Object + ": " + strings.TrimPrefix(p.What, p.Object+": "), nil
	}
	return "", err
}
