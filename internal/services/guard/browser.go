package guard

import (
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// A web page can send requests through an operator's browser, which has the operator's network and
// certificate. They are refused in every mode.

var (
	browsers       = http.NewCrossOriginProtection()
	errCrossOrigin = errors.New("permission denied: cross-origin requests from browsers are refused")
)

// updateConfigRoute changes a setting, also by GET.
const updateConfigRoute = "/updateConfig"

func (rt *route) checkOrigin(r *http.Request, cfg *config.Server) error {
	probe := *r
	if rt.rule.audited || r.Pattern == admin.PeerWordRoute.Pattern { // whatever their method: PeerWord grants write leases
		probe.Method = http.MethodPost
	}
	switch h := r.Header; {
	case browsers.Check(&probe) != nil:
		return errCrossOrigin
	case r.TLS != nil:
		return nil
	case h.Get("Origin") != "" && !isOwnHost(r.Host, cfg): // the page's own name leads here: DNS rebinding
		return errCrossOrigin
	case r.Pattern == updateConfigRoute && h.Get("Accept-Language") != "" && h.Get("Sec-Fetch-Site") == "":
		return errCrossOrigin // browsers name no origin in a plaintext GET
	}
	return nil
}

func isOwnHost(hostPort string, cfg *config.Server) bool {
	host := (&url.URL{Host: hostPort}).Hostname()
	_, err := netip.ParseAddr(host)
	return err == nil || host == "localhost" || slices.Contains(cfg.Hosts(), host)
}
