package harness

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// FirstRelease is the commit of the oldest release that clusters can be upgraded from.
const FirstRelease = "4b8daba"

// SecondRelease is the commit of the release whose newest cluster version is 2.
const SecondRelease = "e0fe98f"

// ThirdRelease is the commit of the release whose newest cluster version is 3.
const ThirdRelease = "dbdb3e5f"

// FourthRelease is the commit of the release whose newest cluster version is 4.
const FourthRelease = "457ba363"

// BuildRelease returns the path of the pegasus command of an earlier commit. It is built once and
// kept in the repository's .cache directory.
func BuildRelease(ctx context.Context, commit string) (string, error) {
	root, err := SourceDir(ctx)
	if err != nil {
		return "", err
	}
	binary := filepath.Join(root, ".cache", "releases", commit, "pegasus")
	if _, err := os.Stat(binary); err == nil {
		return binary, nil
	}
	if err := os.MkdirAll(filepath.Dir(binary), 0o755); err != nil {
		return "", err
	}
	source, err := os.MkdirTemp(filepath.Dir(binary), "source-") // on one file system, for the rename
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(source)
	if err := ExtractRelease(ctx, commit, source); err != nil {
		return "", err
	}
	if _, err := runIn(ctx, source, nil, "go", "build", "-buildvcs=false", "-o", "built", "./cmd/pegasus"); err != nil {
		return "", err
	}
	return binary, os.Rename(filepath.Join(source, "built"), binary)
}

// ExtractRelease writes the source of an earlier commit into an existing directory.
func ExtractRelease(ctx context.Context, commit, dir string) error {
	root, err := SourceDir(ctx)
	if err != nil {
		return err
	}
	archive, err := runIn(ctx, root, nil, "git", "archive", commit)
	if err != nil {
		return fmt.Errorf("release %s is read from the git history: use a clone, and run git fetch --unshallow: %w", commit, err)
	}
	_, err = runIn(ctx, dir, archive, "tar", "-x")
	return err
}

func runIn(ctx context.Context, dir string, input []byte, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Env = environment
	cmd.Stdin = bytes.NewReader(input)
	return Output(cmd)
}
