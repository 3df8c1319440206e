//go:build release

package testenv

func init() { releaseTag = true }
