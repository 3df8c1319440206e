// Package install tests what users install: the archives, the Debian package, `go install`, the
// image, the Compose file and the Helm chart. It follows docs/install.md and docs/containers.md.
//
// The pages use fixed ports and host names, so each such test runs again in a process with network
// and mount namespaces of its own, which need root or user namespaces.
package install
