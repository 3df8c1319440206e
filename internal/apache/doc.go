// Package apache reads the cold backups of Apache Pegasus 2.x, and reads and writes its bulk-load folders.
//
// A backup:
//
//	.../TABLE_ID/meta/app_metadata                           partition count
//	.../TABLE_ID/PARTITION/current_checkpoint                name of the valid checkpoint folder
//	.../TABLE_ID/PARTITION/chkpt_HOST_PORT/                  a RocksDB directory
//	.../TABLE_ID/PARTITION/chkpt_HOST_PORT/backup_metadata   its files, with sizes and MD5
//
// A bulk-load folder:
//
//	.../TABLE/bulk_load_info                 table ID and partition count
//	.../TABLE/PARTITION/bulk_load_metadata   the partition's SSTables, with sizes and MD5, in the order of ingestion
//
// Each partition of a backup is from a different point in time. Timetags are discarded, because a
// bulk load assigns its own. A row is taken only from the partition that owns its key.
package apache
