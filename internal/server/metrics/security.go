package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	securityMode = gauge("pegasus_security_mode", "1 for the security.mode in effect.", "mode")
	certExpiry   = gauge("pegasus_certificate_expiry_seconds", "Time until the certificate that a configuration key names expires; negative once it has.", "key")
	policyAge    = gauge("pegasus_access_policy_age_seconds", "Time since the control plane last confirmed this node's grants and tokens. It is normally below 5.")
	peerRefuses  = gauge("pegasus_link_credentials_refused", "1 while a linked cluster does not accept this cluster's credentials. Reported by the control plane leader only.", "cluster")
	auditDropped = counter("pegasus_audit_dropped_total", "Audit lines that were lost because the file could not be written.")
)

// SecurityState is what Security shows.
type SecurityState struct {
	Mode         string
	Expiries     map[string]time.Time // by configuration key
	PolicyAge    time.Duration
	AuditDropped int64
	PeerRefusals map[string]string // by remote cluster
}

// Security shows a node's certificates, grants and audit log.
func Security(state func() SecurityState) prometheus.Collector {
	return collector{
		metrics: []metric{securityMode, certExpiry, policyAge, peerRefuses, auditDropped},
		collect: func(ch chan<- prometheus.Metric) {
			s := state()
			send(ch, securityMode, 1, s.Mode)
			for key, at := range s.Expiries {
				send(ch, certExpiry, time.Until(at).Seconds(), key)
			}
			for cluster := range s.PeerRefusals {
				send(ch, peerRefuses, 1, cluster)
			}
			send(ch, policyAge, s.PolicyAge.Seconds())
			send(ch, auditDropped, s.AuditDropped)
		},
	}
}

// Denials counts refused requests.
type Denials struct{ total *prometheus.CounterVec }

// NewDenials registers the counter.
func NewDenials(r prometheus.Registerer) Denials {
	total := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "pegasus_access_denials_total",
		Help: "Requests that were refused (denied), or would be under security.mode: enforce (would_deny).",
	}, []string{"listener", "result"})
	r.MustRegister(total)
	return Denials{total}
}

// Count counts one.
func (d Denials) Count(listener, result string) { d.total.WithLabelValues(listener, result).Inc() }
