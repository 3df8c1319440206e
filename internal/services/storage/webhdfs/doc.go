// Package webhdfs implements blob.Store on an HDFS folder, through the REST API of NameNodes and
// DataNodes. The DataNode that takes a request acts as Hadoop's own client, so erasure-coded folders
// and encryption zones work.
//
//	WebHDFS behaviour                               workaround
//	----------------------------------------------  ----------------------------------------------
//	an interrupted upload leaves a shorter file     write a temporary name, verify it, and rename
//	checksums cover stripes or ciphertext           read the file back
//	a plain rename moves a file into a folder       ask for the exclusive one
//	an observer answers with an old state           ask /isActive first (namenode.go)
//	each redirect stores a new delegation token     reuse one for an hour (kerberos.go)
//	a damaged block only ends the response          ask the NameNode about the block (read.go)
//	a dead DataNode is offered for ten minutes      name it in the request (datanode.go)
//
// # Invariants
//
// These hold in addition to those of package blob.
//
// (webhdfs.W1) Content goes only to a DataNode that was told to sync each block.
//
// (webhdfs.W2) Only a NameNode that has just called itself active gets a request.
//
// (webhdfs.W3) No error has a request's URL, a token, or a response that is not a Hadoop exception.
//
// (webhdfs.W4) Every connection of a swebhdfs:// store uses TLS.
package webhdfs
