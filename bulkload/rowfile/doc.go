// Package rowfile reads the rows of a bulk load from CSV, JSON Lines and Parquet files.
//
// It does not guess where two readings are possible. It follows what a file declares: a byte-order
// mark, a "sep=;" line, the separator with which the header has the wanted columns. A row that
// cannot be read is reported with its line and the reason. An error that puts several rows in
// doubt, such as an unclosed quote or a missing column, ends the read.
package rowfile
