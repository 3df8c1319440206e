// Package hadoop has what the adapters for hdfs:// and webhdfs:// share: the Hadoop configuration
// directory, URLs and nameservices, the Kerberos login, and the meaning of the servers' exceptions.
package hadoop
