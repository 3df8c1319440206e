package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	verifyDifferent = gauge("pegasus_link_verify_different_keys", "Keys that differed in the last background verification of a link (verify_every). Reported by the target's control plane leader only.", "link")
	verifyAge       = gauge("pegasus_link_verify_age_seconds", "Time since the last background verification of a link, or since the link was changed if there was none.", "link")
	verifyEvery     = gauge("pegasus_link_verify_every_seconds", "Configured verify_every of a link.", "link")
)

// Verified is how a link stands that is compared in the background.
type Verified struct {
	Link      string
	Every     time.Duration
	At        time.Time
	Different int // keys
}

// Verifications shows what these comparisons find.
func Verifications(list func() []Verified) prometheus.Collector {
	return collector{
		metrics: []metric{verifyDifferent, verifyAge, verifyEvery},
		collect: func(ch chan<- prometheus.Metric) {
			for _, v := range list() {
				send(ch, verifyDifferent, v.Different, v.Link)
				send(ch, verifyAge, time.Since(v.At).Seconds(), v.Link)
				send(ch, verifyEvery, v.Every.Seconds(), v.Link)
			}
		},
	}
}
