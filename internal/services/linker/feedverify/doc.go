// Package feedverify compares the topic of a change feed with its table, while the table is written.
//
// It takes one partition of the topic at a time, with the table partitions that write to it:
//
//  1. It notes the partition's end, and stores the last record of each key before that.
//  2. It reads the table, and stores the keys that differ.
//  3. If there are any, it waits until the feed has published all that the table had, and reads the
//     rest of the topic. A key with a record there has changed meanwhile, and is not compared.
//
// Any other key was not written from step 1 to the end of step 2, so its difference is real. Keys
// are stored in temporary engines, so memory does not grow with the table.
package feedverify
