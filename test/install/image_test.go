//go:build release

package install

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// image is what deploy/Dockerfile builds.
type image struct {
	files                string // the directory with its file system
	archive              string // the same as an OCI archive
	User, WorkingDir     string
	Env, Entrypoint, Cmd []string
}

// buildImage builds the Dockerfile. The image of its build stage cannot be assumed here, so that
// stage's command runs on this machine, in a copy of the build context.
func buildImage(t *testing.T) image {
	t.Helper()
	need(t, "buildah")
	dir := artifact(t, "image", func(dir string) {
		work := t.TempDir()
		buildah := func(args ...string) string {
			return run(t, append([]string{"buildah", "--root", work + "/store", "--runroot", work + "/run",
				"--storage-driver", "vfs"}, args...)...)
		}
		defer buildah("rmi", "--all", "--force")
		must(t, write(work+"/context.Dockerfile", "FROM scratch\nCOPY . /\n", 0o644))
		buildah("build", "--isolation=chroot", "--file", work+"/context.Dockerfile", "--output", work+"/src", root)
		if _, err := os.Stat(work + "/src/docs"); err == nil {
			t.Error(".dockerignore lets more than source code into the build context")
		}

		command := regexp.MustCompile(`(?m)^RUN --mount.*\\\n(.*)`).FindStringSubmatch(testenv.ReadFile(t, root+"/deploy/Dockerfile"))
		if command == nil {
			t.Fatal("the Dockerfile has no RUN with mounts")
		}
		run(t, "env", "-C", work+"/src", "VERSION="+version, "PGO=off", "sh", "-ec", strings.ReplaceAll(command[1], " /out", " "+work+"/stage/out"))
		must(t, os.MkdirAll(dir, 0o755))
		buildah("build", "--isolation=chroot", "--pull-never", "--file", "deploy/Dockerfile", "--build-context", "build="+work+"/stage",
			"--tag", "pegasus", "--output", dir+"/files", root)
		must(t, os.Chmod(dir+"/files", 0o755)) // the root itself is not part of an image
		buildah("push", "--disable-compression", "pegasus", "oci-archive:"+dir+"/image.tar:pegasus")
		must(t, write(dir+"/inspect.json", buildah("inspect", "--type", "image", "pegasus"), 0o644))
	})
	var inspected struct{ OCIv1 struct{ Config image } }
	must(t, json.Unmarshal([]byte(testenv.ReadFile(t, dir+"/inspect.json")), &inspected))
	made := inspected.OCIv1.Config
	made.files, made.archive = filepath.Join(dir, "files"), filepath.Join(dir, "image.tar")
	return made
}
