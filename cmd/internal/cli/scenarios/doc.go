// Package scenarios tests whole nodes in one process, as orchestrators, Prometheus and the tools of
// Apache Pegasus see them. It has only tests. They replace the process's DNS resolver, so they cannot
// share a package with others.
package scenarios
