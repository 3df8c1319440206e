package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"
)

// hedgeAfter is how long a read waits for a member before it also asks the next one. A frozen
// member accepts connections and never answers. A single member is asked again, because it may have
// redirected to a frozen leader. The wait grows with each pass over the members, so that a slow
// answer is not requested many times.
const hedgeAfter = time.Second

// readRound is round for a GET. It returns once a member has settled the request, or all have failed.
func (h *HTTP) readRound(ctx context.Context, path string, answer any) (reached bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		member string
		body   json.RawMessage
		err    error
	}
	results := make(chan result)
	ended := make(chan struct{})
	defer close(ended)
	members, asked, wait := h.inOrder(), 0, hedgeAfter
	timer := time.NewTimer(wait)
	defer timer.Stop()
	askNext := func() {
		r := result{member: members[asked%len(h.Members)]}
		if asked++; asked%len(h.Members) == 0 {
			wait *= 2
		}
		timer.Reset(wait)
		go func() {
			r.err = h.ask(ctx, http.MethodGet, "http://"+r.member+path, nil, &r.body)
			select {
			case results <- r:
			case <-ended:
			}
		}()
	}
	var errs []error
	for askNext(); len(errs) < asked; {
		select {
		case <-timer.C:
			askNext()
		case r := <-results:
			if r.err == nil {
				h.first.Store(int64(slices.Index(h.Members, r.member)))
				return true, decodeAnswer(r.body, answer, r.member+path)
			} else if !again(http.MethodGet, r.err) {
				return true, r.err
			}
			reached, errs = reached || !notConnected(r.err), append(errs, fmt.Errorf("%s: %w", r.member, r.err))
			if asked < len(h.Members) {
				askNext()
			}
		}
	}
	return reached, errors.Join(errs[:len(h.Members)]...)
}

func (h *HTTP) inOrder() []string {
	if leader := h.named.Swap(0); leader > 0 {
		h.first.Store(leader - 1)
	}
	first := min(int(h.first.Load()), len(h.Members))
	return slices.Concat(h.Members[first:], h.Members[:first])
}

func decodeAnswer(body []byte, answer any, target string) error {
	if answer == nil {
		return nil
	}
	if err := json.Unmarshal(body, answer); err != nil {
		return fmt.Errorf("read response of %s: %w", target, err)
	}
	return nil
}
