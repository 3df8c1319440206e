// Package restore brings a table of a backup into a new table, of any name and partition count, on any cluster.
//
// The job (Worker) runs on the control plane's leader. It pins the backup and looks whether all of it is there, has the new table made, which serves
// nobody yet, and drives a load (core/load) into it: beside one replica of each partition a Maker fetches what belongs there, checks every
// byte of it, and writes the rows into files, which all replicas take in. Then the digest of the rows that the new table holds is compared with
// the one that was stored at the cut, and only when they are equal clients may use the table.
//
//	(R1) A table is served once its digest is equal to the stored one, or never: after a failure or a cancel it is gone with its data.
//	     One of another moment, or of a part of the rows, is held to the digest of what the makers wrote, and what they read to the stored one.
//	(R2) Rows keep their data and expiry. On the cluster that made the backup all of them get one new timetag, that of the restore: else what other
//	     clusters have of the table would win against them once it is linked again. Elsewhere they keep their own. Tombstones, rows that had
//	     expired at the cut, and the records of the old replicas stay behind.
//	(R3) Whoever dies, the job goes on: makers keep what they have fetched and written.
package restore
