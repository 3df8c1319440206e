// Package redis tests pegasus redis as a process in front of a real node: against a real Redis,
// with redis-cli, go-redis and redis-py, and on a secured cluster.
package redis
