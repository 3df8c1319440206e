package gateway

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// test/redis logs in to a real secured cluster.

func TestLoginsDropTheGatewaysCertificate(t *testing.T) {
	own := &tls.Config{
		ServerName: "nodes", Certificates: make([]tls.Certificate, 1),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return nil, nil },
	}
	read, east, west := func() (*tls.Config, error) { return own, nil }, access.NewSecret(), access.NewSecret()
	one, err := withTokens(client.Options{TLS: read}, east)
	testenv.Must(t, err)
	sites := client.Options{Sites: []client.Site{{Name: "east", TLS: read}, {Name: "west", TLS: read}}}
	both, err := withTokens(sites, "west="+west+",east="+east)
	testenv.Must(t, err)
	paired, err := withTokens(sites, west)
	testenv.Must(t, err)
	for i, site := range append(both.Sites, client.Site{TLS: one.TLS, Token: one.Token}, paired.Sites[0], paired.Sites[1]) {
		config, err := site.TLS()
		if err != nil || config.Certificates != nil || config.GetClientCertificate != nil || config.ServerName != "nodes" {
			t.Errorf("R5: %+v, %v", config, err)
		}
		if token, _ := site.Token(); token != []string{east, west, east, west, west}[i] {
			t.Errorf("site %d gets another's token", i)
		}
	}
	for _, password := range []string{"", east[:20], "east=" + east, "east=" + east + ",west="} {
		if _, err := withTokens(sites, password); err == nil || !strings.Contains(err.Error(), "east=TOKEN,west=TOKEN") {
			t.Errorf("a password without a token of each site: %v", err)
		}
	}
}

func TestOnlyIdleLoginsMakeRoom(t *testing.T) {
	l := newLogins(client.Options{})
	defer l.members.close()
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
