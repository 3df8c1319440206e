package kafka

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// issuer numbers its credentials, which last an hour.
type issuer struct {
	calls int
	down  bool
}

var errIssuerDown = errors.New("the issuer is down")

func (i *issuer) issue(ctx context.Context) (int, time.Duration, error) {
	if i.calls++; i.down {
		<-ctx.Done()
		return 0, 0, errIssuerDown
	}
	return i.calls, time.Hour, nil
}

func TestCredentialOutlastsItsIssuer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var from issuer
		c := credential[int]{issue: from.issue}
		after := func(pause time.Duration, want int, wantErr error) {
			t.Helper()
			time.Sleep(pause)
			began := time.Now()
			if got, err := c.get(t.Context()); got != want || err != wantErr || err == nil && time.Since(began) > renewalWait {
				t.Fatalf("got %d, %v in %v; want %d, %v", got, err, time.Since(began), want, wantErr)
			}
		}
		after(0, 1, nil)
		after(29*time.Minute, 1, nil)
		after(2*time.Minute, 2, nil)
		from.down = true
		after(59*time.Minute, 2, nil)
		after(2*time.Minute, 0, errIssuerDown)
		from.down = false
		after(maxReissue, 5, nil)
	})
}

func TestRejectedCredentialIsReplacedWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var from issuer
		c := credential[int]{issue: from.issue}
		for began := time.Now(); time.Since(began) < 10*time.Minute; time.Sleep(minPause) {
			if _, err := c.get(t.Context()); err != nil {
				t.Fatal(err)
			}
			c.judged(false)
		}
		if from.calls < 20 || from.calls > 30 {
			t.Errorf("%d credentials in 10 minutes, want about one every %v", from.calls, maxReissue)
		}
	})
}
