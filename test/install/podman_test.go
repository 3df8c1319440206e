//go:build release

package install

import (
	"context"
	"os"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// A node runs with the restrictions of the chart's pods, stops cleanly, and keeps its rows in a volume.
func TestImageRunsUnderPodman(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	need(t, "podman", "runc")
	image := buildImage(t)
	dir, err := os.MkdirTemp("/tmp", "podman-") // Podman limits the length of --runroot
	must(t, err)
	podman := func(args ...string) []string {
		return slices.Concat([]string{"podman", "--runtime", "runc", "--root", dir + "/store", "--runroot", dir + "/run", "--tmpdir", dir + "/tmp",
			"--storage-driver", "vfs", "--cgroup-manager", "cgroupfs", "--events-backend", "none"}, args)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(try(append([]string{"sh", "-c", `"$@" 2>&1`, "sh"}, podman("logs", "node")...)...))
		}
		run(t, podman("rm", "--force", "--ignore", "node")...)
		run(t, podman("system", "prune", "--all", "--volumes", "--force")...) // the files may belong to other users
		must(t, os.RemoveAll(dir))
	})
	pegasus := func(args ...string) []string { return append(podman("exec", "node", "pegasus"), args...) }
	start := func() {
		// Podman's default limits can exceed those of the machine.
		run(t, podman("run", "--detach", "--replace", "--name", "node", "--pull", "never", "--network", "none", "--log-driver", "k8s-file",
			"--ulimit", "nofile=4096:4096", "--ulimit", "nproc=4096:4096", "--read-only", "--cap-drop", "all",
			"--security-opt", "no-new-privileges", "--volume", "pegasus:/var/lib/pegasus", "pegasus", "server", "--dev")...)
		testenv.Eventually(t, "the node is healthy", func(context.Context) error {
			_, err := try(pegasus("cluster", "health", "--wait", "1m")...)
			return err
		})
	}

	run(t, podman("load", "--input", image.archive)...)
	start()
	run(t, pegasus("table", "create", "users")...)
	run(t, pegasus("kv", "set", "users", "alice", "name", "Alice")...)
	run(t, podman("stop", "--time", "60", "node")...)
	wantIn(t, run(t, podman("inspect", "--format", "user {{.Config.User}}, status {{.State.ExitCode}}", "node")...), "user 10001:10001, status 0")
	start()
	wantIn(t, run(t, pegasus("kv", "get", "users", "alice", "name")...), "Alice")
}
