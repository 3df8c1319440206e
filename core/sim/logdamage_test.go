//suite:norace
package sim

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/logstore"
)

// damageLogs destroys a batch in the raft logs of several nodes, while those have the only copies of some rows.
// Each node loses another row's batch.
func (r *damageRun) damageLogs() {
	if r.w.Err() != nil {
		return
	}
	nodes := slices.Clone(r.c.All())
	r.w.Rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	r.c.quietUntil = r.w.Now() + 40*time.Second // so that no batch has rows of the load
	if _ = r.w.Run(r.w.Now() + 3*time.Second); r.w.Chance(0.5) {
		nodes[0].Stop() // it misses the rows
		nodes = nodes[1:]
	}
	first := len(r.rows)
	for range len(nodes) + 1 {
		r.writeRows(1)
		_ = r.w.Run(r.w.Now() + time.Second)
	}
	members := 0
	for i, n := range nodes {
		if n.Crash(); r.w.Err() == nil && r.destroyBatch(n, r.rows[first+i]) && n.Meta {
			members++
		}
	}
	_ = r.w.Run(r.w.Now() + time.Second)
	if r.c.Heal(); members > 1 {
		r.rebuildMeta()
	}
}

// destroyBatch damages the header of the batch with a row, and follows the advice of a
// store that does not open then.
func (r *damageRun) destroyBatch(n *Node, row input) bool {
	const blockBytes = 4 << 10
	files := n.Disk.FS.MemFS
	names, err := files.List(logDir)
	must(err)
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".seg") }) {
		path := files.PathJoin(logDir, name)
		data, err := n.Disk.content(path)
		must(err)
		at := bytes.Index(data, []byte(row.new[:16]))
		if at < 0 {
			continue
		}
		set := func(b byte) {
			f, err := files.OpenReadWrite(path)
			must(err)
			_, err = f.WriteAt([]byte{b}, int64(at/blockBytes*blockBytes))
			must(cmp.Or(err, f.Sync(), f.Close()))
		}
		set(^data[at/blockBytes*blockBytes])
		store, err := logstore.Open(logDir, logstore.Options{FS: files, ReadOnly: true, MemTableBytes: 1 << 20})
		if errors.Is(err, logstore.ErrCorrupt) {
			r.note("renamed log")
			must(files.Rename(logDir, logDir+".damaged"))
			n.lostData, r.rotten[n] = true, true
			return true
		}
		must(err)
		must(store.Close())
		set(data[at/blockBytes*blockBytes]) // it was the last batch, whose loss only the server notices
	}
	return false
}
