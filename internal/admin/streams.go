package admin

import (
	"context"
	"net/http"
	"net/url"
)

// Streams are what tables publish without a link.
type Streams interface {
	Streams(ctx context.Context) ([]Stream, error)
	// PutStream has a table publish a stream, or changes it.
	PutStream(ctx context.Context, table string, s LinkStream) error
	// RemoveStream ends one. What is gone already is a success.
	RemoveStream(ctx context.Context, table, name string) error
}

// Streams implements Streams.
func (h *HTTP) Streams(ctx context.Context) ([]Stream, error) {
	var answer StreamList
	err := h.call(ctx, http.MethodGet, root+"/streams?all=true", nil, &answer)
	return answer.Streams, err
}

// PutStream implements Streams.
func (h *HTTP) PutStream(ctx context.Context, table string, s LinkStream) error {
	return h.call(ctx, http.MethodPut, root+"/tables/"+segment(table)+"/streams", s, nil)
}

// RemoveStream implements Streams.
func (h *HTTP) RemoveStream(ctx context.Context, table, name string) error {
	return h.call(ctx, http.MethodDelete, root+"/tables/"+segment(table)+"/streams?name="+url.QueryEscape(name), nil, nil)
}
