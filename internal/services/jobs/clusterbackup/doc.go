// Package clusterbackup keeps a whole cluster restorable to a point in time. It runs on the control
// plane's leader.
//
// Archives starts the log archives of a schedule, and Firsts gives each its base without waiting for
// the schedule's next run. Lists has all tables that are archived to one folder cut together, and stores
// their names and envs there.
//
// # Invariants
//
// (clusterbackup.W1) A cut of all tables names, by its hash, the list of the tables that existed while
// their leaders were paused. A restore therefore has exactly the tables of its cut, or knows that the
// list is missing.
//
// (clusterbackup.W2) A table counts as backed up only after a backup whose cut began when every
// partition was being archived. The control plane records that with the archive's generation.
package clusterbackup
