// Package services runs real Kafka, HDFS, MinIO and HBase servers on free loopback ports, for tests
// and development. Only tests and their tools import it.
//
// This package is not meant for applications, which use package core/client.
//
// The Java servers are the released jars from Maven Central, pinned by version and SHA-256 in jars/.
// Maven downloads them once into CacheDir, outside the source tree. PEGASUS_SERVICES_CACHE
// overrides that location.
//
// # Invariants
//
// (services.D1) Each Start returns once the service responds, as defined in its comment, not merely
// when its process runs.
//
// (services.D2) Each daemon is a separate process that can be killed, paused, stopped, and
// restarted with the same ports and data.
//
// (services.D3) No daemon outlives its parent, however that ends, unless it was started detached
// (make services-up).
//
// (services.D4) A missing JDK or Maven is an error that says how to install it. Nothing is skipped.
package services
