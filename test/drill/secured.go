package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// nodeCert is the name of the certificate and key of a site's node, without .crt and .key.
func nodeCert(s *harness.Cluster) string { return filepath.Join(s.SecurityDir, "node1", "node") }

// auditLog is outside the data directory, so it survives the loss of that.
func auditLog(s *harness.Cluster) string { return s.Nodes[0].DataDir + ".audit.jsonl" }

// linkSecrets is a directory with the files that a secured link names. Both sites apply one links file.
type linkSecrets string

// caFile has the CA of a site, or of Kafka for the name "kafka".
func (dir linkSecrets) caFile(name string) string { return filepath.Join(string(dir), name+"-ca.crt") }

// tokenFile has the token that a site accepts from its peer.
func (dir linkSecrets) tokenFile(name string) string {
	return filepath.Join(string(dir), name+".token")
}

// trust copies a CA to caFile(name). It replaces the file atomically, because nodes may be reading it.
func (dir linkSecrets) trust(name, caFile string) error {
	pem, err := os.ReadFile(caFile)
	if err != nil {
		return err
	}
	staged := dir.caFile(name) + ".new"
	if err := os.WriteFile(staged, pem, 0o644); err != nil {
		return err
	}
	return os.Rename(staged, dir.caFile(name))
}

// addBroker stores the CA and password of a Kafka listener with TLS and SCRAM-SHA-512, and names them in a links file.
func (dir linkSecrets) addBroker(links *linksfile.File, caFile, user, password string) error {
	passwordFile := filepath.Join(string(dir), "kafka.password")
	if err := os.WriteFile(passwordFile, []byte(password), 0o600); err != nil {
		return err
	}
	links.Kafka.Keys = fmt.Sprintf("tls: {ca_file: %q}, sasl: {mechanism: SCRAM-SHA-512, user: %s, password: {file: %q}}",
		dir.caFile("kafka"), user, passwordFile)
	return dir.trust("kafka", caFile)
}
