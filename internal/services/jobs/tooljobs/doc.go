// Package tooljobs serves the RPCs with which Apache Pegasus's admin-cli starts and monitors
// backups, restores and bulk loads. They run the same jobs as the backup, restore and bulkload
// commands, which also show them.
//
// A file system provider's name is looked up in protocol.providers, or is itself a folder's URL. In
// these RPCs a backup's ID is the time of its consistent cut, in Unix milliseconds.
package tooljobs
