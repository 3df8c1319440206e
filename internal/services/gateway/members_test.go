package gateway

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/roster"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

func TestSecuredGatewayFollowsMembersWithoutALogin(t *testing.T) {
	t.Parallel()
	var servers []*httptest.Server
	var addrs []string
	for range 2 {
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			serving.JSON(w, http.StatusOK, roster.Membership{Cluster: "c", Members: addrs})
		}))
		servers, addrs = append(servers, s), append(addrs, s.Listener.Addr().String())
	}
	for _, s := range servers {
		s.StartTLS()
		defer s.Close()
	}
	trusting := servers[0].Client().Transport.(*http.Transport).TLSClientConfig
	m := followMembers(client.Options{
		Metas: []string{tcpproxy.Dark(t), tcpproxy.Frozen(t), addrs[0]}, TLS: func() (*tls.Config, error) { return trusting, nil },
	})
	defer m.close()
	testenv.Await(t, "the new member", func() bool { return slices.Contains(m.options().Metas, addrs[1]) })
}
