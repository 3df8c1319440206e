// Package links parses and validates the links file, which says which tables are duplicated between
// which clusters.
//
// This package is not meant for applications, which use package core/client.
//
// One file describes the whole topology. It is applied unchanged at every cluster that it names, and
// each cluster takes its part:
//
//	clusters:
//	  - {name: paris, id: 1, meta: ["10.1.0.1:34601", "10.1.0.2:34601"]}
//	  - {name: rome, id: 2, meta: ["10.2.0.1:34601"], token: {file: /etc/pegasus/rome.token}}
//	kafka:
//	  - name: at-rome
//	    brokers: ["kafka1.rome:9093"]
//	    tls: {ca_file: /etc/pegasus/kafka-ca.pem}
//	    sasl: {mechanism: SCRAM-SHA-512, user: pegasus, password: {env: KAFKA_PASSWORD}}
//	links:
//	  - {name: users-to-rome, table: users, from: paris, to: rome, kafka: at-rome}
//
// # Rules
//
// Rows travel over one link only, because a table's stream has only its own cluster's writes. If rows
// go from one cluster to a second and from there to a third, the first needs a link to the third too;
// Parse refuses a chain.
//
// The file never contains secrets. It names a file or an environment variable, which is read when
// needed and never printed.
package links
