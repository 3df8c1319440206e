package gateway

import (
	"crypto/tls"
	"fmt"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
)

// test/redis logs in to a real secured cluster.

func TestLoginsDropTheGatewaysCertificate(t *testing.T) {
	own := &tls.Config{
		ServerName: "nodes", Certificates: make([]tls.Certificate, 1),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return nil, nil },
	}
	config, err := newLogins(client.Options{TLS: func() (*tls.Config, error) { return own, nil }}).options.TLS()
	if err != nil || config.Certificates != nil || config.GetClientCertificate != nil || config.ServerName != "nodes" {
		t.Errorf("R5: %+v, %v", config, err)
	}
}

func TestOnlyIdleLoginsMakeRoom(t *testing.T) {
	l := newLogins(client.Options{})
	for i := range maxTokens {
		l.add(fmt.Sprint(i), new(client.Client))
	}
	extra := new(client.Client)
	if in, spare := l.add("new", extra); in != nil || spare != extra {
		t.Fatal("a login beyond the limit was accepted")
	}
	shared, spare := l.add("7", extra)
	if shared.cluster == extra || spare != extra {
		t.Fatal("a second login with one token does not share the first's client")
	}
	l.leave(shared)
	if in, _ := l.add("new", extra); in != nil {
		t.Fatal("a login that has a session was evicted")
	}
	l.leave(shared)
	if in, spare := l.add("new", extra); in == nil || spare != shared.cluster || l.join("7") != nil {
		t.Error("the idle login was not evicted")
	}
}
