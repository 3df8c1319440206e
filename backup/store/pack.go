package store

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/blob"
)

const (
	// packBytes bounds a new pack. The reader of one partition loads each of its packs whole.
	packBytes = 1 << 20
	// tinyBytes take less of a manifest inline than as a reference to a pack.
	tinyBytes = 128
	// fewBytes are not worth an object, if they are all the small files of a backup.
	fewBytes = 32 << 10
)

// Pack moves the small inline files of a manifest into packs: objects that hold several files. It returns
// the new ones, without Bytes. The manifest may then need format 6.
//
// earlier are backups that the caller has pinned, newest first. A file that is unchanged since then stays in
// its pack, if that is worth keeping. The manifest may also have packed files of theirs, which Has has confirmed.
// Every pack that stays is read, because damage to one would affect many partitions. The error is ErrDamaged
// only after such damage was noted, so that a new Writer avoids the pack.
func (w *Writer) Pack(ctx context.Context, m *manifest.Manifest, earlier []*manifest.Manifest) (Uploaded, error) {
	ctx, cancel, err := w.store.under(ctx, w.pin)
	if err != nil {
		return Uploaded{}, err
	}
	defer cancel()
	*m = *m.Clone() // it shares files with its sources
	var damaged error
	for _, pack := range earlierPacks(m, earlier) {
		problems, err := w.reuse(ctx, pack)
		if len(problems) > 0 && err == nil {
			damaged, err = fmt.Errorf("%s: %w", problems[0].Object, ErrDamaged), w.store.NoteDamaged(ctx, problems...)
		}
		if err != nil {
			return Uploaded{}, fmt.Errorf("reuse a pack in %s: %w", w.store, err)
		}
	}
	if damaged != nil {
		return Uploaded{}, damaged
	}
	return w.packInline(ctx, m)
}

// packable leaves CURRENT inline, because its ciphertext depends on the manifest's authentication (B6).
func packable(f *manifest.File) bool {
	return f.Object == "" && f.Bytes > tinyBytes && f.Name != "CURRENT"
}

// earlierPack is a pack that may hold files of a new backup.
type earlierPack struct {
	whole *manifest.File
	files []packedFile
	// exact forbids unused bytes. They are over a week old, or may be rows of a table that the new backup lacks.
	exact bool
}

// packedFile is a file of the new backup, and its namesake in an earlier pack.
type packedFile struct {
	now *manifest.File
	was manifest.File
}

// earlierPacks returns the packs that the files of m are in or may be in, by name and size.
func earlierPacks(m *manifest.Manifest, earlier []*manifest.Manifest) map[string]*earlierPack {
	packs, tables := map[string]*earlierPack{}, map[int32]*manifest.Table{}
	for i := range m.Tables {
		tables[m.Tables[i].ID] = &m.Tables[i]
	}
	wanted := maps.Clone(tables)
	for _, e := range earlier {
		exact := !e.ID.SameWeek(m.ID) || slices.ContainsFunc(e.Tables, func(t manifest.Table) bool { return tables[t.ID] == nil })
		for _, old := range e.Tables {
			t := wanted[old.ID]
			if t == nil {
				continue
			}
			delete(wanted, old.ID)
			for i, p := range t.Partitions { // the child of a split has its parent's files
				for _, f := range namesakes(p.Files, old.Partitions[i%len(old.Partitions)].Files) {
					key := fmt.Sprint(f.was.Object, " ", f.was.PackBytes)
					if packs[key] == nil {
						packs[key] = &earlierPack{whole: f.was.Whole()}
					}
					pack := packs[key]
					pack.files, pack.exact = append(pack.files, f), pack.exact || exact
				}
			}
		}
	}
	return packs
}

// namesakes pairs the small files of a partition with the packed ones of the same name and size that it had.
func namesakes(files, before []manifest.File) (pairs []packedFile) {
	packed := map[string]manifest.File{}
	for _, f := range before {
		if f.PackBytes != 0 {
			packed[f.Name] = f
		}
	}
	for i := range files {
		if f := &files[i]; f.PackBytes != 0 {
			pairs = append(pairs, packedFile{f, *f})
		} else if was := packed[f.Name]; packable(f) && was.Bytes == f.Bytes {
			pairs = append(pairs, packedFile{f, was})
		}
	}
	return pairs
}

// worthKeeping bounds the packs of a backup to twice the bytes that it uses of them.
func (p *earlierPack) worthKeeping(usedBytes int64) bool {
	return usedBytes == p.whole.Bytes || !p.exact && 2*usedBytes >= p.whole.Bytes
}

// reuse points the unchanged files to a pack that is worth keeping, and makes all files of another one inline.
func (w *Writer) reuse(ctx context.Context, p *earlierPack) ([]Problem, error) {
	if !slices.ContainsFunc(p.files, func(f packedFile) bool { return f.now.PackBytes != 0 }) {
		id, known := w.store.KeyOf(p.whole)
		if there, err := w.Has(ctx, []manifest.File{*p.whole}); !there || !known || id != w.store.KeyID() {
			return nil, err
		}
	}
	content, err := w.store.objects.readPack(ctx, p.whole)
	if err != nil { // Verify tells damage from an outage
		problems, verifyErr := w.store.Verify(ctx, asBackup(&manifest.Kept{Files: []manifest.File{*p.whole}}), VerifyOptions{})
		if len(problems) > 0 || verifyErr != nil {
			return problems, verifyErr
		}
		if content, err = w.store.objects.readPack(ctx, p.whole); err != nil {
			return nil, fmt.Errorf("%w: a pack is readable only at times: %v", blob.ErrUnavailable, err)
		}
	}
	of := func(f packedFile) []byte { return content[f.was.Offset:][:f.was.Bytes] }
	same := slices.DeleteFunc(p.files, func(f packedFile) bool { return f.now.PackBytes == 0 && !bytes.Equal(f.now.Inline, of(f)) })
	used, seen := int64(0), map[int64]bool{}
	for _, f := range same {
		if !seen[f.was.Offset] {
			used, seen[f.was.Offset] = used+f.was.Bytes, true
		}
	}
	for _, f := range same {
		*f.now = f.was
		if !p.worthKeeping(used) {
			*f.now = manifest.File{Name: f.was.Name, Bytes: f.was.Bytes, Inline: bytes.Clone(of(f))}
		}
	}
	return nil, nil
}

// packInline stores the packable files in new packs, in the manifest's order, which keeps partitions together.
func (w *Writer) packInline(ctx context.Context, m *manifest.Manifest) (sum Uploaded, _ error) {
	var files []*manifest.File
	small := int64(0)
	for f := range m.Files {
		if packable(f) {
			files = append(files, f)
		}
		if packable(f) || f.PackBytes != 0 {
			small += f.Bytes
		}
	}
	for small > fewBytes && len(files) > 0 {
		var content []byte
		offsets, n := map[string]int64{}, 0 // by content: partitions have equal files
		for ; n < len(files) && len(content)+len(files[n].Inline) <= packBytes; n++ {
			if _, has := offsets[string(files[n].Inline)]; !has {
				offsets[string(files[n].Inline)] = int64(len(content))
				content = append(content, files[n].Inline...)
			}
		}
		pack, err := w.storePack(ctx, content)
		if err != nil {
			return sum, fmt.Errorf("store a pack in %s: %w", w.store, err)
		}
		sum = sum.Add(w.count(&pack))
		for _, f := range files[:n] {
			f.Object = pack.Object
			f.SHA256 = pack.SHA256
			f.XXH64 = pack.XXH64
			f.PackBytes = pack.Bytes
			f.Offset, f.Inline = offsets[string(f.Inline)], nil
		}
		files = files[n:]
	}
	sum.Bytes = 0
	return sum, nil
}

func (w *Writer) storePack(ctx context.Context, content []byte) (manifest.File, error) {
	sums, err := hashAll(ctx, bytes.NewReader(content), nil)
	pack := manifest.File{Bytes: int64(len(content)), SHA256: sums.sha256, XXH64: sums.xxh64}
	if err == nil {
		pack.Object, err = w.place(ctx, pack, blob.Bytes(content))
	}
	return pack, err
}
