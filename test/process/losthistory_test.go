package process

import (
	"os"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Nodes 1 and 3 go back to their disks from before a drop. Node 2 returns as it is.
func TestMemberOfALostHistoryIsReplaced(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	f := newFleet(t, 1, 2, 3)
	data := f.rows()
	restartMajority := func(change func(dir string)) {
		for id := 1; id <= 3; id++ {
			f.nodes[id].Kill()
		}
		for _, id := range []int{1, 3} {
			change(f.nodes[id].DataDir)
			f.nodes[id].start()
		}
	}
	restartMajority(func(dir string) { testenv.Must(t, os.CopyFS(dir+".old", os.DirFS(dir))) })
	f.nodes[2].start()
	f.awaitVoters(3)
	f.expect("table drop t --yes", exitOK, "")
	f.awaitVoters(3)
	restartMajority(func(dir string) {
		testenv.Must(t, os.RemoveAll(dir))
		testenv.Must(t, os.Rename(dir+".old", dir))
	})
	f.await("table ls", exitOK, "available")
	f.nodes[2].start()
	f.await("events", exitOK, "node 2 joined the control plane with an empty replica: a majority was started from old disks")
	f.awaitVoters(3)
	data.check()
}
