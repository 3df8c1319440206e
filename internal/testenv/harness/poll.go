package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// Poll calls try at each interval until it returns nil or an error from Abort. If ctx ends first,
// the result includes the last error of a try that was not cut off.
func Poll(ctx context.Context, interval time.Duration, try func() error) (last error) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		err := try()
		if fatal, ok := errors.AsType[aborted](err); ok || err == nil {
			return fatal.error
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w; last: %w", context.Cause(ctx), last)
		case <-tick.C:
		}
	}
}

type aborted struct{ error }

// Abort makes Poll return err at once, also if it is nil.
func Abort(err error) error { return aborted{err} }

// asker keeps no connection: a server that was killed would leave one behind.
var asker = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// Request sends an HTTP request, and returns the response with its whole body.
func Request(ctx context.Context, method, url string, body []byte) (*http.Response, []byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	response, err := asker.Do(request)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	return response, answer, err
}

// Get returns the body at a URL. Any status but 200 is an error.
func Get(ctx context.Context, url string) ([]byte, error) {
	response, body, err := Request(ctx, http.MethodGet, url, nil)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %.200s", url, response.Status, bytes.TrimSpace(body))
	}
	return body, err
}
