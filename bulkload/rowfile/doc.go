// Package rowfile reads the rows of a bulk load from CSV, JSON Lines and Parquet files.
//
// This package is not meant for applications, which use package core/client.
//
// It follows what a file declares or proves: its compression, a byte order mark, the separator with
// which the header has the wanted columns, the only quoting rules under which its rows parse, the
// unit of a Parquet duration, and the NAME=VALUE folders in its path. Where a file has two readings,
// the error or warning names the option that chooses one. Columns that are not loaded are named.
//
// The JSON Lines that Pegasus prints or saves are recognized by their members, and read with their
// binary data and expiries.
//
// A row that cannot be read is reported with its line and the reason. An error that puts several
// rows in doubt, such as an unclosed quote or a missing column, ends the read. Such an error can
// come at the end of a file, so callers must not commit to any row before io.EOF.
package rowfile
