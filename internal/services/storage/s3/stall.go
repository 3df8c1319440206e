package s3

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// watched ends a request that moves no byte for a time (blob.B4). A deadline for the whole request
// would not do: an object can take hours, and its reader may pause.
type watched struct {
	client  aws.HTTPClient
	timeout time.Duration
}

func (w watched) Do(request *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(request.Context())
	stall := func() { cancel(fmt.Errorf("the server did not answer for %v", w.timeout)) }
	sending := time.AfterFunc(w.timeout, stall)
	request = request.WithContext(ctx)
	// MinIO resets a connection after it has refused a write, which would fail the request after each probe.
	request.Close = strings.HasSuffix(request.URL.Path, "/"+probeName)
	if request.Body != nil && request.Body != http.NoBody {
		request.Body = &sentBody{request.Body, sending, w.timeout}
	}
	response, err := w.client.Do(request)
	sending.Stop()
	if err != nil {
		cancel(nil)
		return nil, err
	}
	receiving := time.AfterFunc(w.timeout, stall)
	receiving.Stop()
	response.Body = &receivedBody{response.Body, receiving, w.timeout, cancel}
	return response, nil
}

// sentBody is read whenever the connection has taken the previous piece.
type sentBody struct {
	io.ReadCloser
	stall   *time.Timer
	timeout time.Duration
}

func (b *sentBody) Read(p []byte) (int, error) {
	b.stall.Reset(b.timeout)
	return b.ReadCloser.Read(p)
}

// receivedBody counts only the time that its reader waits.
type receivedBody struct {
	io.ReadCloser
	stall   *time.Timer
	timeout time.Duration
	cancel  context.CancelCauseFunc
}

func (b *receivedBody) Read(p []byte) (int, error) {
	b.stall.Reset(b.timeout)
	defer b.stall.Stop()
	n, err := b.ReadCloser.Read(p)
	if err != nil && err != io.EOF {
		err = cutAnswer{err}
	}
	return n, err
}

// cutAnswer is the error of a body that did not arrive whole.
type cutAnswer struct{ error }

func (c cutAnswer) Unwrap() error { return c.error }

func (b *receivedBody) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}
